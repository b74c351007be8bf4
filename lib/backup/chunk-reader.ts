/** Reads verified, sealed chunks for a backup: from the store, from its back end, or from other devices. */
import type { Timers } from '../clock.js'
import { Fetch, type ChunkSource } from '../file/fetch.js'
import type { Journal } from '../log/journal.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import { isUnreachable } from '../store/backends/unreachable.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Receipts } from '../swarm/receipts.js'
import { pauseReason, type PausesHost } from '../traffic/paused-devices.js'
import { untilAborted } from '../util/until-aborted.js'
import { isDamage } from '../util/damage.js'

/** Chunks that are at most this far apart in a segment are read together. */
const MAX_GAP_BYTES = 8192
const ANSWER_MS = 10_000

export interface ChunkReaderHost extends PausesHost {
  readonly timers: Timers
  readonly chunks: ChunkTable
  readonly store: Pick<SegmentStore, 'read' | 'isHere'>
  readonly journal: Journal
  readonly source: ChunkSource
  readonly readDeadlineMs: number
  readonly receipts: Pick<Receipts, 'peers' | 'poll'>
}

/** A row of the table of chunks. */
export interface ChunkPlace {
  num: number
  id: Buffer
  len: number
  seg: number
  off: number
}

const endOf = ({ off, len }: ChunkPlace): number => off + sealedLength(len)

/** The failed requests of a run. Each has cost a timeout, so the run asks for less and less. */
export interface Shortage {
  /** Why the first chunk was unavailable. From then on, a chunk is requested only if a device says that it has it. */
  why?: string
  /** Even such a request has failed, so no more are made. */
  isHopeless?: boolean
}

export class ChunkReader {
  readonly #shortage: Shortage
  readonly #host: ChunkReaderHost
  readonly #signal: AbortSignal
  readonly #fetches = new Set<Fetch>()
  #arrivedMs = -Infinity
  #backendFailure: string | undefined

  constructor(host: ChunkReaderHost, signal: AbortSignal, shortage: Shortage = {}) {
    this.#shortage = shortage
    this.#host = host
    this.#signal = signal
    signal.addEventListener('abort', this.close)
  }

  /** Gives up the requests to other devices. */
  readonly close = (): void => {
    this.#signal.removeEventListener('abort', this.close)
    for (const fetch of this.#fetches) fetch.giveUp()
  }

  /** Returns undefined for each chunk that is unavailable. Only required chunks are fetched from other devices. */
  async read(places: readonly ChunkPlace[], required: { has(num: number): boolean }): Promise<(Buffer | undefined)[]> {
    const found: (Buffer | undefined)[] = []
    for (let first = 0; first < places.length; first = found.length) {
      let end = first + 1
      while (end < places.length && follows(places[end - 1], places[end])) end++
      found.push(...(await this.#readRun(places.slice(first, end))))
    }
    const absent = [...places.keys()].filter((i) => !found[i] && required.has(places[i].num))
    const offered = this.#shortage.why === undefined ? undefined : await this.#offered(absent.map((i) => places[i].id))
    const asked = absent.filter((i) => offered?.has(places[i].id.toString('latin1')) ?? true)
    await Promise.all(asked.map(async (i) => (found[i] = await this.#fetch(places[i]))))
    if (offered && asked.length > 0 && !asked.some((i) => found[i])) this.#shortage.isHopeless = true
    this.#signal.throwIfAborted()
    return found
  }

  /** Those of the ids that a connected device has, in latin1. */
  async #offered(ids: Buffer[]): Promise<Set<string>> {
    const { receipts, timers } = this.#host
    if (ids.length === 0 || this.#shortage.isHopeless) return new Set()
    const askedMs = timers.nowMs()
    const { held } = await untilAborted(this.#signal, receipts.poll(receipts.peers, ids, ANSWER_MS))
    if (held.size === 0 && timers.nowMs() - askedMs > ANSWER_MS / 2) this.#shortage.isHopeless = true
    return held
  }

  async #readRun(run: ChunkPlace[]): Promise<(Buffer | undefined)[]> {
    const [{ seg, off }] = run
    const bytes = seg > 0 ? await this.#readSegment(seg, off, endOf(run.at(-1)!) - off) : undefined
    const found: (Buffer | undefined)[] = []
    for (const place of run) {
      const sealed = bytes?.subarray(place.off - off, endOf(place) - off)
      found.push(sealed && chunkId(sealed).equals(place.id) ? sealed : await this.#readAlone(place))
    }
    return found
  }

  /** Looks the chunk up again, because compaction or eviction may have moved it. */
  async #readAlone(place: ChunkPlace): Promise<Buffer | undefined> {
    const { chunks, store, journal } = this.#host
    const row = chunks.get(place.num)
    if (!row || row.seg === ELSEWHERE) return undefined
    const wasHere = row.seg === 0 || store.isHere(row.seg)
    const sealed =
      row.seg === 0 ? chunks.inlineData(row.num) : await this.#readSegment(row.seg, row.off, sealedLength(row.len))
    if (sealed && chunkId(sealed).equals(place.id)) return sealed
    const now = chunks.get(place.num)
    const hasLeft = wasHere && row.seg > 0 && !store.isHere(row.seg)
    if (now?.seg !== row.seg || now.off !== row.off || hasLeft) return this.#readAlone(place)
    if ((sealed || row.seg === 0) && !journal.stopped) {
      chunks.bad.add(place.num)
      journal.touched('derived')
    }
    return undefined
  }

  /** Returns no bytes if the segment is damaged, and undefined if it cannot be read for another reason. */
  async #readSegment(segment: number, offset: number, length: number): Promise<Buffer | undefined> {
    const { store } = this.#host
    this.#signal.throwIfAborted()
    if (this.#backendFailure !== undefined && !store.isHere(segment)) return undefined
    try {
      const reading = store.read(segment, offset, length)
      // A back end may hang.
      return await (store.isHere(segment) ? reading : untilAborted(this.#signal, reading))
    } catch (error) {
      this.#signal.throwIfAborted()
      if (isUnreachable(error)) this.#backendFailure = (error as Error).message
      return isDamage(error) ? Buffer.alloc(0) : undefined
    }
  }

  async #fetch({ num, id, len }: ChunkPlace): Promise<Buffer | undefined> {
    const { timers, chunks, source, readDeadlineMs } = this.#host
    if (this.#signal.aborted) return undefined
    const fetch = new Fetch(inBackground(source), id, sealedLength(len))
    // On a slow link, a chunk may wait for a long time behind the others.
    const wait = (): void =>
      fetch.ahead(readDeadlineMs, () => (timers.nowMs() - this.#arrivedMs < readDeadlineMs ? wait() : fetch.giveUp()))
    this.#fetches.add(fetch)
    wait()
    try {
      // The source reuses its buffer.
      const sealed = Buffer.from(await fetch.sealed)
      this.#arrivedMs = timers.nowMs()
      return sealed
    } catch {
      const here = chunks.bad.has(num) ? 'the data on this device is damaged' : 'the data is not on this device'
      const paused = pauseReason(this.#host)
      this.#shortage.why ??= `${this.#backendFailure ?? here}, and ${paused ?? 'no connected device has sent it'}`
      return undefined
    } finally {
      this.#fetches.delete(fetch)
    }
  }
}

/** Marks the requests as background work, which a paused device does not serve (ChunkSwarm.fetch). */
function inBackground(source: ChunkSource): ChunkSource {
  return {
    isVerified: source.isVerified,
    fetch: (id, how) => source.fetch(id, Object.assign({ isBackground: true }, how)),
  }
}

function follows(previous: ChunkPlace, next: ChunkPlace): boolean {
  const gapBytes = next.off - endOf(previous)
  return next.seg > 0 && next.seg === previous.seg && gapBytes >= 0 && gapBytes <= MAX_GAP_BYTES
}
