/** The ops of this device that are not in a log entry yet, encoded as the entry will have them. */
import type { Clock } from '../clock.js'
import { Reader, Writer } from '../util/codec.js'
import { encodeHeader, entryAad, hashOf } from './entry.js'
import type { EntrySealer, Log } from './log.js'
import { chunksOf, decodeOp, encodeOp, type InodeCodec, type Op } from './ops.js'
import { RedoTail } from './redo-tail.js'

export interface OpBatchParts {
  log: Log
  sealer: EntrySealer
  clock: Clock
  drive: Buffer
  /** The entries that the new entry has seen, as a delta against the previous entry: (local index, seq). */
  context(): [inc: number, seq: number][]
}

export class OpBatch {
  count = 0
  readonly #p: OpBatchParts
  readonly #ops = new Writer(65536)
  #chunks: Buffer[] = []
  /** The incarnations that the ops refer to. The first is this device's. */
  #table: number[]
  readonly #codec: InodeCodec = {
    outgoing: (inc) => {
      const index = this.#table.indexOf(inc)
      return index < 0 ? this.#table.push(inc) - 1 : index
    },
    incoming: (index) => this.#table[index],
  }

  constructor(parts: OpBatchParts, incarnation: number) {
    this.#p = parts
    this.#table = [incarnation]
  }

  get bytes(): number {
    return this.#ops.length
  }

  add(op: Op): void {
    encodeOp(this.#ops, op, this.#codec)
    this.count++
    for (const chunk of chunksOf(op)) this.#chunks.push(chunk.id)
  }

  get table(): readonly number[] {
    return this.#table
  }

  /** The encoded ops from byte `start` on, followed by `next`, which is not added. Valid until the batch changes. */
  encodedSince(start: number, next?: Op): Buffer {
    const { length } = this.#ops
    if (next) encodeOp(this.#ops, next, this.#codec)
    const encoded = this.#ops.since(start)
    this.#ops.truncate(length)
    return encoded
  }

  /** `nextOp` is the counter of the op after the batch. */
  forRedo(nextOp: number): Parameters<RedoTail['record']>[0] {
    return { opCount: this.count, nextOp, ops: this.#ops, table: this.#table }
  }

  /** Empties the batch, and returns its ops. */
  takeBack(): Op[] {
    const reader = new Reader(this.#ops.take())
    const ops = Array.from({ length: this.count }, () => decodeOp(reader, this.#codec))
    this.reset()
    return ops
  }

  reset(incarnation = this.#table[0]): void {
    this.#ops.reset()
    this.count = 0
    this.#chunks = []
    this.#table = [incarnation]
  }

  /** Seals and signs the batch, appends it to the log, and empties it. `nextOp` is the counter of the op after it. */
  writeEntry(nextOp: number): { seq: number; clockMs: number; first: number; count: number } {
    const { log, sealer, clock, drive } = this.#p
    const { count } = this
    const [inc] = this.#table
    const head = log.head(inc)
    const [seq, first, incarnation] = [head.seq + 1, nextOp - count, log.incarnationId(inc)]
    const clockMs = Math.floor(clock.nowMs())
    const context = this.#p.context().map(([other, seen]): [number, number] => [this.#codec.outgoing(other), seen])
    const sealed = sealer.sealOps(this.#ops.take(), entryAad(drive, incarnation, seq))
    const header = encodeHeader({
      drive,
      incarnation,
      seq,
      previous: head.hash,
      clockMs,
      firstOp: first,
      opCount: count,
      incarnations: this.#table.map((i) => log.incarnationId(i)),
      context,
      chunks: this.#chunks,
      opsHash: hashOf(sealed),
    })
    log.append(inc, seq, header, sealer.sign(header), sealed)
    this.reset()
    return { seq, clockMs, first, count }
  }
}
