/**
 * Whether the log of a device is taken of which nothing was here before.
 *
 * What all members have stated is final: it keeps its place, and what comes
 * later has seen it. Who is not known is not waited for. So the first entry of a
 * new device must have seen whatever was called final without it, anywhere; or
 * its place would not be the same for all. It has, if one of these is in its
 * context:
 *
 *   the welcome of a member (an op of lib/replica/members/fencing.ts), who gave it the
 *   metadata after that;
 *
 *   all that this device had stated when it learned of the newcomer, or began
 *   with itself if that was later: without its statement nobody calls anything
 *   more final, and whoever hears a later one has heard of the newcomer before it
 *   (a device passes certificates on before entries).
 *
 * And it has, if a log that is here names it: its device has looked for itself.
 * That check can pass too early, when a restored device has forgotten a statement
 * that only some have heard. A device for which more is final cannot merge the
 * entry as the others did, so it takes their metadata.
 *
 * One that has not seen it joined from what a storage device keeps while others
 * went on. Its log is ended, and it begins anew (lib/join/resync.ts).
 *
 * A newcomer vouches only on everything that it began with. Until its log has begun it judges nobody, since devices
 * that do not know it yet go by what was stated before.
 */
import type { Database, Statement } from '../../store/index/database.js'
import { decodeVector, encodeVector, holds, type Vector } from '../../log/version-vector.js'

/** Somebody who has looked for himself may be on his way. */
const PATIENCE_MS = 8000
/** No device has this key: for what this one began with. */
const NOBODY = Buffer.alloc(32)

export interface AdmissionParts {
  db: Database
  canWrite: boolean
  /** What this device has stated to have, its own entries among it; empty before its first. */
  stated(): Vector
  /** What is final here. */
  final(): Vector
  /** Entries that welcome a device. */
  welcomes(device: Buffer): Iterable<{ by: number; bySeq: number }>
  /** Whether a log has ended, so that its waiting entries will not be applied. */
  isOver?(inc: number): boolean
  nowMs(): number
}

export class Admission {
  readonly #p: AdmissionParts
  /** What was stated when a device became known. */
  readonly #met = new Map<string, Vector>()
  readonly #put: Statement
  /** Set while a device that may write has not begun its log. */
  isBeginning = false
  /** Logs that others name, and the logs that name them. */
  readonly #named = new Map<number, Set<number>>()
  /** For each log, the last entry that another device has built on. */
  readonly #builtOn = new Map<number, number>()
  /** `after` is the entry before the refused one. */
  readonly #refused = new Map<number, { device: Buffer; sinceMs: number; after: number }>()

  /** Before a transaction is open. */
  constructor(p: AdmissionParts) {
    this.#p = p
    p.db.sql.exec('CREATE TABLE IF NOT EXISTS met(device BLOB PRIMARY KEY, stated BLOB NOT NULL) WITHOUT ROWID')
    this.#put = p.db.sql.prepare('INSERT OR REPLACE INTO met VALUES (?,?)') as unknown as Statement
    for (const r of p.db.sql.prepare('SELECT device, stated FROM met').all() as { device: Buffer; stated: Buffer }[]) {
      this.#met.set(r.device.toString('latin1'), decodeVector(r.stated))
    }
  }

  /** A device became known that may write; within the transaction that keeps its certificate. */
  meet(device: Buffer): void {
    const stated = this.#p.stated()
    if (this.#p.canWrite && stated.size > 0) this.#keep(device, stated)
  }

  /** The log of this device begins with what it has by now; of those who are known already it has stated nothing yet. */
  begin(has: Vector): void {
    this.isBeginning = false
    this.#refused.clear()
    this.#keep(NOBODY, has)
  }

  #keep(device: Buffer, vector: Vector): void {
    this.#met.set(device.toString('latin1'), new Map(vector))
    this.#put.run(device, encodeVector(vector))
  }

  /** A log that is taken names what it had of another. */
  name(inc: number, by = -1): void { this.#named.set(inc, (this.#named.get(inc) ?? new Set<number>()).add(by)) }

  /** An accepted entry of another device than the log's author has seen the log up to `seq`. */
  buildOn(inc: number, seq: number): void { this.#builtOn.set(inc, Math.max(seq, this.#builtOn.get(inc) ?? 0)) }

  /**
   * Whether a log that goes on here with an entry that had seen `context` is taken. `isKnown`: the device has written before. It has
   * seen what it has stated, unless it was put back to an older state, and nothing more is final without it.
   */
  isTaken(inc: number, device: Buffer, context: Vector, isKnown = false): boolean {
    const isVouchedFor = isKnown || this.#named.has(inc) || this.#isWelcome(device, context) || this.#hasSeenAll(device, context)
    // Whoever vouches: a restored device, for one, still has the welcome from when it joined.
    const isTaken = isVouchedFor && holds(context, this.#p.final())
    if (isTaken) this.#refused.delete(inc)
    else if (!this.#refused.has(inc)) this.#refused.set(inc, { device, sinceMs: this.#p.nowMs(), after: context.get(inc) ?? 0 })
    return isTaken
  }

  #hasSeenAll(device: Buffer, context: Vector): boolean {
    // Its word would count, and it has looked at nothing.
    if (this.isBeginning) return false
    const stated = this.#met.get(device.toString('latin1')) ?? this.#met.get(NOBODY.toString('latin1'))
    return !stated || holds(context, stated)
  }

  #isWelcome(device: Buffer, context: Vector): boolean {
    for (const { by, bySeq } of this.#p.welcomes(device)) if ((context.get(by) ?? 0) >= bySeq) return true
    return false
  }

  /** Devices whose log was not taken for so long that nobody will vouch for it, unless that log has ended already. */
  refused(isEnded: (inc: number) => boolean = () => false): Buffer[] {
    return [...this.#refused].filter(([inc, r]) => !this.#isNeeded(inc) && !isEnded(inc) && this.#p.nowMs() - r.sinceMs >= PATIENCE_MS).map(([, r]) => r.device)
  }

  /** Logs that other devices have built on, and that this one cannot take. */
  get unmergeable(): number[] { return [...this.#refused.keys()].filter((inc) => this.#isNeeded(inc)) }

  /** Whether accepted entries depend on a refused log. */
  #isNeeded(inc: number): boolean { return [...this.#named.get(inc) ?? []].some((by) => !this.#p.isOver?.(by)) || (this.#builtOn.get(inc) ?? 0) > this.#refused.get(inc)!.after }

  /** Its log was ended. */
  forget(device: Buffer): void {
    for (const [inc, r] of this.#refused) if (r.device.equals(device)) this.#refused.delete(inc)
  }
}
