/**
 * Mines blocks: a thread searches for the next block, and the miner appends it to this device's log. As entries arrive
 * from other devices, the thread gets a new block template. No work is lost by that, because every hash has the same
 * chance of success.
 */
import type { Worker } from 'node:worker_threads'
import type { Timers } from '../clock.js'
import type { Device } from '../keys/device.js'
import type { Journal } from '../log/journal.js'
import { sealOf, signBlock } from '../order/chain/block.js'
import type { ChainEngine } from '../order/chain/engine.js'
import type { Template } from '../order/chain/template.js'
import { Alarm } from '../util/alarm.js'
import { endThread, startThread } from '../util/threads.js'
import type { Found, MineJob } from './mine-worker.js'

const SCRIPT = new URL('./mine-worker.js', import.meta.url)
/** Interval between checks for new entries to include in a block. */
const LOOK_MS = 1000
const MIN_LOOK_MS = 50
/** Longest use of one template, so that a block's timestamp is not much older than the block. */
const STALE_MS = 10_000
/**
 * Building a template is slow when many entries are waiting. It is rebuilt to include new entries only after this
 * multiple of the time that it took.
 */
const REST_TIMES = 200
const TRY_AGAIN_MS = 10_000

export interface MinerHost {
  readonly timers: Timers
  readonly device: Pick<Device, 'publicKey' | 'secretKey'>
  readonly journal: Pick<Journal, 'stopped' | 'whole' | 'end' | 'stop'>
  readonly replica: {
    readonly isEnded: boolean
    readonly isGivenUp: boolean
    readonly localLog: { readonly isHeld: boolean }
  }
  readonly inbox: { made(entries: []): void }
}

export class Miner {
  readonly #p: MinerHost
  readonly #engine: ChainEngine
  readonly #share: () => number
  readonly #ticker: Alarm
  #worker: Worker | undefined
  /** `taken`: the value of `chain.taken` when the template was built. */
  #job: { id: number; template: Template; taken: number; sinceMs: number; tookMs: number; share: number } | undefined
  #jobs = 0
  #notBeforeMs = 0
  #isClosed = false
  /** The number of blocks that this device has found. */
  found = 0

  /** `share`: returns the fraction of a core that the miner may use, from 0 to 1. */
  constructor(host: MinerHost, engine: ChainEngine, share: () => number) {
    this.#p = host
    this.#engine = engine
    this.#share = share
    const { GenOpBlockTimeout: aimMs } = engine.chain.settings
    this.#ticker = new Alarm(host.timers).every(Math.max(MIN_LOOK_MS, Math.min(LOOK_MS, aimMs / 10)), () =>
      this.#look(),
    )
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    await this.#end()
  }

  get #isAllowed(): boolean {
    const { journal, replica } = this.#p
    // While a drive is being created, its order has not started yet.
    return (
      this.#engine.isShared &&
      !this.#isClosed &&
      !journal.stopped &&
      !replica.isEnded &&
      !replica.isGivenUp &&
      !replica.localLog.isHeld
    )
  }

  #look(): void {
    if (!this.#isAllowed) return
    const { chain } = this.#engine
    // A block with a timestamp in the future may have become valid by now.
    if (chain.best() !== chain.tip) this.#goByBest()
    if (this.#p.journal.stopped) return
    const share = this.#share()
    if (share <= 0) return void this.#end()
    const nowMs = this.#p.timers.nowMs()
    const job = this.#job
    if (job?.share === share && job.template.previous.equals(chain.tip.hash)) {
      if (nowMs - job.sinceMs < Math.min(STALE_MS, job.taken === chain.taken ? Infinity : job.tookMs * REST_TIMES))
        return
    }
    if (nowMs < this.#notBeforeMs) return
    const template = this.#engine.template(this.#p.device.publicKey)
    const tookMs = this.#p.timers.nowMs() - nowMs
    this.#job = { id: ++this.#jobs, template, taken: chain.taken, sinceMs: nowMs, tookMs, share }
    this.#tell({ id: this.#job.id, seal: sealOf(template.header), work: template.work, share })
  }

  /** Reorders changes to follow the best branch. On failure the store stops, so that it never runs half reordered. */
  #goByBest(): void {
    const { inbox, journal } = this.#p
    try {
      inbox.made([])
    } catch (e) {
      if (!journal.stopped) journal.stop(e as Error)
    }
  }

  #tell(job: MineJob): void {
    try {
      this.#worker ??= this.#start()
      this.#worker.postMessage(job)
    } catch (e) {
      this.#failed(e as Error)
    }
  }

  #start(): Worker {
    const worker = startThread(SCRIPT, 'dfs miner', null)
    worker.on(
      'message',
      (found: Found) =>
        void this.#take(found).catch((e: Error) => {
          if (!this.#p.journal.stopped) process.emitWarning(`mining failed: ${e.message}`)
        }),
    )
    worker.on('error', (e: Error) => this.#failed(e))
    return worker
  }

  #failed(e: Error): void {
    this.#worker = this.#job = undefined
    this.#notBeforeMs = this.#p.timers.nowMs() + TRY_AGAIN_MS
    process.emitWarning(`mining failed: ${e.message}`)
  }

  async #end(): Promise<void> {
    const worker = this.#worker
    this.#worker = this.#job = undefined
    if (worker) await endThread(SCRIPT, worker)
  }

  async #take({ id, nonce }: Found): Promise<void> {
    const job = this.#job
    if (job?.id !== id) return
    this.#job = undefined
    const {
      template: { header, heads, previous },
    } = job
    const { journal, device } = this.#p
    // End the entry between files, so that a file that is being created is not separated from its content.
    await journal.whole(() => {
      if (!this.#isAllowed || !this.#engine.chain.tip.hash.equals(previous)) return
      this.#engine.submitNow({ type: 'block', bytes: signBlock(header, nonce, heads, device.secretKey) })
      journal.end()
      this.#goByBest()
      this.found++
    })
    this.#look()
  }
}
