/**
 * Makes blocks: has a thread look for the next one, and puts what it finds into this device's log. While others'
 * entries come, the thread gets a new block to look for; that loses nothing, for each hash is as likely to do as the
 * one before.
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
/** How often it is looked whether there is something new to place. */
const LOOK_MS = 1000
const MIN_LOOK_MS = 50
/** A block is not to say that it is much older than it is. */
const STALE_MS = 10_000
/** To prepare a block takes long where much waits. It is prepared anew, with what has come since, after so many times as long. */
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
  /** `taken`: entries that there were. */
  #job: { id: number; template: Template; taken: number; sinceMs: number; tookMs: number; share: number } | undefined
  #jobs = 0
  #notBeforeMs = 0
  #isClosed = false
  /** Blocks that this device has found. */
  found = 0

  /** `share`: how much of a core it may take, from 0 to 1. */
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
    // While a drive is being made, its order has no beginning yet.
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
    // A block from later than now may count by now.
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

  /** Puts changes into the order of the best branch. The store must not go on with a part of that. */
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
          if (!this.#p.journal.stopped) process.emitWarning(`mining: ${e.message}`)
        }),
    )
    worker.on('error', (e) => this.#failed(e))
    return worker
  }

  #failed(e: Error): void {
    this.#worker = this.#job = undefined
    this.#notBeforeMs = this.#p.timers.nowMs() + TRY_AGAIN_MS
    process.emitWarning(`mining: ${e.message}`)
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
    // Files that programs are making just now are not to be cut off from their content.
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
