/** Notices when another device deletes or overwrites many existing files. It only informs: holding entries back would stall finality. */
import { toMs, type Timers } from '../clock.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { isConflictName } from '../tree/conflict-name.js'
import { ROOT_INO, S_IFMT, S_IFREG } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { Alarm } from '../util/alarm.js'

const MANY_FILES = 1000
const WITHIN_MS = 600_000
/** The report waits for a short lull, so that its folder covers all of the damage. */
const LULL_MS = 3000
const MAX_WAIT_MS = 30_000
const MAX_DEPTH = 4096
/** git and dfs remove many of their own files as a matter of course. */
const HOUSEKEEPING = /\.git$|^\.dfs($|-)/

export interface Hit {
  op: number
  ino: number
  dir: number
  /** By the clock of its device. */
  atMs: number
  /** The names of the folders above the file, in Latin-1. */
  folder: string[]
}

export interface MassChange {
  device: Buffer
  files: number
  first: Hit
  /** The deepest folder that contains all the files. */
  folder: string[]
}

interface Burst extends MassChange {
  lastMs: number
  isReported: boolean
}

export class MassChanges {
  readonly #host: { replica: Replica; device: { publicKey: Buffer }; timers: Timers }
  readonly #report: (change: MassChange) => void
  readonly #lull: Alarm
  readonly #deadline: Alarm
  /** These two are by device. Its hits become a burst once there are enough. */
  readonly #hits = new Map<string, Hit[]>()
  readonly #bursts = new Map<string, Burst>()

  constructor(
    host: { replica: Replica; device: { publicKey: Buffer }; timers: Timers },
    report: (change: MassChange) => void,
  ) {
    this.#host = host
    this.#report = report
    this.#lull = new Alarm(host.timers)
    this.#deadline = new Alarm(host.timers)
  }

  received(arrived: readonly Arrived[], changes: ChangeSet): void {
    const { log, tree } = this.#host.replica
    const folders = new Map<number, string[]>()
    const counted = new Set<number>()
    for (const { inc, first, ops } of arrived) {
      const device = ops[0]?.type === 'call' ? ops[0].device : log.deviceOf(inc)
      for (const [i, op] of device.equals(this.#host.device.publicKey) ? [] : ops.entries()) {
        const { ino, atMs } = victimOf(op) ?? { ino: 0, atMs: 0 }
        const before = changes.inodes.get(ino)
        if (!before?.nlink || (before.mode & S_IFMT) !== S_IFREG || counted.has(ino)) continue
        counted.add(ino)
        // A build replaces the files that it has just written.
        const isOwn = Math.floor((before.version || ino) / INO_HIGH) === inc
        if (isOwn && atMs - toMs(before.ctime, before.ctimeNs) < WITHIN_MS) continue
        const dir = op.type === 'unlink' ? op.parent : (tree.get(ino)?.parent ?? ROOT_INO)
        if (!folders.has(dir)) folders.set(dir, namesTo(tree, dir))
        const folder = folders.get(dir)!
        if (!folder.some((name) => HOUSEKEEPING.test(name)))
          this.#add(device, { op: inc * INO_HIGH + first + i, ino, dir, atMs, folder })
      }
    }
    if (counted.size === 0 || this.#unreported.length === 0) return
    this.#lull.after(LULL_MS, () => this.flush())
    if (!this.#deadline.isSet) this.#deadline.after(MAX_WAIT_MS, () => this.flush())
  }

  #add(device: Buffer, hit: Hit): void {
    const key = device.toString('hex')
    const burst = this.#bursts.get(key)
    // After a report, the device's ordinary work must not widen the folder.
    if (
      burst &&
      hit.atMs - burst.lastMs < WITHIN_MS &&
      (!burst.isReported || sharedNames(burst.folder, hit.folder).length === burst.folder.length)
    ) {
      Object.assign(burst, { files: burst.files + 1, lastMs: hit.atMs, folder: sharedNames(burst.folder, hit.folder) })
      return
    }
    const hits = this.#hits.get(key) ?? []
    this.#hits.set(key, hits)
    while (hits.length > 0 && Math.abs(hit.atMs - hits[0].atMs) > WITHIN_MS) hits.shift()
    if (hits.push(hit) < MANY_FILES) return
    this.flush()
    const earlier =
      burst && hit.atMs - burst.lastMs < WITHIN_MS ? burst : { files: 0, first: hits[0], folder: hit.folder }
    const folder = hits.reduce((names, one) => sharedNames(names, one.folder), earlier.folder)
    this.#bursts.set(key, {
      device,
      files: earlier.files + hits.length,
      first: earlier.first,
      folder,
      lastMs: hit.atMs,
      isReported: false,
    })
    this.#hits.delete(key)
  }

  get #unreported(): Burst[] {
    return [...this.#bursts.values()].filter(({ isReported }) => !isReported)
  }

  /** Reports without waiting for a lull. */
  flush(): void {
    this.#lull.cancel()
    this.#deadline.cancel()
    for (const burst of this.#unreported) {
      burst.isReported = true
      this.#report(burst)
    }
  }
}

/** The file whose content an op takes away. */
function victimOf(op: Op): { ino: number; atMs: number } | undefined {
  if (op.type === 'content') return op.appends ? undefined : { ino: op.ino, atMs: toMs(op.ctime.sec, op.ctime.nsec) }
  if (op.type !== 'unlink' && op.type !== 'rename') return undefined
  // dfs removes superseded conflict copies by itself, as resolutions that keep nothing.
  if (op.type === 'unlink' && op.basis?.keeps?.length === 0 && isConflictName(op.name)) return undefined
  return { ino: op.type === 'unlink' ? op.ino : op.over, atMs: toMs(op.time.sec, op.time.nsec) }
}

/** The path of a folder, which may just have been removed. The root stands in for an unknown path. */
function namesTo(tree: Tree, ino: number): string[] {
  const names: string[] = []
  for (let at = tree.get(ino); at?.ino !== ROOT_INO;) {
    const place = at && (at.nlink > 0 ? tree.rows.findName(at.parent, at.ino) : tree.rows.orphan(at.ino))
    if (!place?.name.length || names.length > MAX_DEPTH) return []
    names.unshift(tree.openName(place.key, place.name).toString('latin1'))
    at = tree.get(place.parent)
  }
  return names
}

function sharedNames(a: string[], b: string[]): string[] {
  const end = a.findIndex((name, i) => name !== b[i])
  return end < 0 ? a : a.slice(0, end)
}
