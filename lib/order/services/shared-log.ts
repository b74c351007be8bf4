/**
 * The log that all devices of a drive with strong order share. A quorum gives calls their places; here each call that
 * counts becomes an entry, and is applied.
 *
 * Invariant: the entry is a function of the call, its place and the entry before. So all devices make the same bytes,
 * whoever has them from others can go on with the next call, and a device that was away takes from either.
 */
import type { Timers } from '../../clock.js'
import { isDfsError } from '../../errors.js'
import { encodeHeader, entryAad, hashOf } from '../../log/entry.js'
import type { Head, Log } from '../../log/log.js'
import { encodeOp, type ChunkRef, type InodeCodec, type LocalChunk, type Op } from '../../log/ops.js'
import { openCall, parseName, type Call, type CallSealer, type SessionTable } from '../quorum/call.js'
import type { QuorumEngine } from '../quorum/engine.js'
import { QUORUM_LOG, type QuorumIdentity } from '../quorum/identity.js'
import { PUT_BACK, type Decided, type Follower } from '../quorum/sequencer.js'
import { chunkId } from '../../seal/chunk.js'
import { signEntry } from '../../seal/entry.js'
import { Writer } from '../../util/codec.js'
import type { Waiting } from '../../replica/inbox.js'
import { nextTurn } from '../../util/wait.js'

/** Applied in one turn of the loop: some milliseconds. */
const SLICE_CALLS = 32
/** After so long without a call, entries that other devices have may not be on their way from the quorum. */
const FLOWING_MS = 500

export interface SharedLogHost {
  readonly driveId: Buffer
  readonly log: Log
  readonly engine: QuorumEngine
  readonly sealer: CallSealer
  readonly timers: Timers
  /** Applies entries that follow upon what is here. */
  apply(entries: Waiting[]): void
  /** Nothing more can be taken in. */
  isStopped(): boolean
  /** Whether the quorum can be reached may have changed. */
  changed(): void
  /** It cannot go on: why, for people. */
  stuck(why: string): void
}

export class SharedLog implements Follower {
  readonly #p: SharedLogHost
  readonly #identity: QuorumIdentity
  readonly #sessions: SessionTable
  readonly #inc: number
  #isStuck = false
  #tookMs = -Infinity
  /** The place of the last call that is both in the log and known to be the quorum's. */
  #confirmed: number | undefined
  /** The entry of a call that has no place yet, should it come next; `before`: the one that it would follow. */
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

  /** Whether the quorum has brought calls a moment ago, and so will bring those that follow. */
  get isFlowing(): boolean {
    return this.#p.timers.nowMs() - this.#tookMs < FLOWING_MS
  }

  changed(): void {
    this.#p.engine.proposer.changed(false)
    this.#p.changed()
  }

  async take(calls: Decided[], upTo: number): Promise<void> {
    const { engine, timers } = this.#p
    let inTurn = 0
    for (const decided of calls) {
      const { answered } = engine
      this.#take(decided)
      // Who waited for it is to see the tree as it is at this place: the next call may take away what it has made.
      if (engine.answered === answered && ++inTurn < SLICE_CALLS) continue
      inTurn = 0
      await nextTurn(timers)
    }
    if (this.#isStuck || this.#p.isStopped()) return
    if (upTo >= engine.place) this.#checkHistory()
    engine.caughtUp()
  }

  /** The quorum's calls have passed the last one here. */
  #checkHistory(): void {
    if (!this.isConfirmed) throw new Error(`the etcd cluster lacks changes that this device has: ${PUT_BACK}`)
  }

  expect({ name, value, place }: Decided): void {
    const id = parseName(name)
    if (this.#isStuck || this.#p.isStopped() || !id || place <= this.#p.engine.place) return
    const before = this.#p.log.head(this.#inc)
    const call = openCall(id, value, this.#p.driveId, this.#sessions, this.#p.sealer)
    this.#expected = { name, place, before, entry: this.#entry(call, place) }
  }

  #take({ name, value, place }: Decided): void {
    // Others may have given its entry already.
    const { log, engine, timers } = this.#p
    if (this.#isStuck || this.#p.isStopped() || place < engine.place) return
    const id = parseName(name)
    if (place === engine.place) {
      if (id && engine.isLast(this.#sessions.index(id.session), id.number)) this.#confirmed = place
      return
    }
    this.#checkHistory()
    if (!id || !engine.isNext(this.#sessions.index(id.session), id.number)) return
    this.#tookMs = timers.nowMs()
    const expected = this.#expected
    this.#expected = undefined
    // It may have been made while the one before was applied.
    const isNext = expected?.before === log.head(this.#inc) && expected.entry.arrived.first === engine.nextOp(this.#inc)
    if (isNext && expected.name === name && expected.place === place) return this.#apply(expected.entry)
    let call: Call
    try {
      call = openCall(id, value, this.#p.driveId, this.#sessions, this.#p.sealer)
    } catch (e) {
      if (!isDfsError(e)) throw e
      if (e.code !== 'STORE_NEWER') return
      this.#isStuck = true
      return this.#p.stuck(e.message)
    }
    this.#apply(this.#entry(call, place))
  }

  #apply(entry: Waiting): void {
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
    const sealed = this.#identity.sealOps(w.take(), entryAad(driveId, QUORUM_LOG, seq))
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
      chunks: call.ops.flatMap((op) => (op.type === 'content' ? op.chunks.map((c) => c.id) : [])),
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

  /** Small content has come with the call, and need not be fetched. */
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
