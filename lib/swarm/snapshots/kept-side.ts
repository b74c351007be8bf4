/**
 * A storage device cannot read which logs have ended. It remembers what the maker of its snapshot said about that in the
 * handshake, and repeats it in its own. A device whose log has ended can then resync from that snapshot.
 */
import type { Log } from '../../log/log.js'
import { isOfMore, MAX_TOLD_ENDED, type DeviceView } from '../../replica/members/fencing.js'
import type { Database } from '../../store/index/database.js'
import { Reader, Writer } from '../../util/codec.js'
import { readView, writeView } from '../hello.js'

export class KeptSide {
  readonly #db: Database
  readonly #log: Log
  readonly #hasRejected: () => boolean
  #view: DeviceView | undefined
  #removedLogs: number[] = []

  /** `hasRejected`: the snapshot includes changes of a removed device that do not count. Nobody may resync from it then. */
  constructor(db: Database, log: Log, hasRejected: () => boolean) {
    this.#hasRejected = hasRejected
    this.#db = db
    this.#log = log
    const bytes = db.getMeta('snapshot_view')
    if (bytes?.length) this.#view = readView(new Reader(bytes))
  }

  get view(): DeviceView | undefined {
    return this.#hasRejected() ? undefined : this.#view
  }

  /** Call it in the transaction that replaces or drops the snapshot. */
  set(view: DeviceView | undefined): void {
    const w = new Writer()
    if (view) writeView(w, view)
    this.#db.setMeta('snapshot_view', w.take())
    this.#view = view
  }

  /**
   * Call it at the start, and when the members have changed. If a removal was overruled, the snapshot may end a log only
   * because of it, and its device must not resync for that. Returns true if the index has changed.
   */
  reviewRemovals(isRemoved: (inc: number) => boolean): boolean {
    const log = this.#log
    const isOverruled = this.#removedLogs.some((inc) => !isRemoved(inc) && has(this.#view, log.incarnationId(inc)))
    this.#removedLogs = [...log.heads().keys()].filter(isRemoved)
    if (isOverruled) this.set(undefined)
    return isOverruled
  }

  /** Whether a full device knows of an ended log that the snapshot does not show. */
  lags({ ended }: DeviceView): boolean {
    return ended.some((id) => !has(this.view, id))
  }

  /** Whether the snapshot shows an ended log that goes on for a full device. */
  isRetractedBy(theirs: DeviceView): boolean {
    return this.view?.ended.some((id) => !has(theirs, id)) ?? false
  }

  /** Whether a full device has to resync from this snapshot. It must not replace it first. */
  leavesBehind(device: Buffer, theirs: DeviceView): boolean {
    const ours = this.view
    if (!ours || !this.#ends(ours, device, theirs)) return false
    return !this.#ends(theirs, ours.first, ours) || isOfMore(theirs, ours) !== true
  }

  /**
   * The logs that a snapshot of a full device may lack. If it and the maker of this snapshot have set each other aside,
   * it may not know of the logs that the other side has begun since.
   */
  abandonedFor(device: Buffer, theirs: DeviceView): Buffer[] {
    const [ours, log] = [this.view, this.#log]
    if (!ours || !this.#ends(ours, device, theirs)) return [...theirs.ended]
    const isSetAside = (inc: number): boolean => this.#ends(theirs, log.deviceOf(inc), ours)
    return [...theirs.ended, ...[...log.heads().keys()].filter(isSetAside).map((inc) => log.incarnationId(inc))]
  }

  /** Whether one view has ended a log of the device that goes on in the other. */
  #ends(view: DeviceView, device: Buffer, other: DeviceView): boolean {
    const isOfDevice = (inc: number): boolean => inc >= 0 && this.#log.deviceOf(inc).equals(device)
    return (
      other.ended.length < MAX_TOLD_ENDED && view.ended.some((id) => !has(other, id) && isOfDevice(this.#log.find(id)))
    )
  }
}

function has(view: DeviceView | undefined, id: Buffer): boolean {
  return view?.ended.some((ended) => ended.equals(id)) ?? false
}
