import { accessSync, constants, existsSync, statSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import type { Command } from 'commander'
import type { AlertsReport } from '../../lib/alerts/alert.js'
import { alertOfFailure } from '../../lib/alerts/channels.js'
import {
  changeSettings,
  channelsOf,
  FOREIGN_COMMAND,
  readSettings,
  type AlertSettings,
} from '../../lib/alerts/settings.js'
import { fail } from '../../lib/errors.js'
import { storeMissing } from '../../lib/service/launch.js'
import { leadsIntoDrive } from '../../lib/util/in-drive.js'
import { orElse } from '../../lib/util/processes.js'
import { shellWord } from '../../lib/util/shell-word.js'
import { run, usage, type Context } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'
import { expandHome } from '../../lib/config.js'
import { readNote } from '../../lib/util/note-file.js'

const MAX_SCRIPT_BYTES = 1 << 20

export function define(command: Command): void {
  command
    .description(
      `Tells you about problems without being asked: conflicts, damage, failed backups, absent devices,
restarts, and mass deletions by another device. Desktop alerts are on if the store was created in a
desktop session. Without an action, the command shows what is wrong now and what has been sent.

A command gets each alert as one JSON object on standard input, and runs without a shell. Put --
before it if it has options. See docs/reference/alerts.md for the details.`,
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs alerts
  dfs alerts desktop on
  dfs alerts command ~/bin/alert
  dfs alerts command -- mail -s dfs root
  dfs alerts command off
  dfs alerts off
  dfs alerts test`,
    )
    .action((action: string = 'list', words: string[], { json = false }: { json?: boolean }) =>
      run(command, async (context) => {
        const { store } = context.config
        // systemd runs this whenever the service has ended.
        if (action === 'service-ended')
          return (process.env.SERVICE_RESULT ?? 'success') === 'success' ? undefined : alertOfFailure(store)
        if (!existsSync(join(store, 'keys'))) throw storeMissing(store)
        if (action === 'desktop' || action === 'command' || (action === 'off' && words.length === 0)) {
          if (statSync(store).uid !== process.geteuid?.())
            throw fail('EACCES', 'only the owner of the store can change its alerts')
          changeSettings(
            store,
            action === 'off'
              ? { desktop: false, command: undefined }
              : action === 'desktop'
                ? desktopIn(words)
                : commandIn(words),
          )
        } else if (!['list', 'test'].includes(action) || words.length > 0)
          throw usage('use dfs alerts, dfs alerts desktop on|off, dfs alerts command PROGRAM|off, or dfs alerts test')
        return action === 'test' ? test(context, json) : show(context, json)
      }),
    )
}

function desktopIn(words: string[]): AlertSettings {
  if (!['on', 'off'].includes(words.join())) throw usage('use dfs alerts desktop on, or dfs alerts desktop off')
  if (words[0] === 'on' && !findProgram('notify-send'))
    throw fail('ENOENT', 'desktop alerts need the program notify-send; install the package libnotify-bin')
  return { desktop: words[0] === 'on' }
}

function commandIn(words: string[]): AlertSettings {
  if (words.length === 0) throw usage('use dfs alerts command PROGRAM, or dfs alerts command off')
  if (words.join() === 'off') return { command: undefined }
  const name = expandHome(words[0])
  const program = findProgram(name)
  if (!program && name.includes('/') && existsSync(name))
    throw fail('ENOENT', `${name} is not an executable program; run chmod +x on it`)
  if (program && statSync(program).size < MAX_SCRIPT_BYTES && /^#![^\n]*\r\n/.test(readNote(program)))
    throw fail('ENOENT', `${name} has Windows line ends, and would not start; convert it with dos2unix`)
  if (!program) throw fail('ENOENT', `${words[0]} is not an executable program; give its arguments as separate words`)
  for (const path of [program, ...words.filter((word) => word.startsWith('/'))])
    if (leadsIntoDrive(path))
      throw usage(`${path} is in a drive, where other devices could change it; copy it to a local folder`)
  return { command: [program, ...words.slice(1)] }
}

/** The daemon may have another PATH and another current folder. */
function findProgram(name: string): string | undefined {
  const folders = name.includes('/') ? ['.'] : (process.env.PATH ?? '').split(delimiter)
  const isProgram = (path: string): boolean => (accessSync(path, constants.X_OK), statSync(path).isFile())
  return folders.map((folder) => resolve(folder, name)).find((path) => orElse(false, () => isProgram(path)))
}

/** The daemon sends it, because a service may lack the desktop or the permissions that this command has. */
async function test(context: Context, isJson: boolean): Promise<void> {
  if (channelsOf(readSettings(context.config.store)).length === 0)
    throw usage('alerts are off; run dfs alerts desktop on, or dfs alerts command PROGRAM')
  const daemon = await context.daemon()
  if (!daemon) throw fail('DAEMON_UNREACHABLE', 'alerts come from the daemon; run dfs mount or dfs serve first')
  const { sent } = await daemon.alerts({ isTest: true })
  if (isJson) await writeJson({ sent })
  for (const { channel, error } of sent) {
    if (error) context.warn(`the daemon cannot send alerts to the ${channel}: ${error}`)
    else if (!isJson) context.say(`Sent a test alert to the ${channel}.`)
  }
}

async function show(context: Context, isJson: boolean): Promise<void> {
  const { desktop = false, command = null, foreignCommand } = readSettings(context.config.store)
  const shown = (words: string[]): string => words.map((word) => shellWord(Buffer.from(word))).join(' ')
  if (foreignCommand) context.warn(`${FOREIGN_COMMAND}. It was: ${visible(shown(foreignCommand))}`)
  const report = await (await context.daemon())?.alerts()
  if (isJson) return writeJson({ desktop, command, daemon: report !== undefined, conditions: [], sent: [], ...report })
  const lines = [
    `Desktop: ${desktop ? 'on' : 'off'}`,
    `Command: ${command ? shown(command) : 'off'}`,
    '',
    ...(report
      ? linesOf(report)
      : ['The daemon is not running, so no alerts are sent. `dfs status` shows what is wrong.']),
  ]
  await writeLine(lines.map(visible).join('\n'))
}

function linesOf({ conditions, sent }: AlertsReport): string[] {
  const past = sent.flatMap(({ atMs, channel, state, title, text, advice, error }) => [
    `  ${formatTime(atMs)}, to the ${channel}${error ? ` (${error})` : ''}`,
    `    ${state === 'ended' ? `Ended: ${title}.` : `${text} ${advice ?? ''}`}`,
  ])
  const present =
    conditions.length > 0 ? ['Now:', ...conditions.map(({ text }) => `  ${text}`)] : ['There is nothing to report.']
  return [...present, ...(past.length > 0 ? ['', 'Sent:', ...past] : [])]
}
