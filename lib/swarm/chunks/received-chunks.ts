/** Chunks that came from elsewhere are kept: appended to a segment, made durable, and then said to be here. */
import type { Timers } from '../../clock.js'
import { isDfsError } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { Journal } from '../../log/journal.js'
import { ELSEWHERE, type ChunkTable } from '../../store/chunk-table.js'
import type { SegmentStore } from '../../store/segments/segments.js'
import { Signal } from '../../util/signal.js'
import type { Room, RoomUse } from '../../store/room.js'
import type { Space } from '../../store/space.js'
import { delay } from '../../util/wait.js'

/** Sealed bytes that wait for the disk; what comes meanwhile is read and not kept, and fetched again another time. */
const MAX_WAITING_BYTES = 48 << 20
/** Appended together: what a segment takes past the page cache in one go. */
const BATCH_BYTES = knob('received-chunks.BATCH_BYTES', 4 << 20, 1024)
/** Batches under way: while one is made durable the next is written. */
const MAX_BATCHES = 2
/** What comes singly waits so long for more. */
const GATHER_MS = 2
/** Each batch costs two syncs and a commit. After one of so many chunks, but few bytes, the next is gathered for longer. */
const FLOOD = { chunks: 12, bytes: 1 << 20, gatherMs: 30 }

export interface ArrivalsHost {
  readonly chunks: ChunkTable
  readonly store: Pick<SegmentStore, 'append' | 'sync'>
  readonly journal: Journal
  readonly timers: Timers
  /** `guard`: keeps gc from the segments that are written to, until the function given is called. */
  readonly flusher: { guard(): () => void }
  /** `take` throws ENOSPC. */
  readonly space: Pick<Space, 'take' | 'roomMaker'>
  readonly room: Pick<Room, 'admits' | 'refused'>
  readonly files: { readonly dirtyBytes: number }
}

interface Waiting { num: number; sealed: Buffer; done: (isKept: boolean) => void }

export class Arrivals {
  readonly #p: ArrivalsHost
  #waiting: Waiting[] = []
  #bytes = 0
  #waitingBytes = 0
  #floodUntilMs = 0
  #working: Promise<void> | null = null
  #isClosed = false
  /** Told of chunks that are here now, durably but for the index. */
  readonly kept = new Signal<[nums: number[]]>()

  constructor(parts: ArrivalsHost) {
    this.#p = parts
  }

  /** `sealed` is what the chunk's id names. Resolves when its bytes are no longer needed; false: not kept, and nothing is lost but the work. */
  keep(num: number, sealed: Buffer, use: RoomUse = 'background'): Promise<boolean> {
    if (this.#isClosed || this.#p.journal.stopped || this.#bytes + sealed.length > MAX_WAITING_BYTES || !this.#p.space.roomMaker.to.mayKeep(num, this.#bytes + sealed.length)) return Promise.resolve(false)
    if (!this.#p.room.admits(use, sealed.length, this.#waitingBytes)) return Promise.resolve(false)
    this.#bytes += sealed.length
    this.#waitingBytes += sealed.length
    return new Promise<boolean>((done) => {
      this.#waiting.push({ num, sealed, done })
      this.#working ??= this.#run()
    })
  }

  async #run(): Promise<void> {
    const batches = new Set<Promise<void>>()
    // After the caller has taken note of this run.
    await null
    while (this.#waiting.length > 0 || batches.size > 0) {
      if (this.#waiting.length === 0 || batches.size >= MAX_BATCHES) {
        await Promise.race(batches)
        continue
      }
      if (this.#waitingBytes < BATCH_BYTES.value && !this.#isClosed) await delay(this.#p.timers, this.#p.timers.nowMs() < this.#floodUntilMs ? FLOOD.gatherMs : GATHER_MS)
      let bytes = 0
      let n = 0
      while (n < this.#waiting.length && (n === 0 || bytes + this.#waiting[n]!.sealed.length <= BATCH_BYTES.value)) bytes += this.#waiting[n++]!.sealed.length
      this.#waitingBytes -= bytes
      this.#floodUntilMs = n >= FLOOD.chunks && bytes < FLOOD.bytes ? this.#p.timers.nowMs() + 2 * FLOOD.gatherMs : 0
      const batch = this.#batch(this.#waiting.splice(0, n), bytes).finally(() => batches.delete(batch))
      batches.add(batch)
    }
    // With nothing in between: what comes from here on begins anew.
    this.#working = null
  }

  async #batch(batch: Waiting[], bytes: number): Promise<void> {
    let kept = false
    try {
      await this.#store(batch, bytes)
      kept = true
    } catch (e) {
      if (isDfsError(e, 'ENOSPC')) this.#p.room.refused(batch[0]!.sealed.length, bytes)
      // A full disk is no fault, and a store that has stopped says so itself.
      if (!isDfsError(e, 'ENOSPC') && !isDfsError(e, 'STORE_STOPPED')) process.emitWarning(`cannot store received chunks: ${(e as Error).message}`)
    }
    this.#bytes -= bytes
    for (const w of batch) w.done(kept)
  }

  async #store(batch: Waiting[], bytes: number): Promise<void> {
    const { chunks, store, journal } = this.#p
    const fresh = batch.flatMap((w) => {
      const known = chunks.identity(w.num)
      return known ? [{ num: w.num, id: known.id, plainLength: known.len, sealed: w.sealed }] : []
    })
    if (fresh.length === 0) return
    this.#p.space.take(bytes, this.#p.files.dirtyBytes)
    const done = this.#p.flusher.guard()
    try {
      const places = await store.append(fresh)
      await store.sync()
      if (journal.stopped) return
      const here: number[] = []
      fresh.forEach(({ num }, i) => {
        const now = chunks.placeOf(num)
        if (!now || (now.seg !== ELSEWHERE && !chunks.bad.has(num))) return
        chunks.move(num, places[i]!.segment, places[i]!.offset)
        chunks.stored.emit(num)
        here.push(num)
      })
      if (here.length === 0) return
      journal.touched()
      this.kept.emit(here)
    } finally {
      done()
    }
  }

  /** What is under way ends. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#working
  }
}
