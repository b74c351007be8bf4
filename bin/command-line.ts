#!/usr/bin/env node
/**
 * The command line. Loads the one command that is asked for: starting up is
 * most of the time of `dfs ls`.
 */
import { readFileSync } from 'node:fs'
import { Command, CommanderError } from 'commander'
import { restoreBytes } from './arguments.js'
import { COMMANDS } from './commands/index.js'
import { GROUPS } from './commands/entry.js'
import { EXIT, EXIT_TEXT } from './exit-codes.js'
import { expandHomeOptions } from './home-options.js'
import { shortHelp } from './short-help.js'
import { respell, SUGGESTIONS } from './spellings.js'

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as { version: string }

restoreBytes(process.argv)
const program = new Command('dfs')
  .description('An encrypted drive that you mount as a folder and that syncs directly between your devices.')
  .usage('COMMAND [options]')
  .version(version, '-V, --version', 'show the version')
  .helpOption('-h, --help', 'show help; use dfs COMMAND --help for the details of a command')
  .helpCommand(false)
  .option('--store <dir>', 'the folder that holds this device\'s data (default: DFS_STORE, or ~/.local/share/dfs)')
  .option('--node <url>', 'use a remote device through its HTTP server, with the token in DFS_TOKEN (default: DFS_NODE)')
  .option('--passphrase-file <file>', 'read the passphrase from this file, or - for standard input (default: DFS_PASSPHRASE_FILE)')
  .option('--passphrase-command <command>', 'run this shell command to get the passphrase (default: DFS_PASSPHRASE_COMMAND)')
  .option('-q, --quiet', 'print only errors and requested output')
  .configureHelp({ showGlobalOptions: true, helpWidth: Math.min(process.stdout.columns ?? 100, 100), commandDescription: (command) => flowing(command.description()) })
  .configureOutput({ outputError: (text, write) => write(usageLine(text)) })
  .exitOverride()
  .hook('preAction', (_, command) => expandHomeOptions(command, process.argv))
  .addHelpText('after', `
Examples:
  dfs mount ~/drive           create a drive if there is none, and mount it
  dfs key                     print the key of the drive
  dfs invite                  print four words with which a second device can join
  dfs join WORDS              on that device: join the drive, then mount it there
  dfs status                  check that everything is synced
  dfs put -r photos /         copy a folder into the drive, even if it is not mounted
  dfs ls -l /photos           list that folder
  dfs unmount ~/drive         unmount the drive

A path inside a mount of the drive refers to the file there. Any other path starts at the drive's root.

${EXIT_TEXT}

Environment variables, which can also be set in a .env file in the current folder, outside of drives:
  DFS_STORE             the default for --store
  DFS_PASSPHRASE_FILE   the default for --passphrase-file
  DFS_KEY_FILE          a file with the key of a drive to join
  NODE_ID               the name of this device
  NODE_HOST, NODE_PORT  the address and port on which to listen for other devices
  HTTP_PORT             the port, or HOST:PORT, of the HTTP server
  DFS_TLS               off to serve other machines without encryption
  REPLICATION_FACTOR    the number of copies for a new drive
  DFS_PEERS             the addresses of other devices, separated by commas
  DFS_DISCOVERY         how to find other devices: dht, lan, dht,lan or none
  DFS_BOOTSTRAP         the addresses of a private DHT

Environment variables that are never read from a .env file:
  DFS_PASSPHRASE_COMMAND  the default for --passphrase-command
  DFS_NODE              the default for --node
  DFS_TOKEN             the access token for that remote device
  DFS_FINGERPRINT       the fingerprint of its certificate, if that is self-signed`)

process.argv.splice(2, Infinity, ...asOptions((await ofMount(process.argv.slice(2))) ?? process.argv.slice(2)))
const wanted = commandOf(process.argv.slice(2))
for (const { name, summary, arguments: args, load, group } of COMMANDS) {
  const command = program.command(`${name} ${args}`.trim()).helpGroup(GROUPS[group]).summary(summary).description(summary)
  // Lines of its own after the message say what to do: here it is part of the line.
  command.showHelpAfterError(false).allowExcessArguments(false)
  if (name === wanted) (await load()).define(command, COMMANDS)
}

// `dfs mount --help | head`: a command that runs watches its output itself (context.ts).
process.stdout.on('error', () => {
  if (process.stdout.listenerCount('error') === 1) process.exit(EXIT.outputGone)
})
// Nobody is left to be told.
process.stderr.on('error', () => {})
try {
  if (process.argv.length <= 2) {
    process.stderr.write(shortHelp())
    process.exitCode = EXIT.usage
  } else if (wanted === undefined && process.argv.some((word) => word === '-h' || word === '--help')) process.stdout.write(shortHelp())
  else await program.parseAsync()
} catch (error) {
  if (!(error instanceof CommanderError)) throw error
  process.exitCode = error.exitCode === 0 ? EXIT.ok : EXIT.usage
}

/** A text of which long lines go on in the next: commander wraps it to the terminal, and would break each by itself. */
function flowing(text: string): string { return text.replace(/^(.{80,})\n(?=\S)/gm, '$1 ') }

/** Commander's message as one line that says what to do. */
function usageLine(text: string): string {
  if (SUGGESTIONS.has(wanted ?? '')) return `dfs: unknown command '${wanted}'; ${SUGGESTIONS.get(wanted!)}\n`
  if (wanted === 'key' && text.includes('too many arguments')) return 'dfs: too many arguments; to check a key that is in a file, run dfs key --check < FILE\n'
  // Commander repeats surplus arguments, which may be the words of a key.
  const line = text.trim().replace(/^error: /, '').replace(/^(too many arguments.*? but got \d+):.*/s, '$1').replace(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  const command = COMMANDS.some(({ name }) => name === wanted) ? ` ${wanted}` : ''
  return `dfs: ${line}; see dfs${command} --help\n`
}

/** `dfs help ls` and `dfs version`, as other programs have them, are `dfs ls --help` and `dfs --version`. `dfs help all` names no command, and so gets the full help. */
function asOptions(args: string[]): string[] {
  const word = commandOf(args)
  const at = word === undefined ? -1 : args.indexOf(word)
  if (word === 'help') {
    const rest = asOptions([...args.slice(0, at), ...args.slice(at + 1)])
    const topic = commandOf(rest)
    // Without --help, commander suggests a similar command.
    return topic === undefined || topic === 'all' || COMMANDS.some(({ name }) => name === topic) ? [...rest, '--help'] : rest
  }
  return word === 'version' || (args.length === 1 && args[0] === '-v') ? ['--version'] : respell(args, at)
}

/** What mount(8) asks, as a command. */
async function ofMount(args: string[]): Promise<string[] | undefined> {
  if (!args[1]?.startsWith('/') || !args.includes('-o') || COMMANDS.some(({ name }) => name === args[0])) return undefined
  const { exitAsMount, fromMount } = await import('./mount-helper.js')
  const command = fromMount(args)
  if (command) exitAsMount()
  return command
}

/** The first argument that is neither an option nor the value of one. */
function commandOf(args: string[]): string | undefined {
  const takesValue = new Set(program.options.filter((o) => o.required).map((o) => o.long))
  for (let i = 0; i < args.length; i++) {
    if (!args[i]!.startsWith('-')) return args[i]
    if (takesValue.has(args[i]!)) i++
  }
  return undefined
}
