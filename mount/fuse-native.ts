/**
 * Mounts a file system through the package fuse-native: for macOS, or by choice. Slower than mount/kernel, and with
 * limits that are in the package or in libfuse 2: docs/internals/mount.md.
 *
 * What the package's JavaScript half does is replaced by fuse-native/handlers.ts; its C half and libfuse remain.
 *
 * The package does not offer `big_writes`, `max_write` and `use_ino`, so the options are put together here. Its default
 * timeout of 15 s would turn slow reads into ETIMEDOUT.
 */
import { promises as fs } from 'node:fs'
import { resolve } from 'node:path'

import { fail } from '../lib/errors.js'
import { failingAtOnce } from './fuse-native/failing-at-once.js'
import { Handlers } from './fuse-native/handlers.js'
import { loadFuseNative } from './fuse-native/package.js'
import { unmountAsUser } from './kernel/fusermount.js'
import { prepareMountpoint } from './kernel/mountpoint.js'
import { native } from './native/index.js'
import { defaultMountOptions, type MountOptions } from './options.js'
import type { Operations } from './operations.js'
import { canUnmount } from './place.js'
import { mountAt } from './table.js'
import { raiseReadahead } from './kernel/mount.js'
import { abortConnection, connectionOf } from './kernel/connection.js'
import { outputOf } from '../lib/util/start-program.js'

/** Character device 10:229 (Linux, Documentation/admin-guide/devices.txt). */
const FUSE_DEVICE = (10 << 8) | 229
/** What libfuse 2 can take in one request: its buffer has 132 KiB. */
const MAX_WRITE = 128 << 10
/** How long the kernel believes a name. Attributes not at all: two names of one file are two inodes to libfuse, and nothing can be taken back. */
const ENTRY_TIMEOUT_SECONDS = 1
const MNT_FORCE = 1, MNT_DETACH = 2
/** How soon the end of a session is noticed; the package does not tell. */
const WATCH_MS = 200

export interface FuseNativeMount {
  /** The mountpoint, resolved. */
  readonly dir: string
  /** As KernelMount's; '' where there is no such table. */
  readonly device: string
  /** As KernelMount's. */
  unmount(options?: { lazy?: boolean; wait?: boolean }): Promise<void>
  /** As KernelMount's, but where the connection cannot be aborted, the mount is removed. */
  abort(): void
  /** Resolves when the session is over and `operations.destroy()` is done, by whatever cause. */
  readonly closed: Promise<void>
}

/**
 * Serves `operations` at `dir`, an existing directory. A mount there whose daemon died is cleared away first.
 * `timeoutMs`: after which a request that has no answer fails with ETIMEDOUT; 0 (the default) = never, for operations
 * have deadlines of their own.
 * Throws FUSE_MISSING, MOUNT_DENIED, MOUNTPOINT_MISSING, MOUNTPOINT_BUSY, MOUNT_FAILED, or USAGE for options that this driver lacks.
 */
export async function mountFuseNative({ dir, below, operations, options, timeoutMs = 0, report = warn }: {
  dir: string
  /** As for mountKernel. */
  below?: (path: string) => Promise<void>
  operations: Operations
  options?: Partial<MountOptions>
  timeoutMs?: number
  /** Told of what an operation threw that was not a DfsError. */
  report?: (error: unknown, isChange?: boolean) => void
}): Promise<FuseNativeMount> {
  const opts: MountOptions = { ...defaultMountOptions(), ...options }
  const list = libfuseOptions(opts)
  const FuseNative = await loadFuseNative()
  const path = process.platform === 'linux' ? await prepareMountpoint(dir) : resolve(dir)
  await below?.(path)

  // FUSE hands over who asks; the package does not. As for any daemon without that, everybody's files are its own.
  const handlers = new Handlers(failingAtOnce(operations, report), { uid: process.getuid!(), gid: process.getgid!(), pid: process.pid }, report)
  const fuse = new FuseNative(path, Object.fromEntries(Handlers.names.map(name => [name, true])), { timeout: timeoutMs || false })
  fuse._fuseOptions = () => `-o${list.join(',')}`
  handlers.install(fuse)

  const before = await fuseDescriptors()
  operations.init(handlers.notifier)
  try {
    await new Promise<void>((done, failed) => fuse.mount(error => (error ? failed(error) : done())))
  } catch (error) {
    await operations.destroy()
    throw await reason(path, error as Error)
  }
  const fd = (await fuseDescriptors()).find(f => !before.includes(f))
  const device = process.platform === 'linux' ? ((await mountAt(path))?.device ?? '') : ''
  if (device && process.geteuid!() === 0) await raiseReadahead(device, opts.readahead)

  const closed = ended(path, fd).then(async () => {
    await handlers.close()
    await operations.destroy()
  }).catch(report)
  let gone = false
  let isHidden = false
  void closed.then(() => (gone = true))
  return {
    dir: path, device, closed,
    abort() {
      if (gone) return
      const isRoot = process.platform === 'linux' && process.geteuid!() === 0
      const remove = () => (isRoot ? native().unmount(path, MNT_FORCE | MNT_DETACH) : unmount(path, true).catch(() => {}))
      void (device ? abortConnection(connectionOf(device)) : Promise.resolve(false)).then(isCut => isCut || void remove())
    },
    async unmount({ lazy = false, wait = true } = {}) {
      if (gone) return
      // macOS has no table to look into.
      if (device ? !(await canUnmount(path, device)) : isHidden) {
        if (lazy || !wait) return
        throw fail('MOUNTPOINT_BUSY', `${path} was unmounted but is still in use; close the programs that use it`)
      }
      await unmount(path, lazy)
      isHidden = lazy
      if (!lazy && wait) await closed
    },
  }
}

/** Throws USAGE. */
function libfuseOptions(options: MountOptions): string[] {
  if (options.writeback) throw fail('USAGE', 'mount option writeback requires --driver kernel')
  if (options.cto) throw fail('USAGE', 'mount option cto requires --driver kernel')
  if (options.spin !== defaultMountOptions().spin) throw fail('USAGE', 'mount option spin requires --driver kernel')
  const list = [
    'fsname=dfs', 'subtype=dfs', 'default_permissions', 'use_ino', 'auto_cache', 'big_writes', `max_write=${MAX_WRITE}`,
    `entry_timeout=${ENTRY_TIMEOUT_SECONDS}`, 'attr_timeout=0', 'ac_attr_timeout=0',
  ]
  if (options.allowOther) list.push('allow_other')
  if (options.readOnly) list.push('ro')
  if (options.noExec) list.push('noexec')
  if (options.noAtime) list.push('noatime')
  if (options.suid) list.push('suid')
  if (options.dev) list.push('dev')
  return list
}

/** The package says "fuse failed" whatever happened; what libfuse knows it prints to standard error. */
async function reason(path: string, error: Error): Promise<Error> {
  if (/does not exist/.test(error.message)) return fail('MOUNTPOINT_MISSING', `${path} does not exist; create it with "mkdir -p ${path}"`, error)
  if (/in use|not a directory/.test(error.message)) return fail('MOUNTPOINT_BUSY', `${path} is already a mount point, or is not a folder; choose another folder`, error)
  if (process.platform === 'linux') {
    const device = await fs.access('/dev/fuse', fs.constants.R_OK | fs.constants.W_OK).then(() => 'ok', (e: NodeJS.ErrnoException) => e.code)
    if (device === 'ENOENT') return fail('FUSE_MISSING', 'cannot open /dev/fuse; load the kernel module with "modprobe fuse"', error)
    return fail('MOUNT_DENIED', process.geteuid!() === 0 ? `no permission to mount on ${path}; if this is a container, give it the capability CAP_SYS_ADMIN`
      : `no permission to mount on ${path}; install the package fuse3 for fusermount, and choose a folder that you own`, error)
  }
  return fail('MOUNT_FAILED', `cannot mount on ${path}: ${error.message}`, error)
}

async function unmount(path: string, lazy: boolean): Promise<void> {
  if (process.platform === 'linux' && process.geteuid!() !== 0) return unmountAsUser(path, lazy)
  const flags = lazy ? [process.platform === 'linux' ? '-l' : '-f'] : []
  try {
    await outputOf('umount', [...flags, path], { env: { ...process.env, LC_ALL: 'C' } })
  } catch (error) {
    const said = String((error as { stderr?: string }).stderr).trim()
    if (/busy/.test(said)) throw fail('MOUNTPOINT_BUSY', `${path} is in use; close the programs that use it, or unmount with --lazy`, error)
    if (!/not mounted/.test(said)) throw fail('MOUNT_FAILED', `cannot unmount ${path}: ${said}`, error)
  }
}

/** Which of our descriptors are connections to the kernel's FUSE. Linux. */
async function fuseDescriptors(): Promise<string[]> {
  const all = await fs.readdir('/proc/self/fd').catch(() => [])
  const isFuse = await Promise.all(all.map(isFuseDescriptor))
  return all.filter((_, i) => isFuse[i])
}

/** By device number: the name may be another, as in a container. */
function isFuseDescriptor(fd: string): Promise<boolean> {
  return fs.stat(`/proc/self/fd/${fd}`).then(stat => stat.isCharacterDevice() && stat.rdev === FUSE_DEVICE, () => false)
}

/** Resolves when libfuse has closed its connection `fd`, or, where that cannot be seen, when nothing is mounted any more. */
async function ended(path: string, fd: string | undefined): Promise<void> {
  const isAlive = fd !== undefined
    ? () => isFuseDescriptor(fd)
    : async () => {
        if (process.platform === 'linux') return (await mountAt(path)) !== undefined
        const stdout = await outputOf('mount', [])
        return stdout.includes(` on ${path} (`)
      }
  do await new Promise(resolve => setTimeout(resolve, WATCH_MS))
  while (await isAlive())
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : new Error(String(error)))
}
