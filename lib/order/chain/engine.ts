/**
 * Causal order in which blocks decide the positions of entries. Every device applies its own changes at once, and
 * merges those of others. A block later fixes their order permanently. If that differs from the local order, the causal
 * engine undoes and reapplies entries.
 */
import { MAX_BESIDE } from '../../limits.js'
import type { Op, SeenContent } from '../../log/ops.js'
import { WAS_APPENDED_TO } from '../../tree/inode.js'
import { isCopyNumber } from '../../tree/merge/numbers.js'
import type { Outcome } from '../../tree/tree.js'
import { CausalEngine } from '../causal/engine.js'
import type { ChainLogs, EngineHost } from '../engine.js'
import { Chain } from './chain.js'
import { Records } from './records.js'
import { CHAIN } from './rules.js'
import { ChainTables } from './tables.js'
import { prepare, type Template } from './template.js'
import { Signal } from '../../util/signal.js'

export class ChainEngine extends CausalEngine {
  readonly chain: Chain
  readonly tables: ChainTables
  readonly #host: EngineHost
  readonly #logs: ChainLogs

  constructor(host: EngineHost, order: string) {
    const { chain: logs } = host
    if (!logs) throw new Error('invariant: a chain engine requires access to the logs')
    const tables = new ChainTables(host.db, new Records(host.db, logs.sealer))
    let chain: Chain | undefined
    super(
      host,
      CHAIN,
      (placed) =>
        (chain = new Chain(
          {
            driveId: logs.driveId,
            order,
            find: logs.find,
            deviceOf: logs.deviceOf,
            hashAt: logs.hashAt,
            incarnationId: (inc) => host.incarnationId(inc),
            ops: (inc, seq) => host.ops(inc, seq),
            nowMs: () => host.nowMs?.() ?? 0,
            ...placed,
          },
          tables,
        )),
    )
    this.chain = chain!
    this.tables = tables
    this.#host = host
    this.#logs = logs
  }

  /** A block that has just been mined, or whose time has not come, is on the best branch but not followed yet. */
  get awaitsReordering(): boolean {
    return this.chain.best(Infinity) !== this.chain.tip
  }

  /** Emitted when an op of this device was applied. */
  readonly submitted = new Signal<[op: Op]>()

  override submitNow(op: Op): Outcome {
    if (op.type === 'unlink' || op.type === 'content') this.#note(op, op.ino)
    else if (op.type === 'rename' && !op.exchange) this.#note(op, op.over)
    const outcome = super.submitNow(op)
    if (outcome === '') this.submitted.emit(op)
    return outcome
  }

  /**
   * Records which content the op saw: a block may still give the file's name to other content, and make this content a
   * conflict copy.
   */
  #note(op: SeenContent & { type: Op['type'] }, ino: number): void {
    const { tree } = this.#host
    const inode = tree.get(ino)
    if (!inode?.isFile) return
    if (op.type !== 'content') op.version = inode.version
    const all = inode.flags & WAS_APPENDED_TO ? tree.rows.conflictsOf(ino) : undefined
    const copies = [...(all ?? [])].filter((copy) => isCopyNumber(copy) && tree.get(copy)!.nlink > 0)
    op.beside = copies.length > 0 ? copies.slice(0, MAX_BESIDE) : undefined
  }

  /** Prepares the next block that this device would mine. */
  template(miner: Buffer): Template {
    const host = this.#host
    return prepare(
      this.chain,
      {
        driveId: this.#logs.driveId,
        deviceOf: this.#logs.deviceOf,
        hashAt: this.#logs.hashAt,
        incarnationId: (inc) => host.incarnationId(inc),
        contextOf: (inc, seq) => this.contextAt(inc, seq),
        applied: (inc) => this.applied(inc),
        logs: () => this.has().keys(),
      },
      miner,
      host.nowMs?.() ?? 0,
    )
  }
}
