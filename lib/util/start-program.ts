/**
 * The one way in which the daemon starts a program. Node waits until the child has found and loaded it, so a search in the
 * daemon's own mount would never end. No drive is searched, because other devices can put programs there too.
 */
import { spawn, spawnSync, type ChildProcess, type SpawnOptions, type SpawnSyncReturns } from 'node:child_process'
import { accessSync, closeSync, constants, openSync, readSync, statSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { fail } from '../errors.js'
import { leadsIntoDrive } from './in-drive.js'
import { outsideOwnMounts } from './own-mounts.js'
import { orElse } from './processes.js'

const SEARCH_PATHS = ['PATH', 'LD_LIBRARY_PATH', 'NODE_PATH']
const TEMP_FOLDERS = ['TMPDIR', 'TMP', 'TEMP']
/** Node does not start if one of these is on a dead mount, as it is after a crash. */
const READ_AT_START = ['OPENSSL_CONF', 'OPENSSL_MODULES', 'SSL_CERT_FILE', 'SSL_CERT_DIR', 'LOCPATH', 'TZDIR']
/** The kernel reads no more of a script. */
const SHEBANG_BYTES = 256
/** What execvp(3) searches without PATH. */
const DEFAULT_PATH = '/usr/bin:/bin'
/** Nothing can be below it, so the start fails as it does for any missing program. */
const NOWHERE = '/proc/self/none'

/**
 * `env` without the folders that are in a drive or depend on the current folder. `mountDir` counts as a drive, although it
 * is not mounted yet.
 */
export function localEnvironment(env: NodeJS.ProcessEnv, mountDir?: string): NodeJS.ProcessEnv {
  const local = { ...env }
  for (const name of [...SEARCH_PATHS, ...TEMP_FOLDERS]) {
    const entries = (SEARCH_PATHS.includes(name) ? env[name]?.split(delimiter) : [env[name] ?? '']) ?? []
    const kept = entries.filter((entry) => isAbsolute(entry) && !leadsIntoDrive(entry, mountDir))
    // An empty value would mean the current folder.
    if (kept.length > 0) local[name] = kept.join(delimiter)
    else delete local[name]
  }
  for (const name of READ_AT_START) if (env[name] && leadsIntoDrive(env[name], mountDir)) delete local[name]
  return local
}

/** Searches the local folders of PATH, and skips links that lead into a drive. */
export function findProgram(name: string, env: NodeJS.ProcessEnv = process.env): string | undefined {
  const paths = (env.PATH ?? DEFAULT_PATH).split(delimiter).map((folder) => join(folder, name))
  return paths.find((path) => isAbsolute(path) && !leadsIntoDrive(path) && isProgram(path))
}

/** Throws EDEADLK for a path in a mount of this process. */
export function isProgram(path: string): boolean {
  outsideOwnMounts(path)
  return orElse(false, () => (accessSync(path, constants.X_OK), statSync(path).isFile()))
}

/** The interpreter that a script names in its first line, if any. */
export function interpreterOf(path: string): string[] {
  return orElse([], () => {
    const [fd, start] = [openSync(path, constants.O_RDONLY | constants.O_NONBLOCK), Buffer.alloc(SHEBANG_BYTES)]
    try {
      return /^#![ \t]*(\S+)/.exec(start.toString('utf8', 0, readSync(fd, start)))?.slice(1) ?? []
    } finally {
      closeSync(fd)
    }
  })
}

/** As `spawn`, but the default for `cwd` is the root. Throws EDEADLK if it or `program` is in a mount of this process. */
export function startProgram(program: string, args: readonly string[], options: SpawnOptions = {}): ChildProcess {
  return spawn(...prepared(program, args, options))
}

/** As `spawnSync`, with the same precautions. It blocks the thread, so it is only for programs that end at once. */
export function runProgramNow(
  program: string,
  args: readonly string[],
  options: SpawnOptions = {},
): SpawnSyncReturns<string> {
  const [path, , local] = prepared(program, args, options)
  return spawnSync(path, args, { ...local, encoding: 'utf8' })
}

export interface ProgramFailure extends Error {
  stderr?: string
  /** The program has exceeded its `timeout`. */
  killed?: boolean
}

const MAX_OUTPUT_CHARS = 1 << 20

/** Returns what the program prints. Rejects with a `ProgramFailure` unless it exits with 0. */
export async function outputOf(program: string, args: readonly string[], options: SpawnOptions = {}): Promise<string> {
  const child = startProgram(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] })
  const said = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr'] as const)
    child[name]!.setEncoding('utf8').on('data', (text: string) => {
      if (said[name].length < MAX_OUTPUT_CHARS) said[name] += text
    })
  const ending = await new Promise<number | string | null>((resolve, reject) => {
    child.once('error', reject).once('close', (code, signal) => resolve(code ?? signal))
    // A program that it has started may keep the pipes open.
    child.once('exit', (_, signal) => child.killed && resolve(signal))
  })
  if (ending === 0) return said.stdout
  const how = typeof ending === 'number' ? `exit code ${ending}` : ending
  const failure = fail('EIO', `${program} ended with ${how}: ${said.stderr.trim()}`)
  throw Object.assign(failure, { stderr: said.stderr, killed: child.killed })
}

function prepared(
  program: string,
  args: readonly string[],
  { env = process.env, cwd = '/', ...others }: SpawnOptions,
): [path: string, args: readonly string[], options: SpawnOptions] {
  const path = program.includes('/') ? outsideOwnMounts(program) : (findProgram(program, env) ?? join(NOWHERE, program))
  return [path, args, { argv0: program, ...others, env: localEnvironment(env), cwd: outsideOwnMounts(String(cwd)) }]
}
