/** Decides whose logs count: welcomes devices, sets aside those that are away, and ends logs (docs/internals/membership.md). */
import type { Clock } from '../../clock.js'
import { fail } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Device } from '../../keys/device.js'
import { type Fencing, MAX_TOLD_ENDED, type DeviceView } from './fencing.js'
import { headerIn } from '../../log/entry.js'
import { type Journal } from '../../log/journal.js'
import { type Log } from '../../log/log.js'
import { type Members } from './members.js'
import type { Membership } from '../../membership/membership.js'
import { type Admission } from './admission.js'
import { type Liveness } from './liveness.js'
import type { Vector } from '../../log/version-vector.js'
import { ASIDE_AFTER_MS, ASIDE_LONGEST_MS, ASIDE_UP_MS } from '../../limits.js'
import type { Database } from '../../store/index/database.js'
import type { DriveEngine } from '../../order/engine.js'
import { QUORUM_LOG } from '../../order/quorum/identity.js'

/**
 * If the original of a copied store stays silent for this long, the copy is assumed to be a restored backup that
 * replaces it, and the original is set aside.
 */
const COPIED_SILENT_MS = 86_400_000

/** A device that was heard from within this time is present: connected devices are heard from every few seconds. */
const PRESENT_MS = 5000

export interface RosterParts {
  db: Database
  keys: DriveKeys
  device: Pick<Device, 'publicKey'>
  clock: Clock
  log: Log
  journal: Journal
  engine: DriveEngine
  members: Members
  membership: Membership
  fencing: Fencing
  liveness: Liveness
  admission: Admission
  localLog: { readonly isHeld: boolean; readonly lineage: readonly number[] }
  /** When a silent device is set aside. The defaults are ASIDE_AFTER_MS, ASIDE_UP_MS and ASIDE_LONGEST_MS. */
  aside?: { afterMs: number; upMs: number; longestMs?: number }
  /** Whether a silent device is awaited beyond `afterMs`, because that costs little so far. */
  mayWaitLonger(): boolean
}

export class Roster {
  readonly #p: RosterParts

  constructor(parts: RosterParts) {
    this.#p = parts
  }

  /** Whether other devices have ended this device's log. */
  get isEnded(): boolean {
    return this.#p.localLog.lineage.some((inc) => this.#p.fencing.isEnded(inc))
  }

  /** Ends the logs that no device should wait for any longer. Call it regularly while this device may write. */
  review(): void {
    this.#endRemoved()
    this.#setAside()
    this.#countAgain()
    this.#endRefused()
    this.#endCopied()
  }

  /** The view of the membership that devices exchange in the handshake. */
  get view(): DeviceView | undefined {
    const writers = this.#p.members
      .writers()
      .map((c) => c.device)
      .sort(Buffer.compare)
    const awaited = writers.filter((device) => !this.#p.fencing.isAway(device))
    // Newest first: those are the logs that a device may still be writing.
    const ended = [...this.#p.fencing.ended()].sort((a, b) => b - a).map((inc) => this.#p.log.incarnationId(inc))
    return awaited[0] && { writers: awaited.length, first: awaited[0], ended }
  }

  /** Whether any member is set aside. */
  get hasSetAside(): boolean {
    return this.#p.members.writers().some(({ device }) => this.#p.fencing.isAway(device))
  }

  /** Whether a device is set aside, or all its known logs have ended: it was welcomed and has not resynced yet. */
  hasEnded(device: Buffer): boolean {
    const incs = this.#incarnationsOf(device)
    return this.#p.fencing.isAway(device) || (incs.length > 0 && incs.every((inc) => this.#p.fencing.isEnded(inc)))
  }

  /**
   * Whether the drive has split into two sides: the other side has ended a log that continues here, and continues a log
   * that was ended here. Entries that are still in transit can give the same result.
   */
  isApartFrom({ ended }: DeviceView): boolean {
    // The list may be truncated.
    if (ended.length >= MAX_TOLD_ENDED) return false
    const there = new Set(ended.map((id) => this.#p.log.find(id)))
    const isTheirs = [...there].some(
      (inc) => inc >= 0 && !this.#p.fencing.isEnded(inc) && this.#p.log.head(inc).seq > 0,
    )
    return isTheirs && [...this.#p.fencing.ended()].some((inc) => !there.has(inc))
  }

  #incarnationsOf(device: Buffer): number[] {
    return this.#p.log.incarnations.flatMap((_, i) => (this.#p.log.deviceOf(i).equals(device) ? [i] : []))
  }

  /** The devices that finality waits for, those that may write and are not away, as lists of their incarnations. */
  awaited(): number[][] {
    const { fencing, members } = this.#p
    const devices = [...members.writers(), ...members.removedWriters()]
      .filter((c) => !fencing.isGone(c.device))
      .map((c) => c.device)
    // Welcomed devices whose certificate has not arrived yet.
    for (const device of fencing.welcomed()) if (!members.author(device)) devices.push(device)
    const logs = devices.map((device) => this.#incarnationsOf(device).filter((inc) => !fencing.isEnded(inc)))
    // Another device may have more of an ended log, and those entries have not seen what its successor acknowledges.
    return [...logs, ...fencing.undecided().map((inc) => [inc])]
  }

  /**
   * A removal record limits the log of a device at once. It is waited for until it is set aside like any other: by then
   * all members have stated what they have of it, and any concurrent removal is known.
   */
  #endRemoved(): void {
    const { members, membership, fencing, journal } = this.#p
    const devices = [...members.removedWriters().map((c) => c.device), ...fencing.welcomed()]
    for (const device of devices) {
      if (membership.standing.includes(device) || fencing.isAway(device)) continue
      this.#end(device, false, [device])
      journal.commit()
    }
  }

  /**
   * Sets aside the devices that have been silent for `afterMs`, if entries have waited as long to become final. While
   * waiting costs little, `longestMs` takes its place.
   */
  #setAside(): void {
    const { afterMs = ASIDE_AFTER_MS, upMs = ASIDE_UP_MS, longestMs = ASIDE_LONGEST_MS } = this.#p.aside ?? {}
    const { fencing, liveness } = this.#p
    const others = this.#p.members
      .writers()
      .filter((c) => !c.device.equals(this.#p.device.publicKey) && !fencing.isAway(c.device))
    const now = this.#p.clock.nowMs()
    const silentFor = (ms: number): typeof others => {
      const found = others.filter((c) => now - liveness.heardMs(c.device) >= ms)
      return found.length > 0 && liveness.isSure(upMs) && this.#waitedMs(now) >= ms ? found : []
    }
    const overdue = silentFor(afterMs)
    const silent = overdue.length > 0 && this.#p.mayWaitLonger() ? silentFor(longestMs) : overdue
    if (silent.length === 0) return
    for (const { device } of silent)
      this.#end(
        device,
        false,
        silent.map((c) => c.device),
      )
    this.#p.journal.commit()
  }

  /**
   * How long entries have waited to become final. Sort keys advance by at most a day for each entry, so on a quiet drive
   * only the clock of the first entry's device shows that. If that clock was ahead, the keys still do.
   */
  #waitedMs(nowMs: number): number {
    const { engine, log } = this.#p
    const first = engine.firstUnsettled
    const entry = first && log.stored(first.inc, first.seq, 0).at(0)
    return Math.max(engine.unsettledMs, entry ? nowMs - headerIn(entry.signed).clockMs : 0)
  }

  /**
   * A device may be set aside before any of its entries have arrived, for example just after it joined. It counts again
   * once its log is accepted.
   */
  #countAgain(): void {
    const { fencing } = this.#p
    for (const { device } of this.#p.members.writers()) {
      const isHere =
        fencing.isAway(device) &&
        this.#incarnationsOf(device).some((inc) => !fencing.isEnded(inc) && this.#p.engine.applied(inc) > 0)
      if (!isHere) continue
      this.#end(device, true, [device], [])
      this.#p.journal.commit()
    }
  }

  /**
   * Sets a device aside at the user's request, because it is gone or away for a long time. No device waits for it any
   * more, and it resyncs if it returns. Throws EINVAL if no device waits for it anyway, EBUSY if it was heard from a
   * moment ago, and EROFS if this device may not write. `heardMs` can leave out a letter that was collected just now.
   */
  setAside(device: Buffer, heardMs?: number): void {
    if (!this.maySetAside(device, heardMs)) return
    this.#end(device, false, [device])
    this.#p.journal.commit()
  }

  /** Returns false if the device is already set aside. Throws like `setAside`. */
  maySetAside(device: Buffer, heardMs?: number): boolean {
    if (!this.#p.engine.ownLog)
      throw fail(
        'EINVAL',
        'a drive with strong order never waits for absent devices, so there is no need to set one aside',
      )
    if (!this.#p.keys.canWrite || this.isEnded || this.#p.localLog.isHeld)
      throw fail('EROFS', 'this device cannot change the drive right now')
    if (device.equals(this.#p.device.publicKey)) throw fail('EINVAL', 'this device cannot set itself aside')
    if (this.#p.members.get(device)?.role !== 'full')
      throw fail(
        'EINVAL',
        'the drive never waits for read-only or storage devices, so there is no need to set one aside',
      )
    if (this.#p.fencing.isAway(device)) return false
    if (this.#p.clock.nowMs() - (heardMs ?? this.#p.liveness.heardMs(device)) < PRESENT_MS)
      throw fail(
        'EBUSY',
        'that device may have been running a moment ago; make sure that it is stopped, wait five seconds, and try again',
      )
    return true
  }

  /** Ends the logs of newcomers that have not seen everything that became final without them. They resync. */
  #endRefused(): void {
    for (const device of this.#p.admission.refused((inc) => this.#p.fencing.isEnded(inc))) {
      this.#p.admission.forget(device)
      this.#welcome(device)
    }
  }

  /** Sets aside the device that this store was copied from, unless it turns out to be running on its own. */
  #endCopied(): void {
    const { db, clock } = this.#p
    const device = db.getMeta('copy_of')
    if (!device || device.length === 0) return
    const sinceMs = db.getMeta('copy_ms')!
    const isThere = this.#p.liveness.heardMs(device) > sinceMs + COPIED_SILENT_MS / 100
    if (!isThere && clock.nowMs() - sinceMs < COPIED_SILENT_MS) return
    if (!isThere && !this.#p.fencing.isAway(device)) this.#end(device, false, [device])
    db.setMeta('copy_of', Buffer.alloc(0))
    this.#p.journal.touched()
  }

  /** Ends the logs `incs`. All awaited devices except those in `but` are asked how much of these logs they have. */
  #end(device: Buffer, isBack: boolean, but: Buffer[], incs = this.#incarnationsOf(device)): void {
    const logs = incs.map((inc) => ({ id: this.#p.log.incarnationId(inc), seq: this.#p.engine.applied(inc) }))
    const voters = this.#p.members
      .writers()
      .map((c) => c.device)
      .filter((d) => !this.#p.fencing.isAway(d) && !but.some((b) => b.equals(d)))
    this.#p.engine.ownLog!.submitNow({
      type: 'aside',
      device,
      isBack,
      round: this.#p.fencing.nextRound(device, isBack),
      logs,
      voters,
    })
  }

  /**
   * Call when a device asks for all metadata, before the snapshot is made. If the device has written to the drive
   * before, it resyncs, and its earlier statements no longer count. Returns false if this device cannot provide a
   * snapshot. With `keepsLogs`, the device only replaces its damaged index, and its logs go on unless they have ended.
   */
  welcome(device: Buffer, keepsLogs = false): boolean {
    if (!this.#p.engine.ownLog) return true
    if (this.isEnded || this.#p.localLog.isHeld) return false
    if (!this.#p.keys.canWrite || this.#p.members.get(device)?.role !== 'full') return true
    if (keepsLogs && !this.hasEnded(device)) return true
    // Skip this if the device was already welcomed and has not begun its new log yet.
    if (
      !this.#p.fencing.isAwaited(device) ||
      !this.#incarnationsOf(device).every((inc) => this.#p.fencing.isEnded(inc))
    )
      this.#welcome(device)
    return true
  }

  /** Ends the device's logs, if it has any. Its next log will be awaited and accepted. */
  #welcome(device: Buffer): void {
    this.#end(device, true, [device])
    this.#p.journal.commit()
  }

  /**
   * Called after this device has resynced. Ends its former logs where other devices' copies of them end, even if the
   * metadata came from none of those devices.
   */
  endFormer(ids: Buffer[]): void {
    const { publicKey: device } = this.#p.device
    const logs = ids
      .map((id) => this.#p.log.index(id, device))
      .filter((inc) => inc !== this.#p.journal.incarnation && !this.#p.fencing.isEnded(inc))
    if (logs.length > 0) this.#end(device, true, [], logs)
  }

  /** Whether to accept the next entry of a log, given the `context` that the entry had seen. */
  takes(inc: number, device: Buffer, context: Vector): boolean {
    if (!this.#p.engine.ownLog) return this.#p.log.incarnationId(inc).equals(QUORUM_LOG)
    if (this.#p.log.head(inc).seq > 0) return this.#p.admission.isTaken(inc, device, context, true)
    const isKnown = this.#incarnationsOf(device).some(
      (i) => i !== inc && this.#p.log.head(i).seq > 0 && !this.#p.fencing.isEnded(i),
    )
    // A former log of this device needs nobody to vouch for it, but it too must have seen what is final here.
    return this.#p.admission.isTaken(inc, device, context, isKnown || device.equals(this.#p.device.publicKey))
  }
}
