/**
 * Keeps the ops that a hold has taken back (local-log.ts) in the index, because programs were told that they are done. After
 * a crash, the next session goes on with the hold.
 */
import type { EntrySealer } from '../log/log.js'
import { decodeOp, encodeOp, type InodeCodec, type Op } from '../log/ops.js'
import type { Database } from '../store/index/database.js'
import { Reader, Writer } from '../util/codec.js'

const AAD = Buffer.from('dfs held ops')
const LOCAL: InodeCodec = { outgoing: (incarnation) => incarnation, incoming: (index) => index }
/** If this many sessions have ended without applying the ops, one of them may be what ends them. */
const MAX_STARTS = 3

/** `first` is the counter that the first op had. */
export interface Held {
  ops: Op[]
  first: number
}

/** All methods write within the open transaction. */
export class HeldOps {
  /** The ops of an earlier session, from `recover` until the log starts. */
  inherited: Held | undefined
  readonly #db: Database
  readonly #sealer: Pick<EntrySealer, 'sealOps' | 'openOps'>

  constructor(db: Database, sealer: Pick<EntrySealer, 'sealOps' | 'openOps'>) {
    this.#db = db
    this.#sealer = sealer
  }

  keep({ ops, first }: Held, starts = 0): void {
    if (ops.length === 0) return this.forget()
    const w = new Writer()
    for (const n of [starts, first]) w.uint(n)
    for (const op of ops) encodeOp(w, op, LOCAL)
    this.#db.setMeta('held_ops', this.#sealer.sealOps(w.take(), AAD))
  }

  forget(): void {
    this.#db.sql.prepare("DELETE FROM meta WHERE key = 'held_ops'").run()
  }

  /** Call it once the redo file has restored the ops before the counter `nextOp`. Returns the ops that are given up. */
  recover(nextOp: number): Op[] {
    const sealed = this.#db.getMeta('held_ops')
    if (!sealed) return []
    const r = new Reader(this.#sealer.openOps(sealed, AAD))
    const [starts, first] = [r.uint(), r.uint()]
    const ops: Op[] = []
    while (r.left > 0) ops.push(decodeOp(r, LOCAL))
    // In later sessions, other ops may have taken these counters.
    const redone = starts === 0 ? Math.max(0, nextOp - first) : 0
    const held = { ops: starts < MAX_STARTS ? ops.slice(redone) : [], first: first + redone }
    this.keep(held, starts + 1)
    this.inherited = held.ops.length > 0 ? held : undefined
    return starts < MAX_STARTS ? [] : ops
  }
}
