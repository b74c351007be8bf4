/**
 * Mounts a file system through /dev/fuse: with mount(2) as root, with the setuid
 * helper fusermount3 as anyone else.
 *
 * This thread never touches the mount itself, once it is there: a synchronous call of
 * ours into it would wait for ourselves.
 */
import { promises as fs, openSync } from 'node:fs'

import { fail } from '../../lib/errors.js'
import { EBUSY, EINVAL, ENODEV, EPERM, errnoText } from '../errno.js'
import type { KeptMount } from '../kept/kept-mount.js'
import { native } from '../native/index.js'
import { defaultMountOptions, type MountOptions } from '../options.js'
import type { Operations } from '../operations.js'
import { canUnmount } from '../place.js'
import { mountAt } from '../table.js'
import { connectionOf, guard } from './connection.js'
import { mountpointOf, type Mountpoint } from './mountpoint.js'
import { mountAsUser, unmountAsUser } from './fusermount.js'
import { KernelNotifier } from './notify.js'
import { MAX_WRITE } from './protocol.js'
import { Readahead } from './readahead.js'
import { KernelReplayer } from './replayer.js'
import { Session, type SessionOptions } from './session.js'

const MS_RDONLY = 1, MS_NOSUID = 2, MS_NODEV = 4, MS_NOEXEC = 8, MS_NOATIME = 1024
const MNT_FORCE = 1, MNT_DETACH = 2

export interface KernelMount {
  /** The mountpoint, resolved. */
  readonly dir: string
  /** major:minor of the file system, by which the kernel's table knows it (mount/place.ts); '' if it was gone at once. */
  readonly device: string
  /** The same that `operations.init` was given. */
  readonly notifier: KernelNotifier
  /**
   * Takes the mount away; resolves when the session is over and the file system was told to flush. That may take for ever while
   * it is mounted elsewhere too, as in a container: with `wait` false it resolves when the folder is free.
   * `lazy` detaches it although it is in use: resolves at once, `closed` when the last user is gone.
   * Throws MOUNTPOINT_BUSY. May be called twice.
   */
  unmount(options?: { lazy?: boolean; wait?: boolean }): Promise<void>
  /**
   * Ends the session at once, whoever uses the mount: what waits gets EIO, all else ENOTCONN from then on. The dead mount
   * stays where it is, so that nobody writes below it, until the next mount there clears it away.
   */
  abort(): void
  /** Ends the session, and leaves the connection to the next one. Only for a mount that is kept. */
  leave(): void
  /** Resolves when the session is over and `operations.destroy()` is done, by whatever cause. */
  readonly closed: Promise<void>
}

/**
 * Serves `operations` at `dir`, an existing directory. A mount there whose daemon died is cleared away first.
 * Throws FUSE_MISSING, MOUNT_DENIED, MOUNTPOINT_MISSING, MOUNTPOINT_BUSY or MOUNT_FAILED, and what `operations.init` throws.
 */
export async function mountKernel({ dir, via, below, operations, options, kept, keep, session: sessionOptions }: {
  dir: string
  /** See MountRequest.via. */
  via?: string | undefined
  /** Called with the folder as it is below the mount, a moment before that is made: what is written there meanwhile is in no drive. */
  below?: (path: string) => Promise<void>
  operations: Operations
  options?: Partial<MountOptions>
  /** With a former connection, that is served, and `dir` is not touched: any call there would wait for this function. */
  kept?: KeptMount | undefined
  /** Called once the mount answers, to pass it to `kept`. */
  keep?: (device: string) => Promise<void>
  session?: Partial<SessionOptions>
}): Promise<KernelMount> {
  const opts: MountOptions = { ...defaultMountOptions(), ...options }
  const point: Mountpoint = via || kept?.former ? { path: dir, uncover: async () => {} } : await mountpointOf(dir)
  const { path } = point
  const ready = async () => {
    // Once autofs is uncovered, it blocks this process.
    if (via || point.deadOn === 'autofs') return
    await point.uncover()
    await below?.(path)
  }
  const isRoot = process.geteuid!() === 0
  const fuse = kept?.former ? await kept.takeOver()
    : isRoot ? await replaceDead(point, opts) ?? await mountAsRoot(via ?? path, opts, ready) : await mountAsUser(path, opts, ready)
  const fd = kept?.connect(fuse) ?? fuse

  const device = kept?.former?.note.device ?? (await mountAt(path))?.device ?? ''

  let notifier!: KernelNotifier
  const session = new Session(operations, { writeback: opts.writeback, noflush: !opts.flush && !opts.cto, keepsNames: !opts.cto, ...sessionOptions }, () => notifier, kept?.requestArea)
  const replayer = new KernelReplayer({ path, device, allowOther: opts.allowOther }, session.replays, session.options.report)
  // The kernel refuses replayed calls on a read-only mount. With its writeback cache, it would store their times in the drive.
  const hasEvents = opts.events && !opts.readOnly && !opts.writeback
  let ended!: () => void
  const closed = new Promise<void>(resolve => (ended = resolve))
  let isOver = false
  const end = () => {
    isOver = true
    notifier.close()
    replayer.close()
    session.abandon()
    connection.stop()
  }
  let serve = (length: number): void => {
    while (length !== 0) length = connection.next(session.handle(length))
  }
  const connection = native().start(fd, session.request, session.reply, opts.spin, (length) => serve(length), errno => {
    end()
    kept?.close()
    if (errno !== ENODEV) session.options.report(fail('EIO', `the mount at ${path} stopped unexpectedly: ${errnoText(errno)}`))
    operations.destroy().catch(session.options.report).then(ended, ended)
  })
  if (device) connection.name(connectionOf(device), kept?.notifyFd)
  notifier = new KernelNotifier(connection, connection, isRoot && device ? new Readahead(device, opts.readahead) : undefined, hasEvents ? replayer : undefined)
  session.attach(connection, connection.offset)
  try {
    if (kept) serve = kept.attach({ session, connection, notifier })
    await Promise.race([session.ready, closed.then(() => { throw fail('MOUNT_FAILED', `${path} was unmounted while it was being mounted`) })])
  } catch (error) { // also what operations.init threw
    // A former mount stays in place, dead.
    if (kept?.former) end()
    else await (isRoot ? native().unmount(path, MNT_FORCE | MNT_DETACH) : unmountAsUser(path, true).catch(() => {}))
    throw error
  }
  if (isRoot && device) await raiseReadahead(device, opts.readahead)

  await keep?.(device)
  const unguard = device && !kept?.isKept ? await guard(connectionOf(device)) : () => {}
  void closed.then(unguard)

  let gone = false
  void closed.then(() => (gone = true))
  return {
    dir: path, device, notifier, closed,
    abort() {
      if (isOver) return
      end()
      kept?.close()
      // What is owed cannot be flushed; whoever aborts knows.
      operations.destroy().catch(() => {}).then(ended, ended)
    },
    leave() {
      if (isOver) return
      end()
      kept?.leave()
      ended()
    },
    async unmount({ lazy = false, wait = true } = {}) {
      if (gone) return
      if (!(await canUnmount(path, device))) {
        if (lazy || !wait) return
        throw fail('MOUNTPOINT_BUSY', `${path} was unmounted but is still in use; close the programs that use it`)
      }
      if (isRoot) {
        const result = await replayer.paused(() => native().unmount(path, lazy ? MNT_DETACH : 0))
        if (result === -EBUSY) throw fail('MOUNTPOINT_BUSY', `${path} is in use; close the programs that use it, or unmount with --lazy`)
        if (result < 0 && result !== -EINVAL) throw fail('MOUNT_FAILED', `cannot unmount ${path}: ${errnoText(-result)}`)
      } else {
        await replayer.paused(() => unmountAsUser(path, lazy))
      }
      if (!lazy && wait) await closed
    },
  }
}

/** Replaces a dead mount without uncovering the folder in between. Undefined if there is none, or the kernel cannot do that. */
async function replaceDead({ path, uncover, deadOn }: Mountpoint, options: MountOptions): Promise<number | undefined> {
  const fd = deadOn && await mountAsRoot(path, options, async () => {}, true).catch(() => undefined)
  if (fd === undefined) return undefined
  try { await uncover() } catch (error) {
    native().close(fd)
    throw error
  }
  return fd
}

/** `ready` is called right before the mount is made. */
async function mountAsRoot(path: string, options: MountOptions, ready: () => Promise<void>, isBeneath = false): Promise<number> {
  let fd: number
  try {
    fd = openSync('/dev/fuse', 'r+')
  } catch (error) {
    throw fail('FUSE_MISSING', 'cannot open /dev/fuse; load the kernel module with "modprobe fuse"', error)
  }
  const flags = (options.suid ? 0 : MS_NOSUID) | (options.dev ? 0 : MS_NODEV) | (options.readOnly ? MS_RDONLY : 0) |
    (options.noExec ? MS_NOEXEC : 0) | (options.noAtime ? MS_NOATIME : 0)
  const data = `fd=${fd},rootmode=40000,user_id=${process.getuid!()},group_id=${process.getgid!()},default_permissions,max_read=${MAX_WRITE}` +
    (options.allowOther ? ',allow_other' : '')
  try { await ready() } catch (error) {
    native().close(fd)
    throw error
  }
  const result = await (isBeneath ? native().mount('dfs', path, 'fuse', flags, `${data},subtype=dfs`, true) : native().mount('dfs', path, 'fuse.dfs', flags, data))
  if (result === 0) return fd
  native().close(fd)
  if (result === -EPERM) throw fail('MOUNT_DENIED', `no permission to mount on ${path}; if this is a container, give it the capability CAP_SYS_ADMIN`)
  if (result === -ENODEV) throw fail('FUSE_MISSING', 'FUSE is not available in this kernel; load the module with "modprobe fuse"')
  throw fail('MOUNT_FAILED', `cannot mount on ${path}: ${errnoText(-result)}`)
}

/** Best done through sysfs: INIT can only lower what the kernel offers, 128 KiB. */
export async function raiseReadahead(device: string, kib: number): Promise<void> {
  await fs.writeFile(`/sys/class/bdi/${device}/read_ahead_kb`, String(kib)).catch(() => {}) // a luxury
}
