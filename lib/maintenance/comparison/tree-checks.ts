/** This device's side of comparing trees: it makes digests in a thread, and remembers the results. */
import { isDeepStrictEqual } from 'node:util'
import type { Worker } from 'node:worker_threads'
import type { TreeDifference } from '../../api.js'
import type { Clock, Timers } from '../../clock.js'
import { fail } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import type { Replica } from '../../replica/replica.js'
import { ValueSealer } from '../../seal/value.js'
import type { Database } from '../../store/index/database.js'
import { ROOT_INO } from '../../tree/inode.js'
import { Alarm } from '../../util/alarm.js'
import { startThread } from '../../util/threads.js'
import type { DigestSetup } from './digest-worker.js'
import { parentOf, stateOf, type TreeDigest } from './tree-digest.js'

const SCRIPT = new URL('./digest-worker.js', import.meta.url)
/** A digest stays in memory for this long, for further questions and other devices. */
const KEEP_MS = 120_000
const MAX_PATH_CHARS = 1000
const MIN_ID_CHARS = 6
const SEAL_CONTEXT = Buffer.from('comparisons')

export interface TreeChecksHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
  readonly replica: Replica
}

export type Differing = Pick<TreeDifference, 'paths' | 'hasMore'>

/** The last comparison with a device. */
interface Result {
  atMs: number
  differing?: Differing | undefined
  /** The device has asked to replace this one's tree. */
  isRepairOffered?: true | undefined
}

/** Whether the tree of this device is meant to be that of any other device with the same entries. */
export function isComparable(replica: Replica): boolean {
  const { db, journal, localLog, removedLogs } = replica
  const isResyncing = replica.isGivenUp || replica.mustBeginAnew !== undefined || db.getMeta('anew') === 1
  if (replica.engine.awaitsReordering) return false
  return replica.isShared && !isResyncing && !journal.stopped && !localLog.isHeld && !removedLogs.hasRejected
}

export class TreeChecks {
  /** When devices compare by themselves: how long after connecting, how often, and how soon again after a failure. */
  schedule = { afterLinkMs: 600_000, everyMs: 86_400_000, retryMs: 600_000 }
  readonly #host: TreeChecksHost
  readonly #sealer: ValueSealer
  /** By the device's key in hex. */
  readonly #results: Map<string, Result>
  readonly #forgetting: Alarm
  #latest: { state: string; digest: Promise<TreeDigest | undefined> } | undefined
  #worker: Worker | undefined
  #isClosed = false

  constructor(host: TreeChecksHost) {
    this.#host = host
    this.#sealer = new ValueSealer(host.keys)
    this.#forgetting = new Alarm(host.timers)
    this.#results = new Map(this.#load())
  }

  /** As `stateOf`. Undefined while the tree cannot be compared. */
  get state(): string | undefined {
    const { db, replica } = this.#host
    return this.#isClosed || !isComparable(replica) ? undefined : stateOf(db.sql)
  }

  /** Resolves to undefined if the tree is not in this state, or the thread is busy with another. Throws EIO. */
  async digest(state: string): Promise<TreeDigest | undefined> {
    if (this.#latest?.state !== state) {
      if (this.#worker || this.state !== state) return undefined
      this.#latest = { state, digest: this.#inThread(state) }
    }
    const latest = this.#latest
    let digest: TreeDigest | undefined
    try {
      return (digest = await latest.digest)
    } finally {
      if (digest) this.#forgetting.after(KEEP_MS, () => this.forgetDigest())
      else if (this.#latest === latest) this.forgetDigest()
    }
  }

  forgetDigest(): void {
    this.#latest = undefined
  }

  /** The paths of those of these names that this device has. */
  pathsOf(digest: TreeDigest, keys: readonly Buffer[]): string[] {
    const { tree } = this.#host.replica
    return keys.flatMap((key) => {
      const parent = parentOf(digest, key)
      if (parent === 0) return ['/']
      const dir = parent === undefined ? undefined : tree.get(parent)
      const entry = dir && tree.rows.named(dir.ino, key)
      if (!entry) return []
      const folder = dir.ino === ROOT_INO ? '' : tree.dirPath(dir)
      return [`${folder}/${tree.openName(key, entry.name).toString()}`.slice(0, MAX_PATH_CHARS)]
    })
  }

  resultOf(device: string): Readonly<Result> | undefined {
    return this.#results.get(device)
  }

  note(device: string, differing: Differing | undefined): void {
    const before = this.#results.get(device)
    // An offer holds only for the differences that the user may have looked at.
    const isSame = differing !== undefined && isDeepStrictEqual(differing, before?.differing)
    const isRepairOffered = isSame ? before?.isRepairOffered : undefined
    this.#store(device, { atMs: Math.floor(this.#host.clock.nowMs()), differing, isRepairOffered })
  }

  /** Another device may have edited its index, so its offer changes nothing until this device's user accepts it. */
  noteOffer(device: string): void {
    this.#store(device, { ...this.#results.get(device)!, isRepairOffered: true })
  }

  #store(device: string, result: Result): void {
    const { db, replica } = this.#host
    if (this.#isClosed || replica.journal.stopped) return
    this.#results.set(device, result)
    const text = Buffer.from(JSON.stringify([...this.#results]))
    db.setMeta('comparisons', this.#sealer.sealValue('meta', SEAL_CONTEXT, text))
    replica.journal.touched('derived')
  }

  /** For the status. A device that has been removed or set aside does not count any more. */
  differences(): TreeDifference[] {
    const { members, fencing } = this.#host.replica
    return members.all().flatMap(({ device, name }) => {
      const { differing, isRepairOffered } = this.#results.get(device.toString('hex')) ?? {}
      if (!differing || fencing.isAway(device)) return []
      return [{ device: encodeZ32(device), name, ...differing, ...(isRepairOffered && { isRepairOffered }) }]
    })
  }

  /** The device whose tree the user has told this one to take. */
  get repairSource(): string | undefined {
    return this.#host.db.getMeta('repair_from')
  }

  /**
   * See DriveApi.acceptRepair. This is the only way to begin a repair. It resolves when any resync from now on will keep
   * the files that differ (lib/join/differing-files.ts).
   */
  async acceptRepair(wanted: string): Promise<TreeDifference> {
    const { db, replica } = this.#host
    // A device chooses its own name, so an ID counts first, and a name only if no other member has it.
    const members = replica.members.all()
    const byId = members.filter(({ device }) => wanted.length >= MIN_ID_CHARS && encodeZ32(device).startsWith(wanted))
    const named = byId.length > 0 ? byId : members.filter(({ name }) => name === wanted)
    if (named.length > 1) throw fail('USAGE', `'${wanted}' matches several devices; use the ID that dfs status shows`)
    const source = named.at(0)?.device
    const offer = source && this.differences().find(({ device }) => device === encodeZ32(source))
    if (!offer?.isRepairOffered)
      throw fail(
        'ENOENT',
        `no device '${wanted}' has offered a repair; first run dfs fsck --compare --repair on the device whose files are right`,
      )
    if (!replica.mayGiveWay) throw fail('EBUSY', 'this device has resynced too often; try again in ten minutes')
    db.setMeta('repair_from', source!.toString('hex'))
    replica.journal.touched()
    await replica.journal.durable()
    return offer
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#forgetting.close()
    await this.#worker?.terminate()
  }

  async #inThread(state: string): Promise<TreeDigest | undefined> {
    const { db, keys } = this.#host
    const readSecrets = [keys.epochs.first, ...keys.epochs.later].flatMap(({ readSecret }) => readSecret ?? [])
    const setup: DigestSetup = {
      path: db.path,
      state,
      driveId: keys.driveId,
      valueHashKey: keys.valueHashKey!,
      readSecrets,
    }
    const worker = (this.#worker = startThread(SCRIPT, 'dfs-compare', setup))
    try {
      return await new Promise((resolve, reject) => {
        worker.on('message', (digest: TreeDigest | null) => resolve(digest ?? undefined))
        worker.on('error', (error: Error) => reject(fail('EIO', `cannot read the tree: ${error.message}`, error)))
        worker.on('exit', () => resolve(undefined))
      })
    } finally {
      await worker.terminate()
      this.#worker = undefined
    }
  }

  /** Damaged results only make the devices compare again. */
  #load(): [string, Result][] {
    const sealed = this.#host.db.getMeta('comparisons')
    try {
      return sealed
        ? (JSON.parse(this.#sealer.openValue('meta', SEAL_CONTEXT, sealed).toString()) as [string, Result][])
        : []
    } catch {
      return []
    }
  }
}
