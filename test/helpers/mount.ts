/**
 * A drive of its own for a test: a fresh store, mounted through the command line
 * as a user would. Teardown kills the daemon (by its pid), unmounts and removes
 * the folders, also when the test failed or the daemon is gone.
 *
 * With DFS_TEST_DIR=DIR the same tests run in a fresh folder of DIR instead:
 * on ext4 to check the tests, on another file system to compare it.
 * With DFS_TEST_BACKEND=ADDRESS segments are small, and go to that back end; none stays here.
 */
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, readlinkSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { clientOf } from './client.js'
import { DFS, runDfs } from './commands.js'
import { mountpoints } from './mounts.js'
import { run, sleep, type Ran, type RunOptions } from './run.js'
import { supervisedStore } from '../../lib/client/supervisor.js'
import { readNote } from '../../lib/util/note-file.js'

export { DFS }
/** A daemon that owes much may take long to flush; one that hangs must not hang the tests. */
const COMMAND_TIMEOUT_MS = 120_000

export interface TestMount {
  /** The mounted folder. */
  readonly dir: string
  /** Folder of the test's own, outside the mount; holds store and mount point. */
  readonly scratch: string
  /** The store directory; undefined on a stand-in. */
  readonly store: string | undefined
  /** `dfs --store STORE ...args`. */
  dfs(...args: string[]): Promise<Ran>
  /** The daemon's process id. */
  pid(): Promise<number>
  mount(): Promise<void>
  unmount(): Promise<void>
  /** Everything must come from the store again. On a stand-in, nothing. */
  remount(): Promise<void>
  /** Unmounts, kills what is left, removes the folders. May be called twice. */
  close(): Promise<void>
}

export interface MountOptions {
  /** Runs before the first mount, for example to join a drive. */
  prepare?(store: string): Promise<void>
  /** Further arguments of `dfs mount`. */
  args?: string[]
  /** For the daemon. */
  env?: NodeJS.ProcessEnv
  /** Where store and mount point are made; default: the system's temporary folder. */
  parent?: string
}

/** Mounts a fresh drive for the time of a test. */
export async function withMount(t: Pick<Assert, 'teardown'>, options: MountOptions = {}): Promise<TestMount> {
  const made = await makeMount(options)
  t.teardown(() => made.close(), { order: Infinity, force: true })
  return made
}

/** The same with a copy of a store that is at rest, and not mounted yet. */
export function withStore(t: Pick<Assert, 'teardown'>, store: string): TestMount {
  const mount = new DfsMount({})
  t.teardown(() => mount.close(), { order: Infinity, force: true })
  cpSync(store, mount.store, { recursive: true })
  return mount
}

/** As withMount, for programs that are no brittle test: the caller closes it. */
export async function makeMount(options: MountOptions = {}): Promise<TestMount> {
  const standIn = process.env.DFS_TEST_DIR
  if (standIn) return new StandIn(standIn)
  const mount = new DfsMount(options)
  try {
    await options.prepare?.(mount.store)
    await mount.mount()
  } catch (e) {
    await mount.close()
    throw e
  }
  return mount
}

/** Mounts to be closed should the test be interrupted. */
const live = new Set<DfsMount>()
let isWatching = false

/** Not before there is one: a program without them may have more to do then than to end. */
function closeWhenInterrupted(): void {
  if (isWatching) return
  isWatching = true
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.once(signal, () => {
      void Promise.allSettled([...live].map((mount) => mount.close())).then(() => process.exit(1))
    })
  }
}

class DfsMount implements TestMount {
  readonly scratch: string
  readonly dir: string
  readonly store: string
  readonly #options: MountOptions
  #closing: Promise<void> | undefined

  constructor(options: MountOptions) {
    this.#options = options
    this.scratch = mkdtempSync(join(options.parent ?? tmpdir(), 'dfs-mount-'))
    this.dir = join(this.scratch, 'mnt')
    this.store = join(this.scratch, 'store')
    mkdirSync(this.dir)
    live.add(this)
    closeWhenInterrupted()
  }

  dfs(...args: string[]): Promise<Ran> {
    return dfs(['--store', this.store, ...args], { cwd: this.scratch, env: this.#options.env })
  }

  pid(): Promise<number> { return daemonOf(this.store) }

  async mount(): Promise<void> {
    const backend = process.env.DFS_TEST_BACKEND
    if (backend && !existsSync(join(this.store, 'keys'))) {
      for (const args of [['create'], ['backend', 'set', backend, '--cache', '0']]) {
        const made = await this.dfs(...args)
        if (made.code !== 0) throw new Error(`dfs ${args[0]}: exit code ${made.code}\n${made.stderr}`)
      }
    }
    const { code, stderr, stdout } = await this.dfs('mount', ...(backend ? ['--cache', '32M'] : []), ...(this.#options.args ?? []), this.dir)
    if (code !== 0) throw new Error(`dfs mount: exit code ${code}\n${stderr}${stdout}${this.#daemonLog()}`)
    if (!isMounted(this.dir)) throw new Error(`dfs mount said it succeeded, but nothing is mounted\n${stdout}${this.#daemonLog()}`)
  }

  async unmount(): Promise<void> {
    const { code, stderr } = await this.dfs('unmount', this.dir)
    if (code !== 0) throw new Error(`dfs unmount: exit code ${code}\n${stderr}`)
    await this.#ended()
  }

  async remount(): Promise<void> {
    await this.unmount()
    await this.mount()
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    // The store goes with the test: nothing has to be flushed.
    for (const pid of processesOf(this.store)) kill(pid)
    // A daemon that was killed leaves its mount behind.
    while (isMounted(this.dir)) if ((await run('umount', ['-l', this.dir])).code !== 0 && (await run('fusermount3', ['-uz', this.dir])).code !== 0) break
    if (isMounted(this.dir)) throw new Error(`${this.dir} is still mounted`)
    await this.#ended()
    rmSync(this.scratch, { recursive: true, force: true })
    live.delete(this)
  }

  /** The daemon outlives its last mount by a moment. */
  async #ended(): Promise<void> {
    for (let i = 0; i < 400 && processesOf(this.store).length; i++) await sleep(25)
  }

  #daemonLog(): string {
    const log = join(this.store, 'daemon.log')
    return existsSync(log) ? `\ndaemon.log:\n${readFileSync(log, 'utf8').slice(-2000)}` : ''
  }
}

/** A folder of some other file system in place of a drive. */
class StandIn implements TestMount {
  readonly scratch: string = mkdtempSync(join(tmpdir(), 'dfs-mount-'))
  readonly dir: string
  readonly store = undefined

  constructor(parent: string) {
    this.dir = mkdtempSync(join(parent, 'dfs-test-'))
  }

  dfs(): Promise<Ran> { throw new Error('DFS_TEST_DIR is set: there is no drive') }
  pid(): Promise<number> { throw new Error('DFS_TEST_DIR is set: there is no daemon') }
  async mount(): Promise<void> {}
  async unmount(): Promise<void> {}
  async remount(): Promise<void> {}
  async close(): Promise<void> {
    rmSync(this.dir, { recursive: true, force: true })
    rmSync(this.scratch, { recursive: true, force: true })
  }
}

/** Runs the command line, without what this environment may say about a user's own drive. */
export function dfs(args: string[], options: RunOptions = {}, program = DFS): Promise<Ran> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(DFS|NODE)_/.test(name)))
  return runDfs(program, args, { timeoutMs: COMMAND_TIMEOUT_MS, ...options, env: { ...env, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', ...options.env } })
}

/**
 * For a shell that begins a mount namespace (unshare --mount): it lets go of what is mounted elsewhere. A mount that another
 * namespace holds too does not end when it is unmounted, and whoever unmounts it waits.
 */
export const LET_GO = `grep ' - fuse' /proc/self/mountinfo | cut -d ' ' -f 5 | while read -r m; do [ "$m" = "$KEEP_MOUNT" ] || umount -l "$(printf %b "$m")" || true; done`

/** The arguments with which `unshare` runs `command` in a mount namespace that keeps only the FUSE mount at `dir`. */
export function keepingOnly(dir: string, ...command: string[]): string[] {
  return ['--mount', '--propagation', 'private', 'sh', '-c', `KEEP_MOUNT=$1; shift; ${LET_GO} 2>/dev/null; exec "$@"`, 'sh', dir, ...command]
}

/** Process id of the daemon that has this store. */
export async function daemonOf(store: string): Promise<number> {
  const client = await clientOf(store)
  if (!client) throw new Error(`no daemon has ${store}`)
  try {
    return (await client.status()).pid
  } finally {
    await client.close()
  }
}

export function isMounted(dir: string): boolean { return mountpoints().includes(dir) }

/** Processes, other than this one, that name `path` (one of the test's own) in their command line or hold a file in it open. */
export function processesOf(path: string): number[] {
  return readdirSync('/proc').filter((name) => /^\d+$/.test(name)).map(Number).filter((pid) => {
    if (pid === process.pid) return false
    try {
      if (readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').some((a) => a === path || a.startsWith(`${path}/`))) return true
      return readdirSync(`/proc/${pid}/fd`).some((fd) => {
        try { return readlinkSync(`/proc/${pid}/fd/${fd}`).startsWith(`${path}/`) } catch { return false }
      })
    } catch {
      return false // it ended, or is another user's
    }
  })
}

/** The supervisor of a daemon, if it has one. */
export function supervisorOf(pid: number): number | undefined {
  const parent = Number(/^PPid:\s*(\d+)/m.exec(readNote(`/proc/${pid}/status`))?.[1])
  return supervisedStore(parent) === undefined ? undefined : parent
}

/** Like a power cut, SIGKILL also ends a daemon's supervisor. Use process.kill to see the daemon come back. */
export function kill(pid: number, signal: NodeJS.Signals = 'SIGKILL'): void {
  const supervisor = signal === 'SIGKILL' && supervisorOf(pid)
  if (supervisor) kill(supervisor)
  try {
    process.kill(pid, signal)
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== 'ESRCH') throw e
  }
}

/** False once all its threads have ended (until then they hold its files), also while its parent has not been told. */
export function isAlive(pid: number): boolean {
  try {
    return !/^\d+ \(.*\) [ZX]/s.test(readFileSync(`/proc/${pid}/stat`, 'utf8')) || readdirSync(`/proc/${pid}/task`).length > 1
  } catch {
    return false
  }
}

/** VmRSS and VmHWM of a process in bytes: now, and the most so far. */
export function memoryOf(pid: number): { rss: number; peak: number } {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  const kib = (field: string) => Number(new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(status)?.[1] ?? NaN)
  return { rss: kib('VmRSS') * 1024, peak: kib('VmHWM') * 1024 }
}

/** Bytes allocated on the disk under a directory. */
export function bytesOnDisk(dir: string): number {
  let bytes = 0
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    const path = join(dir, entry.name)
    if (entry.isDirectory()) bytes += bytesOnDisk(path)
    else if (entry.isFile()) bytes += statSync(path).blocks * 512
  }
  return bytes
}
