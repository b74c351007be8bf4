/** Delivers alerts to the desktop, and to the user's command. */
import type { SpawnOptions } from 'node:child_process'
import { existsSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { codeOf } from '../errors.js'
import { leadsIntoDrive } from '../util/in-drive.js'
import { readNote, writeNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'
import type { Alert, Channel } from './alert.js'
import { findProgram, interpreterOf, startProgram } from '../util/start-program.js'
import { channelsOf, FOREIGN_COMMAND, readSettings, SETTINGS_FILE } from './settings.js'
import { asOwnerOf } from '../util/store-fs.js'

const TIMEOUT_MS = 30_000
const FAILURE_EVERY_MS = 86_400_000

/** Returns why the alert could not be delivered, or null. */
export function deliver(
  alert: Alert,
  channel: Channel,
  origin: { store: string; device: string },
): Promise<string | null> {
  if (channel === 'command' && leadsIntoDrive(join(origin.store, SETTINGS_FILE)))
    return Promise.resolve('the store is in a drive, where other devices could change the command')
  if (channel === 'command') {
    const { command = [], foreignCommand } = readSettings(origin.store)
    if (foreignCommand) return Promise.resolve(FOREIGN_COMMAND)
    return run(command, `${JSON.stringify({ ...alert, ...origin })}\n`, () => asOwnerOf(origin.store))
  }
  // notify-send expands backslashes in the body, and notification daemons interpret markup.
  const escapes: Record<string, string> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '\\': '\\\\' }
  const body = `${alert.text}\n${alert.advice ?? ''}`.trim().replace(/[&<>\\]/g, (one) => escapes[one])
  const urgency = alert.level === 'danger' ? 'critical' : 'normal'
  // A daemon that was started at boot has no session in its environment.
  const runtime = `/run/user/${process.geteuid?.()}`
  const env = { ...(existsSync(runtime) && { XDG_RUNTIME_DIR: runtime }), ...process.env, LC_ALL: 'C.UTF-8' }
  return run(['notify-send', '--app-name=dfs', `--urgency=${urgency}`, '--', `dfs: ${alert.title}`, body], '', () => ({
    env,
  }))
}

/** Reports that the daemon has failed, at most once a day. */
export async function alertOfFailure(store: string): Promise<void> {
  const [stamp, atMs, channels] = [join(store, 'alerts.failed'), Date.now(), channelsOf(readSettings(store))]
  if (channels.length === 0 || Math.abs(atMs - Number(readNote(stamp))) < FAILURE_EVERY_MS) return
  writeNote(stamp, String(atMs), 16)
  const text = 'The daemon has failed, and may not be running.'
  const alert: Alert = {
    state: 'begun',
    code: 'failed',
    level: 'danger',
    title: 'Not syncing',
    text,
    advice: 'Run `dfs doctor`.',
    atMs,
  }
  await Promise.all(channels.map((channel) => deliver(alert, channel, { store, device: hostname() })))
}

function run(command: string[], input: string, options: () => SpawnOptions | undefined): Promise<string | null> {
  const [name = '', ...args] = command
  const program = name.includes('/') ? name : findProgram(name)
  if (program === undefined) return Promise.resolve(`${name} was not found`)
  // Its folder may have been moved into a drive since the command was set.
  const inDrive = leadsIntoDrive(program) ? program : interpreterOf(program).find((path) => leadsIntoDrive(path))
  if (inDrive) return Promise.resolve(`${inDrive} is in a drive, where other devices could change it`)
  return new Promise<string | null>((resolve, reject) => {
    // A shell also runs a script that names no interpreter.
    const child = startProgram('/bin/sh', ['-c', 'exec "$@"', 'dfs', program, ...args], {
      ...options(),
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    const timer = setTimeout(() => {
      orElse(false, () => process.kill(-child.pid!, 'SIGKILL'))
      resolve(`${command[0]} did not finish within ${TIMEOUT_MS / 1000} s`)
    }, TIMEOUT_MS).unref()
    child.on('error', reject).on('exit', (code, signal) => {
      clearTimeout(timer)
      const how = code === 127 ? 'was not found' : `ended with ${signal ?? `exit code ${code}`}`
      resolve(code === 0 ? null : `${command[0]} ${how}`)
    })
    child.stdin!.on('error', () => {}).end(input)
  }).catch((error: unknown) => `cannot run ${command[0]} (${codeOf(error)})`)
}
