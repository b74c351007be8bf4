/**
 * Decides when to request the new chunks of other devices on a drive with many devices.
 *
 * A new chunk is at first only on its author, so asking other peers for it would be in vain. It is held back until a
 * peer announces it. The author's own peers fetch small chunks at once. They divide the large ones among themselves by
 * the chunks' ids, so the author sends each only once, and they get the rest from each other.
 *
 * Two timeouts cover peers that do not do their part. A peer of the author that has had nothing to fetch for a while
 * takes over chunks of the others. And when no chunk of an author has been announced for a while, its chunks are
 * released, and requested from any peer like all other missing chunks.
 */
import { knob } from '../../knobs.js'
import { sealedLength } from '../../seal/chunk.js'
import { keyOf, type Peer } from '../messages.js'
import type { WantedChunk } from './chunk-exchange.js'
import type { KnownHolders } from './known-holders.js'

/** A chunk up to this size is not worth dividing. */
const SMALL_BYTES = 32 * 1024
/** Further chunks are not held back. KnownHolders remembers no more either. */
const MAX_CHUNKS = knob('spreading.MAX_CHUNKS', 65_536)
/** Requests to authors at a time. More would hold up the chunks that other peers have announced. */
const MAX_FROM_AUTHORS = 32
/** Chunks that are taken over at a time. */
const TAKEN_OVER = 8
/** Both timeouts grow with the number of devices, because chunks need more hops and announcements are gathered longer. */
const PATIENCE_MS = 1000
const PATIENCE_MS_PER_DEVICE = 250

export interface NewChunk {
  readonly id: Buffer
  /** Plaintext bytes. 0 on a storage device, which does not know them. */
  readonly len: number
  /** The size of its file, if known. */
  readonly fileBytes?: number
}

export interface SpreadingHost {
  readonly self: Peer
  readonly known: KnownHolders
  nowMs(): number
  random(): number
  devices(): number
  /** See mesh/inflow.ts. */
  roundMs(): number
  isLinked(peer: Peer): boolean
  /** The peers of an author that fetch everything, including this device. */
  sharers(author: Peer): Peer[]
  isWanted(id: Buffer): boolean
  /** The chunk can be requested now. */
  available(chunk: NewChunk): void
}

interface Author {
  /** By `keyOf`. */
  readonly held: Map<string, NewChunk>
  /** When one of its chunks was last announced or received. */
  movedMs: number
  /** For how long this device has had nothing to fetch while chunks were held back. */
  idleMs: number
}

export class Spreading {
  readonly #host: SpreadingHost
  readonly #authors = new Map<Peer, Author>()
  /** The author of each chunk that is held back or queued. */
  readonly #chunks = new Map<string, Author>()
  /** Chunks that a peer has announced, and small ones. */
  readonly #ready = new Map<string, NewChunk>()
  /** Large chunks that this device is to fetch from their authors. */
  readonly #share = new Map<string, NewChunk>()
  #fromAuthors: Buffer[] = []
  #tickedMs = 0

  constructor(host: SpreadingHost) {
    this.#host = host
  }

  /** Whether the chunk is held back or queued here, and must not be requested otherwise. */
  has(id: Buffer): boolean {
    return this.#chunks.size > 0 && this.#chunks.has(keyOf(id))
  }

  /** Whether chunks are held back, so that `tick` has work to do. */
  get isWaiting(): boolean {
    return [...this.#authors.values()].some(({ held }) => held.size > 0)
  }

  get held(): Buffer[] {
    return [...this.#authors.values()].flatMap(({ held }) => [...held.values()].map(({ id }) => id))
  }

  /** An entry of `by` refers to chunks that this device lacks. Returns false if there was no room for all of them. */
  named(by: Peer, chunks: readonly NewChunk[]): boolean {
    const host = this.#host
    const author = this.#authors.get(by) ?? { held: new Map(), movedMs: 0, idleMs: 0 }
    this.#authors.set(by, author)
    if (author.held.size === 0) Object.assign(author, { movedMs: host.nowMs(), idleMs: 0 })
    const isLinked = host.isLinked(by)
    const sharers = isLinked && chunks.some(isLarge) ? host.sharers(by) : []
    for (const chunk of chunks) {
      const key = keyOf(chunk.id)
      if (this.#chunks.has(key)) continue
      if (this.#chunks.size >= MAX_CHUNKS.value) return false
      this.#chunks.set(key, author)
      const isAnnounced = host.known.of(chunk.id).some((peer) => peer !== by && host.isLinked(peer))
      if (isAnnounced && isLarge(chunk)) host.known.remove(by, chunk.id)
      if (isAnnounced || (isLinked && !isLarge(chunk))) this.#queue(this.#ready, chunk)
      else if (isLinked && sharerOf(chunk.id, sharers) === host.self) this.#queue(this.#share, chunk)
      else author.held.set(key, chunk)
    }
    return true
  }

  /** A peer has announced a chunk. Returns false if the chunk is not held back or queued here. */
  announced(peer: Peer, id: Buffer): boolean {
    const key = keyOf(id)
    const author = this.#chunks.get(key)
    const chunk = author?.held.get(key) ?? this.#share.get(key)
    if (!author || !chunk) return author !== undefined
    author.movedMs = this.#host.nowMs()
    author.held.delete(key)
    this.#share.delete(key)
    if (isLarge(chunk)) {
      for (const other of this.#host.known.of(id))
        if (other !== peer && this.#authors.get(other) === author) this.#host.known.remove(other, id)
    }
    this.#queue(this.#ready, chunk)
    return true
  }

  /** Queues a missing chunk that a peer has announced, and that was not held back. */
  found(chunk: NewChunk): void {
    if (this.#ready.size < MAX_CHUNKS.value) this.#queue(this.#ready, chunk)
  }

  /** A peer asks whether this device has these chunks. If it is their author, it is waiting for copies. */
  asked(peer: Peer, ids: readonly Buffer[]): void {
    const held = this.#authors.get(peer)?.held
    for (const key of held?.size ? ids.map(keyOf) : []) this.#takeOver(held!, key)
  }

  arrived(id: Buffer): void {
    if (this.#chunks.size === 0) return
    const key = keyOf(id)
    this.#chunks.get(key)?.held.delete(key)
    for (const map of [this.#chunks, this.#ready, this.#share]) map.delete(key)
  }

  /** Takes up to `limit` chunks from the queues. */
  next(limit: number): WantedChunk[] {
    if (this.#ready.size + this.#share.size === 0) return []
    this.#fromAuthors = this.#fromAuthors.filter((id) => this.#host.isWanted(id))
    const share = this.#take(this.#share, Math.min(limit, MAX_FROM_AUTHORS - this.#fromAuthors.length))
    this.#fromAuthors.push(...share.map(({ id }) => id))
    return [...this.#take(this.#ready, limit - share.length), ...share]
  }

  /** `isIdle`: no chunk is being fetched. Returns true if chunks were released. */
  tick(isIdle: boolean): boolean {
    const host = this.#host
    const nowMs = host.nowMs()
    const elapsedMs = nowMs - this.#tickedMs
    this.#tickedMs = nowMs
    const patienceMs = PATIENCE_MS + PATIENCE_MS_PER_DEVICE * host.devices() + host.roundMs()
    let hasReleased = false
    for (const [peer, author] of this.#authors) {
      const { held } = author
      if (held.size === 0) continue
      if (isIdle) author.idleMs += Math.min(elapsedMs, nowMs - author.movedMs)
      if (host.isLinked(peer) && !isIdle) continue
      if (host.isLinked(peer) && author.idleMs >= patienceMs) {
        const keys = [...held.keys()]
        const from = Math.floor(host.random() * keys.length)
        // The next chunks follow without another wait, as long as the author delivers.
        for (let i = 0; i < Math.max(TAKEN_OVER, keys.length / 8); i++)
          this.#takeOver(held, keys[(from + i) % keys.length])
      } else if (!host.isLinked(peer) && nowMs - author.movedMs >= patienceMs) {
        for (const key of held.keys()) this.#chunks.delete(key)
        held.clear()
        hasReleased = true
      }
    }
    return hasReleased
  }

  #takeOver(held: Map<string, NewChunk>, key: string): void {
    const chunk = held.get(key)
    if (held.delete(key)) this.#queue(this.#share, chunk!)
  }

  #queue(queue: Map<string, NewChunk>, chunk: NewChunk): void {
    queue.set(keyOf(chunk.id), chunk)
    this.#host.available(chunk)
  }

  #take(queue: Map<string, NewChunk>, limit: number): WantedChunk[] {
    const taken: WantedChunk[] = []
    for (const [key, { id, len }] of queue) {
      if (taken.length >= limit) break
      queue.delete(key)
      this.#chunks.delete(key)
      taken.push({ id, ...(len > 0 && { sealedBytes: sealedLength(len) }) })
    }
    return taken
  }
}

function isLarge({ len }: NewChunk): boolean {
  return len === 0 || len > SMALL_BYTES
}

/** Rendezvous hashing: peers that disagree about one sharer still agree about most chunks. */
function sharerOf(id: Buffer, sharers: readonly Peer[]): Peer | undefined {
  let best: Peer | undefined
  let bestScore = -1
  for (const peer of sharers) {
    const mixed = Math.imul(id.readInt32LE(4) ^ parseInt(peer.slice(0, 8), 16), 0x9e3779b1)
    const score = Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b) >>> 0
    if (score > bestScore) [best, bestScore] = [peer, score]
  }
  return best
}
