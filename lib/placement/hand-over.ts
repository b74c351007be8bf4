/**
 * Before a device leaves, waits until other devices have the data that only this device has. They fetch it on their
 * own. This module finds out what has arrived, by asking the devices that store it permanently (Receipts), and whether
 * the transfer is still making progress.
 */
import type { HandOverOptions, OnlyHere, OnProgress, PeerStatus } from '../api.js'
import type { Timers } from '../clock.js'
import { knob } from '../knobs.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Sole, SoleCopies } from './sole-copies.js'
import type { Reports } from './reports.js'
import type { Files } from '../file/files.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { Port } from '../util/port.js'

/** After this long without progress, the other devices are considered stalled or full. */
export const STALL_MS = 5000
/** Shorter limits for a daemon that is stopped by a signal, because the machine may be shutting down. */
const END_MS = 2000
const END_STALL_MS = 500
const PAUSED_STALL_MS = 1500
const TOLD_MS = 10_000
/** The longest interval between progress checks and reports. */
const LOOK_MS = 100
/** How many chunks are queried at a time, and how long to wait for the answers. */
const PART = knob('hand-over.PART', 2048)
const ANSWER_MS = 2000
/**
 * Interval between passes over all chunks. A device reports a chunk that it receives without being asked, except when
 * it receives many at once.
 */
const PASS_MS = 500
/** Less traffic than this does not count as progress, because links are never completely idle. */
const MOVED_BYTES = 4096

/** What other devices have acknowledged (swarm/receipts.ts). Peers are device ids in hex. */
interface Acknowledgements {
  readonly members: string[]
  hasSaid(peer: string): boolean
  /** Links devices that would store the chunks. Undefined unless one of them is being dialed. */
  reachKeepers(ids: readonly Buffer[], count: number): Promise<void> | undefined
  readonly network: Port<{ keeps(peer: string, id: Buffer): boolean; askWho(peer: string, ids: Buffer[]): void }>
  watch(heard: (ids: readonly Buffer[], isHeld: boolean) => void): () => void
}

export interface HandOverHost {
  readonly timers: Timers
  readonly soles: SoleCopies
  readonly receipts: Acknowledgements
  readonly chunks: ChunkTable
  readonly files: Pick<Files, 'flushAll'>
  readonly journal: Pick<Journal, 'entered'>
  readonly log: Pick<Log, 'headsById'>
  readonly reports: Pick<Reports, 'of'>
  readonly trafficRules: { readonly isPaused: boolean }
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

export class HandOver {
  readonly #p: HandOverHost
  /** When the user was last told that some data exists only on this device. */
  #toldMs = -Infinity

  constructor(parts: HandOverHost) {
    this.#p = parts
  }

  /** See DriveApi.handOver. */
  async run(options: HandOverOptions = {}, onProgress?: OnProgress): Promise<OnlyHere> {
    const { timers, soles, receipts } = this.#p
    if (!soles.hasOthers) return { files: 0, bytes: 0, paths: [], changes: 0, connected: 0 }
    const sole = await this.#give(options, onProgress)
    const left = {
      ...(await soles.files(sole)),
      changes: soles.changes({ skipsStatements: true }),
      connected: receipts.members.length,
    }
    this.#toldMs = left.files > 0 || left.changes > 0 ? timers.nowMs() : -Infinity
    const paused = left.files > 0 ? this.#paused : undefined
    return { ...left, ...(paused && { paused }) }
  }

  get #paused(): OnlyHere['paused'] {
    if (this.#p.trafficRules.isPaused) return 'here'
    const members = this.#p.connection.network?.peers().filter(({ role }) => role !== 'guest') ?? []
    return members.length > 0 && members.every(({ isPaused }) => isPaused) ? 'there' : undefined
  }

  /**
   * Lets transfers in progress finish when the daemon stops unattended. Does nothing if the user was just told what
   * exists only on this device, and chose to leave anyway.
   */
  async end(): Promise<void> {
    const { timers, soles } = this.#p
    if (soles.hasOthers && timers.nowMs() - this.#toldMs > TOLD_MS)
      await this.#give({ limitMs: END_MS, stallMs: END_STALL_MS })
  }

  /** Waits for the transfer, and returns the chunks that are still only on this device. */
  async #give(
    { limitMs = Infinity, stallMs = STALL_MS, signal }: HandOverOptions,
    onProgress?: OnProgress,
  ): Promise<Sole> {
    const { timers, soles, receipts } = this.#p
    const startMs = timers.nowMs()
    await this.#p.files.flushAll()
    await this.#p.journal.entered()
    const logs = this.#p.log.headsById()
    const sole = await soles.find()
    const asking = new Asking(this.#p, sole)
    const { bytes: total } = sole
    const movement = new Movement(this.#p)
    let isNamed = false
    try {
      while (sole.nums.size > 0 || soles.changes() > 0) {
        const nowMs = timers.nowMs()
        asking.next(nowMs)
        if (receipts.members.length === 0 || (!asking.mayBeTaken && soles.changes() === 0)) break
        movement.look(nowMs, sole.nums.size)
        const idleMs = nowMs - movement.lastMs
        // Only names and small files are sent during a pause.
        if (this.#paused && soles.changes() === 0 && idleMs >= PAUSED_STALL_MS) break
        if (signal?.aborted || nowMs - startMs >= limitMs || idleMs >= stallMs) break
        onProgress?.({ phase: 'sending to other devices', done: total - sole.bytes, total, unit: 'bytes' })
        // No device fetches the chunks of files that were deleted meanwhile, so stop waiting for those.
        if (!isNamed && idleMs > PASS_MS) {
          await soles.files(sole)
          isNamed = true
          continue
        }
        await this.#news(asking, Math.min(LOOK_MS, startMs + limitMs - nowMs), signal)
      }
      if (sole.nums.size === 0 && soles.changes() === 0) soles.remember(logs)
      return sole
    } finally {
      asking.end()
    }
  }

  /** Resolves when answers arrive, or after `ms`. */
  #news(asking: Asking, ms: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const go = () => {
        cancel()
        signal?.removeEventListener('abort', go)
        asking.onNews = () => {}
        resolve()
      }
      const cancel = this.#p.timers.after(ms, go)
      signal?.addEventListener('abort', go, { once: true })
      asking.onNews = go
    })
  }
}

/** Asks other devices about the chunks in batches, and removes those that another device has from `sole`. */
class Asking {
  readonly #p: HandOverHost
  readonly #sole: Sole
  readonly #end: () => void
  /** For each chunk id (latin1), the number of peers that have not answered. */
  readonly #open = new Map<string, number>()
  #askedMs = 0
  #cursor = 0
  #passMs = 0
  /** Whether the current pass has found a chunk that some peer would store. */
  #found = false
  mayBeTaken = true
  onNews: () => void = () => {}

  constructor(parts: HandOverHost, sole: Sole) {
    this.#p = parts
    this.#sole = sole
    this.#end = parts.receipts.watch((ids, isHeld) => this.#answered(ids, isHeld))
  }

  end(): void {
    this.#end()
  }

  next(nowMs: number): void {
    const { receipts, chunks, soles, reports } = this.#p
    if (this.#open.size > 0 && nowMs - this.#askedMs < ANSWER_MS) return
    this.#open.clear()
    if (this.#cursor < 0) {
      if (nowMs - this.#passMs < PASS_MS) return
      this.#cursor = 0
    }
    if (this.#cursor === 0) this.#passMs = nowMs
    const peers = receipts.members.filter((peer) => reports.of(peer)?.isFull !== true)
    const asked = new Map<string, Buffer[]>(peers.map((peer) => [peer, []]))
    const { nums } = this.#sole
    while (this.#open.size < PART.value) {
      const num = nums.next(this.#cursor)
      if (num < 0) {
        // A peer that has just connected will say shortly which chunks it stores.
        this.mayBeTaken = this.#found || peers.some((peer) => !receipts.hasSaid(peer))
        this.#found = false
        this.#cursor = -1
        break
      }
      this.#cursor = num + 1
      const known = chunks.identity(num)
      if (!known?.isNeeded) {
        soles.drop(this.#sole, num)
        continue
      }
      const takers = peers.filter((peer) => receipts.network.to.keeps(peer, known.id))
      if (takers.length === 0) {
        if (receipts.reachKeepers([known.id], 1)) this.#found = true
        continue
      }
      this.#found = true
      this.#open.set(known.id.toString('latin1'), takers.length)
      for (const peer of takers) asked.get(peer)!.push(known.id)
    }
    this.#askedMs = nowMs
    for (const [peer, ids] of asked) if (ids.length > 0) receipts.network.to.askWho(peer, ids)
  }

  #answered(ids: readonly Buffer[], isHeld: boolean): void {
    for (const id of ids) {
      const key = id.toString('latin1')
      const open = this.#open.get(key)
      if (isHeld || open === 1) this.#open.delete(key)
      else if (open !== undefined) this.#open.set(key, open - 1)
      if (isHeld) this.#p.soles.drop(this.#sole, this.#p.chunks.findById(id))
    }
    if (isHeld || this.#open.size === 0) this.onNews()
  }
}

/** Tracks when the transfer last made progress. */
class Movement {
  readonly #p: HandOverHost
  #left = Infinity
  #changes = Infinity
  /** The bytes that had been sent to each device at its last progress. */
  readonly #sent = new Map<string, number>()
  lastMs = 0

  constructor(parts: HandOverHost) {
    this.#p = parts
  }

  look(nowMs: number, left: number): void {
    const {
      soles,
      connection: { network },
    } = this.#p
    const changes = soles.changes()
    let hasMoved = left < this.#left || changes < this.#changes
    this.#left = left
    this.#changes = changes
    // A single chunk may take long, so bytes sent count as progress too.
    for (const { device, bytesOut, chunksWaiting, queuedBytes } of network?.peers() ?? []) {
      const sent = this.#sent.get(device)
      if (sent !== undefined && bytesOut < sent + MOVED_BYTES) continue
      this.#sent.set(device, bytesOut)
      if (sent !== undefined && (chunksWaiting > 0 || queuedBytes > 0)) hasMoved = true
    }
    if (hasMoved) this.lastMs = nowMs
  }
}
