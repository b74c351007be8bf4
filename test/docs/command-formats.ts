/** Formats the command reference as Markdown and as a man page (man(7)). */
import type { Block, CommandDoc, Manual } from './command-model.js'

const WIDTH = 120
/** An option that this many commands have with the same text is described only once. */
const SHARED_FROM = 3

type Option = CommandDoc['options'][number]

export function toMarkdown({ program, groups }: Manual): string {
  // The help ends with exit codes and environment variables, whose tables are on other pages.
  const notesEnd = program.notes.findIndex((block) => block.kind !== 'verbatim' && block.text === 'Exit codes:')
  const shared = sharedOptions(groups.flatMap(({ commands }) => commands))
  const parts = [
    '# Commands',
    '<!-- Generated from the definitions in bin/commands by `npm run docs`. Do not edit. -->',
    wrap(
      'This page lists every command and option. `dfs help COMMAND` and `man dfs` show the same text. ' +
        '[command-line.md](command-line.md) explains paths, wildcards, mounting and scripting.',
    ),
    table(
      ['group', 'commands'],
      groups.map(({ title, commands }) => [title, commands.map(({ name }) => link(name)).join(', ')]),
    ),
    '## Global options',
    ...markdownBody({ ...program, description: [], notes: program.notes.slice(0, notesEnd) }, []),
    'See also the [exit codes](command-line.md#exit-codes) and the [environment variables](settings.md#environment).',
    '## Shared options',
    'Each command names those of these options that it takes.',
    optionTable(shared),
    ...groups.flatMap(({ title, commands }) => [
      `## ${title}`,
      ...commands.flatMap((one) => markdownOf(one, '###', shared)),
    ]),
  ]
  return `${parts.join('\n\n')}\n`
}

function link(name: string): string {
  return `[${name.replace('dfs ', '')}](#${name.replaceAll(' ', '-')})`
}

function sharedOptions(commands: CommandDoc[]): Option[] {
  const optionsOf = (command: CommandDoc): Option[] => [...command.options, ...command.subcommands.flatMap(optionsOf)]
  const uses = Map.groupBy(commands.flatMap(optionsOf), ({ flags, text }) => `${flags} ${text}`)
  return [...uses.values()].filter(({ length }) => length >= SHARED_FROM).map(([option]) => option)
}

function markdownOf(command: CommandDoc, level: string, shared: Option[]): string[] {
  return [
    `${level} ${command.name}`,
    ...markdownBody(command, shared),
    ...command.subcommands.flatMap((sub) => markdownOf(sub, `${level}#`, shared)),
  ]
}

function markdownBody({ usage, aliases, description, options, notes }: CommandDoc, shared: Option[]): string[] {
  const isShared = ({ flags, text }: Option): boolean => shared.some((one) => one.flags === flags && one.text === text)
  const own = options.filter((option) => !isShared(option))
  const names = options.filter(isShared).map(({ flags }) => `\`${flags.replace(/ [<[].*/, '')}\``)
  return [
    fenced([usage]),
    ...[...description, ...aliasNote(aliases)].map(markdownBlock),
    ...(own.length > 0 ? [optionTable(own)] : []),
    ...(names.length > 0 ? [`[Shared options](#shared-options): ${names.join(', ')}`] : []),
    ...notes.map(markdownBlock),
  ]
}

function optionTable(options: Option[]): string {
  const rows = options.map(({ flags, text }) => [`\`${flags}\``, escapeMarkdown(text)])
  return table(['option', 'description'], rows)
}

function aliasNote(aliases: string[]): Block[] {
  const names = aliases.map((alias) => `\`${alias}\``).join(' or ')
  return aliases.length > 0 ? [{ kind: 'paragraph', text: `Also available as ${names}.` }] : []
}

function markdownBlock(block: Block): string {
  return block.kind === 'verbatim' ? fenced(block.lines) : wrap(escapeMarkdown(block.text))
}

function fenced(lines: string[]): string {
  return ['```text', ...lines, '```'].join('\n')
}

function table(head: string[], rows: string[][]): string {
  const line = (cells: string[]): string => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n')
}

/** Help texts are plain text, except for code in backticks. */
function escapeMarkdown(text: string): string {
  return text.replace(/\s*\n\s*/g, ' ').replace(/`[^`]*`|[\\*<[]|\b_|_\b/g, (found) => {
    return found.length > 1 ? found : `\\${found}`
  })
}

/** Breaks lines only before a letter, so that no line looks like the start of a list or a heading. */
function wrap(text: string): string {
  return text.replace(new RegExp(`(.{1,${WIDTH}})(?: (?=[A-Za-z])|$)`, 'g'), '$1\n').trimEnd()
}

export function toMan({ program, groups }: Manual, version: string, date: Date): string {
  const lines = [
    `.TH DFS 1 ${date.toISOString().slice(0, 10)} "dfs ${version}" "User Commands"`,
    // Hyphenation and justification would distort the options and paths in the text.
    '.nh',
    '.ad l',
    '.SH NAME',
    'dfs \\- peer-to-peer, end-to-end encrypted file system',
    '.SH SYNOPSIS',
    bold(program.usage),
    '.SH DESCRIPTION',
    ...program.description.flatMap(manBlock),
    '.SH OPTIONS',
    ...manOptions(program),
    ...program.notes.flatMap(manBlock),
    ...groups.flatMap(({ title, commands }) => [`.SH "${roff(title.toUpperCase())}"`, ...commands.flatMap(manOf)]),
    '.SH FILES',
    '.TP',
    '.I \\(ti/.local/share/dfs',
    'The default store, which holds the data and the key of the drive.',
    '.SH "SEE ALSO"',
    '.BR mount.dfs (8),',
    '.BR fusermount3 (1)',
    '.PP',
    'The manual is installed in',
    '.IR /usr/share/doc/dfs ,',
    'or in',
    '.I share/doc/dfs',
    'of the tarball.',
  ]
  return `${lines.join('\n')}\n`
}

function manOf(command: CommandDoc): string[] {
  return [
    `.SS "${roff(command.usage)}"`,
    ...[...command.description, ...aliasNote(command.aliases)].flatMap(manBlock),
    ...manOptions(command),
    ...command.notes.flatMap(manBlock),
    ...command.subcommands.flatMap(manOf),
  ]
}

function manOptions({ options }: CommandDoc): string[] {
  return options.flatMap(({ flags, text }) => ['.TP', bold(flags), prose(text)])
}

/** A row of two columns becomes a tagged paragraph, which unlike a verbatim line is wrapped to the terminal. */
function manBlock(block: Block): string[] {
  if (block.kind === 'paragraph') return ['.PP', prose(block.text)]
  const rows = block.lines
    .join('\n')
    .replace(/\n {4,}/g, '  ')
    .split('\n')
  const tagged = rows.flatMap((row) => {
    const [tag, ...rest] = row.trim().split(/ {2,}/)
    return rest.length > 0 ? ['.TP', bold(tag), prose(rest.join(' '))] : ['.HP', bold(tag)]
  })
  return ['.RS 2', '.PD 0', ...tagged, '.PD', '.RE']
}

function bold(text: string): string {
  return `\\fB${roff(text)}\\fR`
}

function prose(text: string): string {
  const pieces = text.replace(/\s*\n\s*/g, ' ').split('`')
  return `\\&${pieces.map((piece, i) => (i % 2 === 1 ? bold(piece) : roff(piece))).join('')}`
}

const ROFF: Record<string, string> = {
  '\\': '\\e',
  '-': '\\-',
  "'": '\\(aq',
  '"': '\\(dq',
  '`': '\\(ga',
  '~': '\\(ti',
  '^': '\\(ha',
}

/** Escapes the characters that groff would typeset differently, so that commands can be copied from the page. */
function roff(text: string): string {
  return text.replace(/[\\\-'"`~^]/g, (character) => ROFF[character])
}
