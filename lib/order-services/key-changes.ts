/**
 * Gives a removal its place in the order. A device whose membership records have begun a new epoch stops sending calls,
 * and puts a key change instead, which carries the records. The first one that gets a place switches the log's epoch
 * (log-epoch.ts), and so voids the others. Every member that has the records tries, so an interrupted removal completes.
 */
import type { Clock, Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { EPOCH_ID_BYTES } from '../keys/epochs.js'
import { MAX_CALL_BYTES } from '../limits.js'
import type { Membership } from '../membership/membership.js'
import type { Inbox } from '../replica/inbox.js'
import type { Replica } from '../replica/replica.js'
import { Alarm } from '../util/alarm.js'
import { Reader, Writer } from '../util/codec.js'
import type { Arrived } from '../order/engine.js'
import type { CallKeys } from '../order/quorum/call-keys.js'
import { QUORUM_LOG } from '../order/quorum/identity.js'
import { isKeyChange } from '../order/quorum/log-epoch.js'
import type { Sequencer } from '../order/quorum/sequencer.js'

/**
 * A new record closes all links, which interrupts a raft quorum a second time. Changes that have waited for the key
 * change get this long to go through first.
 */
const RECORD_AFTER_MS = 500

export interface KeyChange {
  device: Buffer
  clockMs: number
  /** The id of the new epoch. */
  epoch: Buffer
  /** Membership records, parents first. */
  records: Buffer[]
}

export interface KeyChangesHost {
  readonly keys: Pick<DriveKeys, 'epochs'>
  readonly device: { readonly publicKey: Buffer }
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
  readonly membership: Membership
  readonly replica: Pick<Replica, 'log' | 'journal'>
  readonly inbox: Pick<Inbox, 'applied'>
}

export class KeyChanges {
  readonly #p: KeyChangesHost
  readonly #callKeys: CallKeys
  readonly #sequencer: Sequencer
  readonly #recording: Alarm
  #isPutting = false
  /** The entry of this device's last key change, until a record names it. */
  #unrecorded: Arrived | undefined

  constructor(host: KeyChangesHost, callKeys: CallKeys, sequencer: Sequencer) {
    this.#p = host
    this.#callKeys = callKeys
    this.#sequencer = sequencer
    this.#recording = new Alarm(host.timers)
    host.inbox.applied.on((entries) => {
      for (const entry of entries) {
        if (!this.#isOwn(entry)) continue
        this.#record()
        this.#unrecorded = entry
        this.#recording.after(RECORD_AFTER_MS, () => this.#record())
      }
    })
  }

  /** Whether the log has this device's current epoch, and nothing is left to do. */
  get isDone(): boolean {
    return this.#callKeys.isCurrent && !this.#unrecorded
  }

  /** Puts a key change if one is due. Call it regularly, because a failed attempt is not repeated otherwise. */
  look(): void {
    if (this.#isPutting || this.#callKeys.isCurrent || this.#p.membership.isRemoved || !this.#sequencer.state.isUp)
      return
    this.#isPutting = true
    void Promise.allSettled([this.#put()]).then(() => {
      this.#isPutting = false
    })
  }

  /** May be called twice. */
  close(): void {
    this.#recording.close()
    this.#record()
  }

  async #put(): Promise<void> {
    const { keys, device, clock, membership } = this.#p
    const plain = encodeKeyChange({
      device: device.publicKey,
      clockMs: Math.max(0, Math.floor(clock.nowMs())),
      epoch: keys.epochs.current.id,
      records: latest(membership.records.map(({ bytes }) => bytes)),
    })
    const { name, value } = this.#callKeys.keyChange(plain)
    await this.#sequencer.put(name, value)
    await this.#sequencer.caughtUp()
  }

  #isOwn({ ops }: Arrived): boolean {
    const [call, op] = ops
    return ops.length === 2 && isKeyChange(op) && call.type === 'call' && call.device.equals(this.#p.device.publicKey)
  }

  /** Names the entry of a key change in a membership record (key-change-entries.ts). */
  #record(): void {
    if (!this.#unrecorded) return
    const { inc, seq } = this.#unrecorded
    this.#unrecorded = undefined
    const { membership, replica } = this.#p
    const hash = replica.journal.stopped ? undefined : replica.log.hashAt(inc, seq)
    try {
      if (hash) membership.change({ ends: [{ incarnation: QUORUM_LOG, seq, hash }] })
    } catch (error) {
      // This device has been removed meanwhile, or the drive has no room for more records.
      if (!isDfsError(error)) replica.journal.stop(error as Error)
    }
  }
}

/** The last records that fit into a call. A device that lacks older ones has to get them from another device. */
function latest(records: Buffer[]): Buffer[] {
  let bytes = records.reduce((sum, record) => sum + record.length, 0)
  let first = 0
  while (bytes > MAX_CALL_BYTES) bytes -= records[first++].length
  return records.slice(first)
}

export function encodeKeyChange({ device, clockMs, epoch, records }: KeyChange): Buffer {
  const w = new Writer(1024)
  w.fixed(device)
  w.uint(clockMs)
  w.fixed(epoch)
  w.uint(records.length)
  for (const record of records) w.bytes(record)
  return w.take()
}

/** Throws EIO if it is malformed. */
export function decodeKeyChange(plain: Buffer): KeyChange {
  const r = new Reader(plain)
  return {
    device: r.fixed(32),
    clockMs: r.uint(),
    epoch: r.fixed(EPOCH_ID_BYTES),
    records: Array.from({ length: r.count(r.left) }, () => r.bytes(MAX_CALL_BYTES)),
  }
}
