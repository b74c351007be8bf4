/**
 * The daemon's mounts. Anybody can unmount one, or mount something over it, without asking the daemon. So the mounter
 * reads the kernel's mount table to find out whether a mount is still in place.
 *
 *   mounting  the mounter is working on it
 *   mounted   it was mounted at `dir`, and is still there as far as is known; another mount may hide it
 *   left      it was detached while programs had files open: they keep working, and `dir` is free
 *
 * Invariant: operations on one folder run one after another (#turns), so two requests to mount it create one mount.
 */
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { Warnings } from '../util/warnings.js'
import type { LeaveOptions, MountRequest, Hidden, MountAnswer, Copy } from '../client/mounting.js'
import { within } from '../util/wait.js'
import type { DaemonLog } from './log.js'
import { readMountTable } from '../util/mount-table.js'

/** lib/ does not depend on FUSE: the code that starts the daemon provides this. */
export interface Mounter {
  mount(request: MountRequest): Promise<Mounted>
  /** Calls `serve` with the requests that continue the mounts which an earlier session has left, and ends the others. */
  inherit?(serve: (requests: MountRequest[]) => Promise<unknown>): Promise<void>
  /** The processes with open files or a working directory below `dir`. Other users of the mount have no `pid`. */
  holders(dir: string): Promise<{ pid?: number; command: string }[]>
  /**
   * The request that replaces the mount which `request` has made, with the options that the kernel has for it now.
   * Undefined if it has been unmounted.
   */
  renewed?(request: MountRequest): Promise<MountRequest | undefined>
  /** The options of `wanted` that a mount made with `had` lacks. `isReadOnly`: its current state, if known. */
  lacking?(had: MountRequest, wanted: MountRequest, isReadOnly: boolean | undefined): string[]
}

/**
 * - `here`: opening the folder leads into the drive.
 * - `covered`: the drive is mounted there, but another mount hides it.
 * - `gone`: the drive is not mounted there, though programs may still have its files open.
 */
export type Place = { state: 'here'; isReadOnly?: boolean } | { state: 'covered'; by: string } | { state: 'gone' }

export interface Mounted {
  /**
   * Resolves when the session has ended and is flushed, or with `wait` false, when the folder is free. Rejects with
   * EBUSY or MOUNTPOINT_BUSY if the mount is in use. `lazy` frees the folder at once, and lets its users continue.
   */
  unmount(options?: { lazy?: boolean; wait?: boolean }): Promise<void>
  /** Resolves (or rejects) when the session is over, also if it was ended from outside. */
  closed: Promise<void>
  /** Programs that still have files open get errors from now on, so every write accepted earlier can be flushed. */
  abandon(): void
  /**
   * Ends the session at once: its users get errors, and nothing is flushed. The folder can be mounted again once
   * `closed` has settled.
   */
  abort(): void
  /** Present if the mount can outlive this daemon. */
  kept?: {
    /** The open files on which programs would get errors afterwards, with the processes that have locked them. */
    atRisk(): { name: string; pids: number[] }[]
    /** Lets new requests wait. Resolves with true when the others have been answered, or with false after a few seconds. */
    pause(): Promise<boolean>
    resume(): void
    /** Ends the session. Programs wait for the next one, except those whose requests were in progress. */
    leave(): void
  }
  /** Leaves the folder write-protected when this mount ends, because the drive is expected back. */
  keepProtected?(isKept?: boolean): void
  /** major:minor of the mounted file system, if it has a device number. */
  device?: string
  hidden?: Hidden
  /** Absent where the system cannot tell. */
  place?(): Promise<Place>
  copies?(): Promise<Copy[]>
}

export interface Mount {
  state: 'mounted' | 'left'
  readonly request: MountRequest
  readonly mounted: Mounted
  /** Resolves when the session has ended and the mount has been removed from the list. */
  readonly over: Promise<void>
  /** The caller that unmounted it awaits `over`, and handles what follows. */
  isAwaited: boolean
  /** A later session is to continue it. */
  isHandedOver?: boolean
}

export interface MountsOptions {
  mounter: Mounter
  log: DaemonLog
  /** Called after a mount, or when the session of the mount `ended` is over. */
  onChange(ended?: Mount): void
}

/**
 * Another mount of the same file system, for example in a container, can keep a session alive forever. The user is told
 * about it after this delay.
 */
const HELD_MS = 1500
/** Longest wait for such a session to end. */
const HELD_LIMIT_MS = 15_000
/** Interval between checks of the kernel's mount table while waiting for a folder to be free. */
const LOOK_MS = 1000

export class Mounts {
  mounter: Mounter
  /** Current warnings about the mounts. */
  readonly warnings = new Warnings()
  readonly #options: MountsOptions
  /** In the order in which they were made. */
  readonly #all = new Set<Mount>()
  /** The mounts that are hidden, each with the mount that hides it. */
  readonly #covered = new Map<Mount, string>()
  /** Where other file systems were mounted inside a mount that had to be replaced. */
  readonly #lostMounts = new Set<string>()
  /** The most recently queued operation of each folder. */
  readonly #turns = new Map<string, Promise<unknown>>()

  constructor(options: MountsOptions) {
    this.#options = options
    this.mounter = options.mounter
  }

  /** The number of sessions, including those that are detached. */
  get size(): number {
    return this.#all.size
  }

  /** Whether something is about to be mounted. */
  get isBusy(): boolean {
    return this.#turns.size > 0
  }

  /** Where the drive is mounted, as of the last `look`. */
  get places(): { dir: string; driver: string }[] {
    return this.shown.map(({ request: { dir, driver } }) => ({ dir, driver }))
  }

  /** The requests that would make these mounts again. */
  get requests(): MountRequest[] {
    return this.shown.map(({ request: { dir, driver, options }, mounted: { hidden } }) => ({
      dir,
      driver,
      options,
      hidden,
    }))
  }

  get shown(): Mount[] {
    return this.#mounted().filter((mount) => !this.#covered.has(mount))
  }

  /** Resolves when all operations on folders have succeeded or failed. */
  async settled(): Promise<void> {
    while (this.#turns.size > 0) await Promise.allSettled(this.#turns.values())
  }

  /** Throws MOUNTPOINT_BUSY if the drive is mounted there with other options, and passes on the mounter's errors. */
  mount(request: MountRequest): Promise<MountAnswer> {
    return this.#turn(request.dir, async () => {
      const known = await this.#at(request.dir)
      if (known) {
        this.#refuseOthers(known.mount.request, request, known.isReadOnly)
        return answerOf(known.mount, true)
      }
      return answerOf(await this.#mount(request), false)
    })
  }

  /**
   * Replaces mounts whose sessions have ended. One that fails becomes a warning. Returns the first error. With
   * `keepsNested`, a mount with others inside stays dead, so that the files meant for those do not end up in the drive.
   */
  async remount(requests: readonly MountRequest[], { keepsNested }: { keepsNested: boolean }): Promise<unknown> {
    let failure: unknown
    for (const request of requests) {
      const { dir } = request
      const mounting =
        keepsNested && request.nested?.length
          ? Promise.reject(
              fail(
                'MOUNTPOINT_BUSY',
                'other file systems are mounted inside it; run dfs mount, then mount those again',
              ),
            )
          : this.mount(request)
      await mounting.catch((error: Error) => {
        this.#options.log.fault(`remounting ${dir}`, error)
        this.warnings.set(`remount ${dir}`, `the drive could not be mounted on ${dir} again: ${error.message}`)
        failure ??= error
      })
    }
    return failure
  }

  /** Continues the mounts that an earlier session has left. One that fails stays dead, for `remount`. */
  async inherit(): Promise<void> {
    const { log } = this.#options
    await this.mounter.inherit?.(async (requests) => {
      for (const request of requests)
        await this.#turn(request.dir, () => this.#mount(request, 'kept the mount')).catch((error: unknown) =>
          log.fault(`keeping the mount at ${request.dir}`, error),
        )
    })
    await this.look()
  }

  /** Applies Mounter.renewed to each request, and leaves out those that have been unmounted. */
  async renewed(requests: readonly MountRequest[]): Promise<MountRequest[]> {
    const all = await Promise.all(requests.map(async (request) => this.mounter.renewed?.(request) ?? request))
    return all.filter((request) => request !== undefined)
  }

  async #mount(request: MountRequest, verb = 'mounted'): Promise<Mount> {
    const { dir, driver } = request
    const { log, onChange } = this.#options
    const mounted = await this.mounter.mount(request)
    const over = mounted.closed
      .catch((error: unknown) => log.fault(`serving the mount at ${dir}`, error))
      .then(() => {
        this.#all.delete(mount)
        this.#covered.delete(mount)
        this.#warn(dir)
        log.line(mount.isHandedOver ? `left the mount at ${dir} in place` : `unmounted from ${dir}`)
        onChange(mount)
      })
    const mount: Mount = { state: 'mounted', request, mounted, over, isAwaited: false }
    this.#all.add(mount)
    this.warnings.clear(`remount ${dir}`)
    for (const path of request.nested ?? []) this.#lostMounts.add(path)
    const { count } = mounted.hidden ?? { count: 0 }
    log.line(
      `${verb} at ${dir} (${driver})${count > 0 ? `, which hides ${count} ${count === 1 ? 'entry' : 'entries'} in the underlying folder` : ''}`,
    )
    this.#warn(dir)
    onChange()
    return mount
  }

  #refuseOthers(had: MountRequest, wanted: MountRequest, isReadOnly: boolean | undefined): void {
    const lacking = this.mounter.lacking?.(had, wanted, isReadOnly) ?? []
    if (wanted.isDriverMeant && wanted.driver !== had.driver) lacking.push(`the driver ${wanted.driver}`)
    if (lacking.length === 0) return
    throw fail(
      'MOUNTPOINT_BUSY',
      `the drive is already mounted on ${wanted.dir}, but without ${lacking.join(', ')}; unmount it first: dfs unmount ${wanted.dir}`,
    )
  }

  /**
   * Unmounts the drive from `dir` and returns the mount, whose session may continue until `over`. Throws NOT_MOUNTED,
   * or MOUNTPOINT_BUSY with the names of the processes that use it.
   */
  unmount(dir: string, { lazy }: { lazy: boolean }): Promise<Mount> {
    return this.#turn(dir, async () => {
      const mount = (await this.#at(dir))?.mount ?? this.#mounted().findLast((m) => m.request.dir === dir)
      if (!mount) throw notMounted(dir)
      await this.end(mount, { lazy })
      return mount
    })
  }

  /**
   * Unmounts. The caller then handles the end of the session (`isAwaited`). Throws MOUNTPOINT_BUSY with the names of
   * the processes that use the mount.
   */
  async end(mount: Mount, { lazy }: { lazy: boolean }): Promise<void> {
    const { dir } = mount.request
    mount.isAwaited = true
    try {
      await mount.mounted.unmount({ lazy, wait: false })
    } catch (error) {
      mount.isAwaited = false
      const { code, message } = error as NodeJS.ErrnoException
      if (code !== 'EBUSY' && code !== 'MOUNTPOINT_BUSY') throw error
      // Processes in the folder would be users of the mount on top, so do not list them.
      const above = this.#covered.get(mount)
      if (above !== undefined)
        throw fail(
          'MOUNTPOINT_BUSY',
          `the drive on ${dir} is hidden by another mount (${above}); unmount that first`,
          error,
        )
      const by = await this.#heldBy(dir)
      throw fail('MOUNTPOINT_BUSY', by === '' && code === 'MOUNTPOINT_BUSY' ? message : `${dir} is in use${by}`, error)
    }
    this.#leave(mount)
  }

  /**
   * Waits until the session of a detached mount has ended and is flushed. The wait is limited, because another mount of
   * the same file system may last forever. On a timeout, returns the other mounts that are visible.
   */
  async ended(
    { request: { dir }, mounted, over }: Mount,
    drive: DriveApi,
    { waitMs = HELD_LIMIT_MS, signal, onNotice }: LeaveOptions,
  ): Promise<Copy[] | undefined> {
    if (await isOverWithin(over, HELD_MS)) return undefined
    // A flush may take as long as it needs.
    await drive.sync()
    if (await isOverWithin(over, HELD_MS, signal)) return undefined
    const copies = async () => (await mounted.copies?.()) ?? []
    const limitMs = Math.min(waitMs, HELD_LIMIT_MS)
    const held = await copies()
    // Without other mounts, the session may just be slow to end on a busy machine.
    if (held.length > 0)
      onNotice?.(
        `${dir} is unmounted, but ${heldText(held)}; waiting until the drive is released (press Ctrl-C to stop waiting)`,
      )
    return (await isOverWithin(over, limitMs, signal)) ? undefined : copies()
  }

  /** All sessions, newest first, because one may be mounted over another. */
  all(): Mount[] {
    return [...this.#all].reverse()
  }

  /** Resolves when the drive is no longer mounted on `dir`, for any reason. NOT_MOUNTED if it is not mounted now. */
  async unmounted(dir: string): Promise<void> {
    const isThere = async () => (await this.#turns.get(dir)?.catch(() => {}), (await this.#at(dir)) !== undefined)
    if (!(await isThere())) throw notMounted(dir)
    while (await isThere()) {
      const mounts = this.#mounted().filter((mount) => mount.request.dir === dir)
      await within(LOOK_MS, Promise.race(mounts.map((mount) => mount.over)))
    }
  }

  /** Brings `places` and `warnings` up to date with the kernel's table. */
  async look(): Promise<void> {
    for (const mount of this.#mounted()) await this.#look(mount)
    if (this.#lostMounts.size === 0) return
    for (const { path } of (await readMountTable()) ?? [])
      this.#lostMounts.delete(Buffer.from(path, 'latin1').toString())
    if (this.#lostMounts.size === 0) return this.warnings.clear('nested')
    this.warnings.set(
      'nested',
      `a resync has unmounted the file systems on ${[...this.#lostMounts].join(', ')}; mount them again, because files saved there now go into the drive`,
    )
  }

  /** The mount that is visible at `dir`. */
  async #at(dir: string): Promise<{ mount: Mount; isReadOnly: boolean | undefined } | undefined> {
    for (const mount of this.#mounted().reverse()) {
      if (mount.request.dir !== dir) continue
      const place = await this.#look(mount)
      if (place.state === 'here') return { mount, isReadOnly: place.isReadOnly }
    }
    return undefined
  }

  async #look(mount: Mount): Promise<Place> {
    const {
      request: { dir },
      mounted,
    } = mount
    const place = (await mounted.place?.()) ?? { state: 'here' }
    // It may have ended meanwhile.
    if (!this.#all.has(mount)) return { state: 'gone' }
    if (place.state === 'gone') this.#leave(mount)
    if (place.state === 'covered') this.#covered.set(mount, place.by)
    else this.#covered.delete(mount)
    this.#warn(dir)
    return place
  }

  #leave(mount: Mount): void {
    mount.state = 'left'
    this.#covered.delete(mount)
    this.#warn(mount.request.dir)
  }

  #mounted(): Mount[] {
    return [...this.#all].filter((mount) => mount.state === 'mounted')
  }

  #warn(dir: string): void {
    const say = (key: string, text: string | undefined) =>
      text ? this.warnings.set(`${key} ${dir}`, text) : this.warnings.clear(`${key} ${dir}`)
    const mounted = this.#mounted().filter((mount) => mount.request.dir === dir)
    const hidden = mounted.findLast((mount) => (mount.mounted.hidden?.count ?? 0) > 0)?.mounted.hidden
    say('hides', hidden && hidesText(dir, hidden))
    const by = mounted.every((mount) => this.#covered.has(mount)) ? this.#covered.get(mounted.at(-1)!) : undefined
    say(
      'covered',
      by && `the drive on ${dir} is hidden by another mount (${by}), so files written there are not saved in the drive`,
    )
  }

  async #heldBy(dir: string): Promise<string> {
    const holders = await this.mounter.holders(dir)
    const named = holders
      .slice(0, 5)
      .map(({ pid, command }) => (pid === undefined ? command : `${command} (process ${pid})`))
      .join(', ')
    return holders.length === 0 ? '' : ` by ${named}${holders.length > 5 ? ` and ${holders.length - 5} more` : ''}`
  }

  /** Runs `action` after the operations that are already queued for `dir`. */
  async #turn<T>(dir: string, action: () => Promise<T>): Promise<T> {
    const before = this.#turns.get(dir)
    const turn = (async () => {
      await before?.catch(() => {})
      return action()
    })()
    this.#turns.set(dir, turn)
    try {
      return await turn
    } finally {
      if (this.#turns.get(dir) === turn) this.#turns.delete(dir)
    }
  }
}

function answerOf({ request: { dir, driver }, mounted: { device, hidden } }: Mount, already: boolean): MountAnswer {
  return {
    dir,
    already,
    ...(device !== undefined && { driver, device }),
    ...(hidden && hidden.count > 0 && { hidden }),
  }
}

function notMounted(dir: string): Error {
  return fail('NOT_MOUNTED', `this drive is not mounted at ${dir}`)
}

/** The warning about files that a mount hides. */
export function hidesText(dir: string, { names, count }: Hidden): string {
  const rest = count - names.length
  return `the mount hides files that were already in ${dir}: ${names.join(', ')}${rest > 0 ? ` and ${rest} more` : ''}. These files are not in the drive; unmount it to access them`
}

/** Says where the file system is still mounted, as the second half of a sentence. */
export function heldText(copies: readonly Copy[]): string {
  if (copies.length === 0) return 'a program still has files open in it'
  const named = copies
    .slice(0, 5)
    .map(
      ({ path, pid, command }) =>
        `${path}${pid === undefined ? '' : ` in the mount namespace of ${command} (process ${pid})`}`,
    )
  return `the same drive is still mounted on ${named.join(', on ')}${copies.length > 5 ? ` and ${copies.length - 5} more` : ''}`
}

/** Whether `over` resolves within `ms`, and before `signal` is aborted. */
async function isOverWithin(over: Promise<void>, ms: number, signal?: AbortSignal): Promise<boolean> {
  let stop = () => {}
  const late = new Promise<false>((resolve) => {
    const timer = setTimeout(resolve, ms, false)
    const abort = () => resolve(false)
    signal?.addEventListener('abort', abort)
    if (signal?.aborted) abort()
    stop = () => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', abort)
    }
  })
  return Promise.race([over.then(() => true), late]).finally(stop)
}
