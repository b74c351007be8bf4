/**
 * What the daemon has mounted. Whether a mount is still where it was made the kernel's table says, which the mounter reads: anybody
 * may take a mount away, or mount something over it, without asking the daemon.
 *
 *   mounting  the mounter is at work
 *   mounted   it was mounted at `dir`, and is there as far as is known; another mount may hide it
 *   left      it was taken away while programs had files of it open: they go on, and `dir` is free
 *
 * Invariant: what changes a folder waits for what changes it already (#turns), so that two mounts of one folder are one.
 */
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { Warnings } from '../util/warnings.js'
import type { LeaveOptions, MountRequest, Hidden, MountAnswer, Copy } from '../client/mounting.js'
import { within } from '../util/wait.js'
import type { DaemonLog } from './log.js'

/** lib knows no FUSE: whoever starts the daemon hands it this. */
export interface Mounter {
  mount(request: MountRequest): Promise<Mounted>
  /** Who has files open or its working directory below `dir`; without a `pid`, what else keeps it in use. */
  holders(dir: string): Promise<{ pid?: number; command: string }[]>
  /** The options of `wanted` that a mount made by `had` does not have. `isReadOnly`: as it is now, if that is known. */
  lacking?(had: MountRequest, wanted: MountRequest, isReadOnly: boolean | undefined): string[]
}

/**
 * `here`: who opens the folder comes into the drive. `covered`: it is mounted there, below another mount. `gone`: it is not mounted
 * there, though programs may have files of it open.
 */
export type Place = { state: 'here'; isReadOnly?: boolean } | { state: 'covered'; by: string } | { state: 'gone' }

export interface Mounted {
  /**
   * Resolves when the session is over and flushed; with `wait` false, when the folder is free. EBUSY or MOUNTPOINT_BUSY if in use;
   * `lazy` frees it at once, and its users go on.
   */
  unmount(options?: { lazy?: boolean; wait?: boolean }): Promise<void>
  /** Resolves (or rejects) when the session is over, also if it was ended from outside. */
  closed: Promise<void>
  /** Whoever still has something open gets errors from now on: what is answered well before this can be flushed. */
  abandon(): void
  /** Ends the session at once: its users get errors, nothing is flushed. The place may be mounted on again when `closed` has settled. */
  abort(): void
  /** major:minor of its file system, where there is such a thing. */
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
  /** Resolves when its session has ended and it is forgotten. */
  readonly over: Promise<void>
  /** Whoever has ended it waits for that, and does what is to be done then. */
  isAwaited: boolean
}

export interface MountsOptions {
  mounter: Mounter
  log: DaemonLog
  /** Something was mounted, or a session has ended: `ended`. */
  onChange(ended?: Mount): void
}

/** Another mount of the same file system, as in a container, may hold a session for ever: so soon it is told who does. */
const HELD_MS = 1500
/** And so long it is waited for. */
const HELD_LIMIT_MS = 15_000
/** Whoever waits for a folder to be free looks into the kernel's table so often. */
const LOOK_MS = 1000

export class Mounts {
  mounter: Mounter
  /** What a person should know of them as long as it lasts. */
  readonly warnings = new Warnings()
  readonly #options: MountsOptions
  /** In the order in which they were made. */
  readonly #all = new Set<Mount>()
  /** Those that another mount hides, and which. */
  readonly #covered = new Map<Mount, string>()
  /** By folder: the last change of it that was begun. */
  readonly #turns = new Map<string, Promise<unknown>>()

  constructor(options: MountsOptions) {
    this.#options = options
    this.mounter = options.mounter
  }

  /** Sessions, also those that are at no place any more. */
  get size(): number {
    return this.#all.size
  }

  /** Whether something is about to be mounted. */
  get isBusy(): boolean {
    return this.#turns.size > 0
  }

  /** Where the drive is mounted, as far as was known at the last `look`. */
  get places(): { dir: string; driver: string }[] {
    return this.shown.map(({ request: { dir, driver } }) => ({ dir, driver }))
  }

  get shown(): Mount[] {
    return this.#mounted().filter((mount) => !this.#covered.has(mount))
  }

  /** Resolves when no folder is being changed, well or not. */
  async settled(): Promise<void> {
    while (this.#turns.size > 0) await Promise.allSettled(this.#turns.values())
  }

  /** MOUNTPOINT_BUSY if the drive is mounted there with other options; whatever the mounter throws. */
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

  async #mount(request: MountRequest): Promise<Mount> {
    const { dir, driver } = request
    const { log, onChange } = this.#options
    const mounted = await this.mounter.mount(request)
    const over = mounted.closed
      .catch((error: unknown) => log.fault(`the session of ${dir}`, error))
      .then(() => {
        this.#all.delete(mount)
        this.#covered.delete(mount)
        this.#warn(dir)
        log.line(`unmounted from ${dir}`)
        onChange(mount)
      })
    const mount: Mount = { state: 'mounted', request, mounted, over, isAwaited: false }
    this.#all.add(mount)
    const { count } = mounted.hidden ?? { count: 0 }
    log.line(
      `mounted at ${dir} (${driver})${count > 0 ? `, which hides ${count} ${count === 1 ? 'entry' : 'entries'} of the folder itself` : ''}`,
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
      `the drive is mounted on ${wanted.dir} already, and not with ${lacking.join(', ')}; unmount it first: dfs unmount ${wanted.dir}`,
    )
  }

  /**
   * Takes the drive away from `dir`, and gives the mount, whose session may last on (`over`). NOT_MOUNTED; MOUNTPOINT_BUSY, which
   * names who holds it.
   */
  unmount(dir: string, { lazy }: { lazy: boolean }): Promise<Mount> {
    return this.#turn(dir, async () => {
      const mount = (await this.#at(dir))?.mount ?? this.#mounted().findLast((m) => m.request.dir === dir)
      if (!mount) throw notMounted(dir)
      await this.end(mount, { lazy })
      return mount
    })
  }

  /** MOUNTPOINT_BUSY, naming who holds it. From then on the caller sees to what follows the end of the session (`isAwaited`). */
  async end(mount: Mount, { lazy }: { lazy: boolean }): Promise<void> {
    const { dir } = mount.request
    mount.isAwaited = true
    try {
      await mount.mounted.unmount({ lazy, wait: false })
    } catch (error) {
      mount.isAwaited = false
      const { code, message } = error as NodeJS.ErrnoException
      if (code !== 'EBUSY' && code !== 'MOUNTPOINT_BUSY') throw error
      // What uses the folder then uses that.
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
   * Until the session of a mount that was taken away is over and flushed, or it is pointless to wait: another mount of the same file
   * system may last for ever. Then gives those that can be seen.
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
    // Where there are none it may just be slow to end, on a busy machine.
    if (held.length > 0)
      onNotice?.(`${dir} is unmounted, but ${heldText(held)}; waiting for that to end, ctrl-C waits no longer`)
    return (await isOverWithin(over, limitMs, signal)) ? undefined : copies()
  }

  /** All sessions, the last one first: one may lie on another. */
  all(): Mount[] {
    return [...this.#all].reverse()
  }

  /** Resolves when the drive is not mounted on `dir` any more, by whatever cause. NOT_MOUNTED if it is not. */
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
  }

  /** The mount that who opens `dir` comes into. */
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
      by && `the drive on ${dir} is hidden by another mount (${by}): what is written there does not go to the drive`,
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

  /** After what was begun for `dir` before. */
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
  return fail('NOT_MOUNTED', `nothing of this drive is mounted at ${dir}`)
}

/** What is to be said of files that a mount hides. */
export function hidesText(dir: string, { names, count }: Hidden): string {
  const rest = count - names.length
  return `the folder ${dir} has files of its own, which its mount hides: ${names.join(', ')}${rest > 0 ? ` and ${rest} more` : ''}. They are not in the drive; unmount to get at them`
}

/** Who has the file system mounted still: a sentence without its beginning. */
export function heldText(copies: readonly Copy[]): string {
  if (copies.length === 0) return 'something still has files of it open'
  const named = copies
    .slice(0, 5)
    .map(
      ({ path, pid, command }) => `${path}${pid === undefined ? '' : ` in the mounts of ${command} (process ${pid})`}`,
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
