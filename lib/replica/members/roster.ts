/** Decides whose logs count: it welcomes devices, sets aside those that are away, and ends logs (docs/membership.md). */
import type { Clock } from '../../clock.js'
import { fail } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Device } from '../../keys/device.js'
import { type Fencing, MAX_TOLD_ENDED, type DeviceView } from './fencing.js'
import { type Journal } from '../../log/journal.js'
import { type Log } from '../../log/log.js'
import { type Members } from './members.js'
import { type Admission } from './admission.js'
import { type Liveness } from './liveness.js'
import type { Vector } from '../../log/version-vector.js'
import { ASIDE_AFTER_MS, ASIDE_UP_MS } from '../../limits.js'
import type { Database } from '../../store/index/database.js'
import type { DriveEngine } from '../../order/engine.js'
import { QUORUM_LOG } from '../../order/quorum/identity.js'

/** A device that was copied, and is silent for so long since, was put back to that copy: nobody waits for it. */
const COPIED_SILENT_MS = 86_400_000

/** Who was heard of within this is there: connected devices are heard of every few seconds. */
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
  fencing: Fencing
  liveness: Liveness
  admission: Admission
  localLog: { readonly isHeld: boolean }
  /** When a silent device is set aside. The default is ASIDE_AFTER_MS and ASIDE_UP_MS. */
  aside?: { afterMs: number; upMs: number }
}

export class Roster {
  readonly #p: RosterParts

  constructor(parts: RosterParts) {
    this.#p = parts
  }

  get #isEnded(): boolean {
    return this.#p.fencing.isEnded(this.#p.journal.incarnation)
  }

  /** Ends the logs that nobody should wait for any longer. Call it regularly while this device may write. */
  review(): void {
    this.#setAside()
    this.#countAgain()
    this.#endRefused()
    this.#endCopied()
  }

  /** As devices tell each other in the handshake. */
  get view(): DeviceView | undefined {
    const writers = this.#p.members
      .writers()
      .map((c) => c.device)
      .sort(Buffer.compare)
    const awaited = writers.filter((device) => !this.#p.fencing.isAway(device))
    // The last ones first: it is they that may still be somebody's.
    const ended = [...this.#p.fencing.ended()].sort((a, b) => b - a).map((inc) => this.#p.log.incarnationId(inc))
    return awaited[0] && { writers: awaited.length, first: awaited[0], ended }
  }

  /** Whether all that is known of a device was ended: it is set aside, or welcomed and has not begun anew. */
  hasEnded(device: Buffer): boolean {
    const incs = this.#incarnationsOf(device)
    return this.#p.fencing.isAway(device) || (incs.length > 0 && incs.every((inc) => this.#p.fencing.isEnded(inc)))
  }

  /** Whether others have ended a log that goes on here, and a log goes on there that was ended here: two sides. What is still on its way looks the same. */
  isApartFrom({ ended }: DeviceView): boolean {
    // Others than these may be ended there, too.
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

  /** For whom what is final waits: the incarnations of each device that may write, and is not away. */
  awaited(): number[][] {
    const { fencing, members } = this.#p
    const devices = members
      .writers()
      .filter((c) => !fencing.isGone(c.device))
      .map((c) => c.device)
    // Of whom the certificate is still to come.
    for (const device of fencing.welcomed()) if (!members.get(device)) devices.push(device)
    return devices.map((device) => this.#incarnationsOf(device).filter((inc) => !fencing.isEnded(inc)))
  }

  /** Sets aside who was silent for so long that what it would hold up is as long. */
  #setAside(): void {
    const { afterMs, upMs } = this.#p.aside ?? { afterMs: ASIDE_AFTER_MS, upMs: ASIDE_UP_MS }
    const { fencing, liveness } = this.#p
    const others = this.#p.members
      .writers()
      .filter((c) => !c.device.equals(this.#p.device.publicKey) && !fencing.isAway(c.device))
    const now = this.#p.clock.nowMs()
    const silent = others.filter((c) => now - liveness.heardMs(c.device) >= afterMs)
    if (silent.length === 0 || !liveness.isSure(upMs) || this.#p.engine.unsettledMs < afterMs) return
    for (const { device } of silent)
      this.#end(
        device,
        false,
        silent.map((c) => c.device),
      )
    this.#p.journal.commit()
  }

  /** Who was set aside before anything of it had come, as one that has just joined, is waited for once its log is taken. */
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
   * A person says that a device is gone, or away for long: nobody waits for it any more. If it comes it begins anew.
   * EINVAL: nobody waits for it. EBUSY: it was heard of a moment ago. EROFS.
   */
  setAside(device: Buffer): void {
    if (!this.maySetAside(device)) return
    this.#end(device, false, [device])
    this.#p.journal.commit()
  }

  /** False: it is set aside already. Throws as `setAside`. */
  maySetAside(device: Buffer): boolean {
    if (!this.#p.engine.ownLog) throw fail('EINVAL', 'nobody waits for a device of this drive: a quorum decides')
    if (!this.#p.keys.canWrite || this.#isEnded || this.#p.localLog.isHeld)
      throw fail('EROFS', 'this device says nothing in the drive now')
    if (device.equals(this.#p.device.publicKey)) throw fail('EINVAL', 'this device cannot set itself aside')
    if (this.#p.members.get(device)?.role !== 'full')
      throw fail('EINVAL', 'nobody waits for a device that does not write the drive')
    if (this.#p.fencing.isAway(device)) return false
    if (this.#p.clock.nowMs() - this.#p.liveness.heardMs(device) < PRESENT_MS)
      throw fail('EBUSY', 'it was heard of a moment ago: end its dfs first, and wait for some seconds')
    return true
  }

  /** Newcomers that have not seen what was called final without them: they begin anew. */
  #endRefused(): void {
    for (const device of this.#p.admission.refused()) {
      this.#p.admission.forget(device)
      this.#welcome(device)
    }
  }

  /** The device that this one is a copy of is not there any more, or it is, and goes on by itself. */
  #endCopied(): void {
    const { db, clock } = this.#p
    const device = db.getMeta('copy_of') as Buffer | undefined
    if (!device || device.length === 0) return
    const sinceMs = db.getMeta('copy_ms') as number
    const isThere = this.#p.liveness.heardMs(device) > sinceMs + COPIED_SILENT_MS / 100
    if (!isThere && clock.nowMs() - sinceMs < COPIED_SILENT_MS) return
    if (!isThere && !this.#p.fencing.isAway(device)) this.#end(device, false, [device])
    db.setMeta('copy_of', Buffer.alloc(0))
    this.#p.journal.touched()
  }

  /** All devices that are waited for, but for those in `but`, are asked what they have of the logs. */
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
   * A device asks for all metadata. If it has written here before it begins anew, and what it has said it has counts no
   * more. Before the snapshot is made. False: this device can not give one.
   */
  welcome(device: Buffer): boolean {
    if (!this.#p.engine.ownLog) return true
    if (this.#isEnded || this.#p.localLog.isHeld) return false
    if (!this.#p.keys.canWrite || this.#p.members.get(device)?.role !== 'full') return true
    // Somebody has said so before, and it has not begun yet.
    if (
      !this.#p.fencing.isAwaited(device) ||
      !this.#incarnationsOf(device).every((inc) => this.#p.fencing.isEnded(inc))
    )
      this.#welcome(device)
    return true
  }

  /** Its logs end, if it has any; its next one is waited for, and taken. */
  #welcome(device: Buffer): void {
    this.#end(device, true, [device])
    this.#p.journal.commit()
  }

  /** This device has begun anew: its former logs end where they are known to others, also if none of these was who gave the metadata. */
  endFormer(ids: Buffer[]): void {
    const { publicKey: device } = this.#p.device
    const logs = ids
      .map((id) => this.#p.log.index(id, device))
      .filter((inc) => inc !== this.#p.journal.incarnation && !this.#p.fencing.isEnded(inc))
    if (logs.length > 0) this.#end(device, true, [], logs)
  }

  /** Whether a log is taken that goes on here with an entry which had seen `context`. */
  takes(inc: number, device: Buffer, context: Vector): boolean {
    if (!this.#p.engine.ownLog) return this.#p.log.incarnationId(inc).equals(QUORUM_LOG)
    if (this.#p.log.head(inc).seq > 0) return this.#p.admission.isTaken(inc, device, context, true)
    const isKnown = this.#incarnationsOf(device).some(
      (i) => i !== inc && this.#p.log.head(i).seq > 0 && !this.#p.fencing.isEnded(i),
    )
    return device.equals(this.#p.device.publicKey) || this.#p.admission.isTaken(inc, device, context, isKnown)
  }
}
