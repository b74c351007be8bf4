/** Reads the definitions of all commands into a plain structure, for the reference page and the man page. */
import { Command, Help } from 'commander'
import { GROUPS } from '../../bin/commands/entry.js'
import { COMMANDS } from '../../bin/commands/index.js'

/** Indented lines of a help text are a table or examples, and keep their layout. */
export type Block = { kind: 'paragraph'; text: string } | { kind: 'verbatim'; lines: string[] }

export interface CommandDoc {
  /** For example, "dfs service install". */
  name: string
  summary: string
  usage: string
  aliases: string[]
  description: Block[]
  options: { flags: string; text: string }[]
  /** The text that follows the options in --help. */
  notes: Block[]
  subcommands: CommandDoc[]
}

export interface Manual {
  program: CommandDoc
  groups: { title: string; commands: CommandDoc[] }[]
}

/** Call it once per process, and not in a test's process: it loads the command line, which changes `process`. */
export async function readManual(): Promise<Manual> {
  const program = await loadProgram()
  const groups = new Map(Object.keys(GROUPS).map((group) => [group, [] as CommandDoc[]]))
  const byModule = new Map<unknown, CommandDoc>()
  for (const entry of COMMANDS) {
    const module = await entry.load()
    const original = byModule.get(module)
    if (original) {
      original.aliases.push(`dfs ${entry.name}`)
      continue
    }
    const command = program.commands.find((one) => one.name() === entry.name)!
    module.define(command, COMMANDS)
    const doc = describe(command, `dfs ${entry.name}`)
    byModule.set(module, doc)
    groups.get(entry.group)!.push(doc)
  }
  return {
    program: { ...describe(program, 'dfs'), subcommands: [] },
    groups: Object.entries(GROUPS)
      .map(([group, title]) => ({ title: title.replace(/:$/, ''), commands: groups.get(group)! }))
      .filter(({ commands }) => commands.length > 0),
  }
}

/** The command line parses its arguments as soon as it is loaded. This takes its root command at that moment. */
function loadProgram(): Promise<Command> {
  return new Promise((resolve, reject) => {
    Command.prototype.parseAsync = async function (this: Command) {
      resolve(this)
      return this
    }
    process.argv.splice(2, Infinity, '--version')
    import('../../bin/command-line.js').catch(reject)
  })
}

function describe(command: Command, name: string): CommandDoc {
  const help = new Help()
  const options = command.options.filter((option) => !option.hidden)
  const usage = command.usage().replace('[options]', options.length > 0 ? '$&' : '')
  return {
    name,
    summary: command.summary(),
    usage: `${name} ${usage}`.replace(/ +/g, ' ').trim(),
    aliases: command.aliases().map((alias) => name.replace(/\S+$/, alias)),
    description: blocksOf(command.description() || sentence(command.summary())),
    options: options.map((option) => ({ flags: option.flags, text: help.optionDescription(option) })),
    notes: blocksOf(addedHelp(command)),
    subcommands: command.parent ? command.commands.map((sub) => describe(sub, `${name} ${sub.name()}`)) : [],
  }
}

function sentence(summary: string): string {
  return `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`
}

/** The texts that were given to `addHelpText`. */
function addedHelp(command: Command): string {
  let text = ''
  command.configureHelp({ formatHelp: () => '' }).configureOutput({ writeOut: (part) => (text += part) })
  command.outputHelp()
  return text
}

function blocksOf(text: string): Block[] {
  const runs = text.match(/(?:^ +\S.*\n?)+|(?:^\S.*\n?)+/gm) ?? []
  return runs.map((run) => {
    const lines = run.trimEnd().split('\n')
    if (!run.startsWith(' ')) return { kind: 'paragraph', text: lines.join(' ') }
    const indent = Math.min(...lines.map((line) => line.search(/\S/)))
    return { kind: 'verbatim', lines: lines.map((line) => line.slice(indent)) }
  })
}
