/**
 * The log that all devices of a drive with strong order share. The quorum assigns places to calls. This class turns
 * each valid call into an entry, and applies it.
 *
 * Invariant: an entry is a function of the call, its place and the previous entry. So all devices produce the same
 * bytes, a device that got entries from others can continue with the next call, and a device that was offline can catch
 * up from either source.
 */
import type { Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import { encodeHeader, entryAad, hashOf } from '../log/entry.js'
import type { Head, Log } from '../log/log.js'
import { chunksOf, encodeOp, type ChunkRef, type InodeCodec, type LocalChunk, type Op } from '../log/ops.js'
import type { CallKeys } from '../order/quorum/call-keys.js'
import { decodeCall, parseName, type Call, type CallName, type SessionTable } from '../order/quorum/call.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import { QUORUM_LOG, type QuorumIdentity } from '../order/quorum/identity.js'
import { keyChangeOp } from '../order/quorum/log-epoch.js'
import { PUT_BACK, Sealed, type Decided, type Follower } from '../order/quorum/sequencer.js'
import { chunkId } from '../seal/chunk.js'
import { signEntry } from '../seal/entry.js'
import { Writer } from '../util/codec.js'
import type { Waiting } from '../replica/inbox.js'
import { nextTurn } from '../util/wait.js'
import { decodeKeyChange, type KeyChange } from './key-changes.js'

/** Calls applied per turn of the event loop, which takes a few milliseconds. */
const SLICE_CALLS = knob('shared-log.SLICE_CALLS', 32)
/** After this long without a call, this device no longer expects the quorum to deliver the entries that others have. */
const FLOWING_MS = 500

export interface SharedLogHost {
  readonly driveId: Buffer
  readonly log: Log
  readonly engine: QuorumEngine
  readonly callKeys: CallKeys
  readonly timers: Timers
  /** Applies entries that directly follow the local head. */
  apply(entries: Waiting[]): void
  /** Whether the store has stopped accepting entries. */
  isStopped(): boolean
  /** Called when the quorum's reachability may have changed. */
  changed(): void
  /** Takes the records of a key change. Throws unless this device then has the new secret. */
  adopt(change: KeyChange): void
}

export class SharedLog implements Follower {
  readonly #p: SharedLogHost
  readonly #identity: QuorumIdentity
  readonly #sessions: SessionTable
  readonly #inc: number
  #tookMs = -Infinity
  /** The place of the last call that is both in the log and known to be the quorum's. */
  #confirmed: number | undefined
  /**
   * The entry prepared for a call that has no place yet, in case it comes next. `before` is the head that it follows.
   */
  #expected: { name: string; place: number; before: Head; entry: Waiting } | undefined

  constructor(host: SharedLogHost, identity: QuorumIdentity) {
    this.#p = host
    this.#identity = identity
    this.#inc = host.log.index(QUORUM_LOG, identity.publicKey)
    this.#sessions = {
      incarnationId: (inc) => host.log.incarnationId(inc),
      index: (id) => host.log.index(id, identity.publicKey),
    }
  }

  get place(): number {
    return this.#p.engine.place
  }

  get isConfirmed(): boolean {
    return this.#confirmed === this.place || this.head.seq === 0
  }

  get head(): Head {
    return this.#p.log.head(this.#inc)
  }

  confirm(place: number | undefined): void {
    this.#confirmed = place
  }

  /** Whether the quorum has delivered calls recently, and so can be expected to deliver the next ones. */
  get isFlowing(): boolean {
    return this.#p.timers.nowMs() - this.#tookMs < FLOWING_MS
  }

  changed(): void {
    this.#p.engine.proposer.changed(false)
    this.#p.changed()
  }

  async take(calls: Decided[], upTo: number): Promise<void> {
    const { engine, timers, callKeys } = this.#p
    let inTurn = 0
    for (const decided of calls) {
      if (callKeys.isEraSeal(decided)) {
        this.#reached(decided.place - 1)
        throw new Sealed()
      }
      const { answered } = engine
      this.#take(decided)
      // Yield after a local call, so that its caller sees the tree at this place: the next call may remove its result.
      if (engine.answered === answered && ++inTurn < SLICE_CALLS.value) continue
      inTurn = 0
      await nextTurn(timers)
    }
    this.#reached(upTo)
  }

  #reached(upTo: number): void {
    const { engine } = this.#p
    if (this.#p.isStopped()) return
    if (upTo >= engine.place) this.#checkHistory()
    engine.caughtUp()
  }

  /** Call this once the quorum's calls have passed the last local one, which must be confirmed by then. */
  #checkHistory(): void {
    if (!this.isConfirmed) throw new Error(`the etcd cluster is missing changes that this device has: ${PUT_BACK}`)
  }

  expect({ name, value, place }: Decided): void {
    const id = parseName(name)
    if (this.#p.isStopped() || !id || place <= this.#p.engine.place) return
    const before = this.#p.log.head(this.#inc)
    const opened = this.#p.callKeys.open(id, value)
    if (opened?.isKeyChange !== false) return
    this.#expected = { name, place, before, entry: this.#entry(decodeCall(id, opened.plain, this.#sessions), place) }
  }

  #take({ name, value, place }: Decided): void {
    // The entry may already have arrived from another device.
    const { log, engine } = this.#p
    if (this.#p.isStopped() || place < engine.place) return
    const id = parseName(name)
    if (place === engine.place) {
      if (id && engine.isLast(log.find(id.session), id.number)) this.#confirmed = place
      return
    }
    this.#checkHistory()
    if (!id || !engine.isNext(log.find(id.session), id.number)) return
    const expected = this.#expected
    this.#expected = undefined
    // The expected entry may have been prepared while the previous one was being applied, and so be stale.
    const isNext = expected?.before === log.head(this.#inc) && expected.entry.arrived.first === engine.nextOp(this.#inc)
    if (isNext && expected.name === name && expected.place === place) return this.#apply(expected.entry)
    const call = this.#open(id, value, place)
    if (call) this.#apply(this.#entry(call, place))
  }

  /** Returns undefined for a call that no device applies. Throws if this device cannot go past the call yet. */
  #open(id: CallName, value: Buffer, place: number): Call | undefined {
    const opened = this.#p.callKeys.open(id, value)
    if (!opened) return undefined
    if (!opened.isKeyChange) return unlessMalformed(() => decodeCall(id, opened.plain, this.#sessions))
    const change = unlessMalformed(() => decodeKeyChange(opened.plain))
    if (!change) return undefined
    this.#p.adopt(change)
    const { device, clockMs, epoch } = change
    return { ...id, device, clockMs, ops: [keyChangeOp(epoch, place, clockMs)], chunks: [] }
  }

  #apply(entry: Waiting): void {
    this.#tookMs = this.#p.timers.nowMs()
    this.#p.apply([entry])
    this.#confirmed = this.place
  }

  #entry(call: Call, place: number): Waiting {
    const { driveId, log, engine } = this.#p
    const inc = this.#inc
    const ops: Op[] = [
      { type: 'call', session: this.#sessions.index(call.session), number: call.number, place, device: call.device },
      ...call.ops,
    ]
    const table = [inc]
    const codec: InodeCodec = {
      outgoing: (of) => {
        const known = table.indexOf(of)
        return known >= 0 ? known : table.push(of) - 1
      },
      incoming: () => {
        throw new Error('writing')
      },
    }
    const w = new Writer(1024)
    for (const op of ops) encodeOp(w, op, codec)
    const head = log.head(inc)
    const seq = head.seq + 1
    const firstOp = engine.nextOp(inc)
    const sealed = this.#identity.sealOps(w.take(), entryAad(driveId, QUORUM_LOG, seq), this.#p.callKeys.epoch)
    const header = encodeHeader({
      drive: driveId,
      incarnation: QUORUM_LOG,
      seq,
      previous: head.hash,
      clockMs: call.clockMs,
      firstOp,
      opCount: ops.length,
      incarnations: table.map((i) => log.incarnationId(i)),
      context: [],
      chunks: call.ops.flatMap((op) => chunksOf(op).map((c) => c.id)),
      opsHash: hashOf(sealed),
    })
    const signed = Buffer.concat([header, signEntry(header, this.#identity.secretKey)])
    this.#bring(call)
    return {
      name: { incarnation: QUORUM_LOG, device: this.#identity.publicKey },
      stored: { signed, sealed },
      arrived: { inc, seq, clockMs: call.clockMs, first: firstOp, context: [], ops },
    }
  }

  /** Attaches the small chunks that came with the call to its ops, so that they need not be fetched. */
  #bring(call: Call): void {
    const data = new Map(call.chunks.map((c) => [c.id.toString('latin1'), c.data]))
    if (data.size === 0) return
    const own = (c: ChunkRef) => {
      const bytes = data.get(c.id.toString('latin1'))
      if (bytes && chunkId(bytes).equals(c.id)) Object.assign(c as LocalChunk, { data: bytes, seg: 0, off: 0, num: 0 })
    }
    for (const op of call.ops) if (op.type === 'content') op.chunks.forEach(own)
  }
}

function unlessMalformed<T>(decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}
