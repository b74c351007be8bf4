/**
 * Decides when a chunk may be requested or served, given the pauses of this device and its peers, and this device's
 * bandwidth limits.
 *
 * A pause holds back the ranks `pin` and `background` in both directions. A paused device keeps such requests queued
 * instead of refusing them, because a refusal says that it lacks the chunk. Queries and proofs of possession are not
 * affected, so other devices neither doubt it nor count on chunks that it does not have.
 *
 * A download limit spaces the requests. An upload limit keeps the links' queues short, and ../net/link-limit.ts paces
 * their packets. Readers have buckets of their own, so they never wait for the debt of background transfers.
 */
import type { Timers } from '../../clock.js'
import { CHUNK_AVERAGE_BYTES } from '../../limits.js'
import { Bucket } from '../../traffic/bucket.js'
import type { TrafficRules } from '../../traffic/traffic-rules.js'
import { Alarm } from '../../util/alarm.js'
import type { Peer, PeerTraffic, Urgency } from '../messages.js'
import { isOnLan, parseAddress } from '../net/address.js'
import { RANK, type Rank } from './wants.js'

/** The longest that a limit delays a reader's chunk. At a very low limit, a read exceeds it rather than time out. */
const READER_DEBT = { ms: 2000, bytes: 0 }
/** A limited link is given chunks until its queue takes this long to send. */
const QUEUE_MS = 250
/** No chunk is admitted while other traffic has put the device this far over its limit. */
const MAX_DEBT_MS = 500
/** Bounds of the time after which chunks that a limit has held back are considered again. */
const MIN_WAKE_MS = 5
const MAX_WAKE_MS = 50

export interface TrafficLinks {
  queuedBytes(peer: Peer): number
  /** The peer's HOST:PORT. */
  addressOf?(peer: Peer): string | undefined
}

export interface ChunkTrafficHost {
  readonly timers: Timers
  /** Absent: this device is never paused or limited. */
  readonly trafficRules?: Pick<TrafficRules, 'isPaused' | 'holdsDownloads' | 'up' | 'down' | 'changed'>
}

const UNRESTRICTED: PeerTraffic = { isPaused: false, isLimited: false }

export class ChunkTraffic {
  readonly #rules: ChunkTrafficHost['trafficRules']
  readonly #links: TrafficLinks
  readonly #wake: () => void
  readonly #alarm: Alarm
  /** What each peer has told. Undefined until its first status. */
  readonly #peers = new Map<Peer, PeerTraffic | undefined>()
  /** Charged when a chunk is requested. The device's own bucket is charged only when it arrives. */
  readonly #asked = new Bucket()
  readonly #askedForReaders = new Bucket({ maxDebt: READER_DEBT })
  readonly #servedToReaders = new Bucket({ maxDebt: READER_DEBT })
  readonly #stopListening: (() => void) | undefined

  /** `wake`: chunks that were held back may be allowed now. `changed`: this device's pause or limits have changed. */
  constructor(host: ChunkTrafficHost, links: TrafficLinks, on: { wake: () => void; changed: () => void }) {
    this.#rules = host.trafficRules
    this.#links = links
    this.#wake = on.wake
    this.#alarm = new Alarm(host.timers)
    this.#takeRates()
    this.#stopListening = this.#rules?.changed.on(() => {
      this.#takeRates()
      on.changed()
    })
  }

  close(): void {
    this.#alarm.close()
    this.#stopListening?.()
  }

  peerUp(peer: Peer): void {
    this.#peers.set(peer, undefined)
  }

  peerDown(peer: Peer): void {
    this.#peers.delete(peer)
  }

  /** What to tell a peer in a status message. Undefined if there is nothing to tell. */
  stateFor(peer: Peer): PeerTraffic | undefined {
    const state = { isPaused: this.#rules?.isPaused ?? false, isLimited: this.isUploadLimited(peer) }
    return state.isPaused || state.isLimited ? state : undefined
  }

  /** Notes what a peer's status says. Returns whether that is new. */
  told(peer: Peer, traffic = UNRESTRICTED): boolean {
    const state = this.#peers.get(peer)
    if (!this.#peers.has(peer) || (state?.isPaused === traffic.isPaused && state.isLimited === traffic.isLimited))
      return false
    this.#peers.set(peer, traffic)
    return true
  }

  isPeerPaused(peer: Peer): boolean {
    return this.#peers.get(peer)?.isPaused ?? false
  }

  /** Whether this device or the peer is paused. */
  isPausedWith(peer: Peer): boolean {
    return this.#rules?.isPaused === true || this.isPeerPaused(peer)
  }

  // --- requesting -------------------------------------------------------------

  /** Whether a pause rules the peer out as a source of chunks of this rank. */
  excludes(peer: Peer, rank: Rank): boolean {
    return rank >= RANK.pin && (this.#rules?.holdsDownloads === true || this.#peers.get(peer)?.isPaused !== false)
  }

  /** Whether a pause rules out any peer for background work. */
  get hasExcludedPeer(): boolean {
    return [...this.#peers.keys()].some((peer) => this.excludes(peer, RANK.pin))
  }

  /** Whether the download limit allows another request now. If not, `wake` follows. */
  mayAsk(peer: Peer, rank: Rank): boolean {
    const down = this.#rules?.down
    if (!down || !this.#covers(down, peer)) return true
    const waitMs =
      rank === RANK.reader ? this.#askedForReaders.debtMs : Math.max(this.#asked.debtMs, down.debtMs - MAX_DEBT_MS)
    return this.#isOver(waitMs)
  }

  get isDownloadLimited(): boolean {
    return this.#asked.bytesPerS > 0
  }

  /** Charges a request. A negative amount corrects an earlier charge. */
  asked(peer: Peer, rank: Rank, bytes: number): void {
    if (!this.#rules || !this.#covers(this.#rules.down, peer)) return
    this.#asked.take(bytes)
    if (rank === RANK.reader) this.#askedForReaders.take(bytes)
  }

  /** Whether the peer's upload limit may be the reason why it sends nothing for a long time. */
  isSlowed(peer: Peer): boolean {
    return this.#peers.get(peer)?.isLimited ?? false
  }

  /**
   * The urgency for small content that overtakes the rest (small-first.ts), or undefined if no peer could be asked. No
   * program waits for it, so it gets a reader's privileges only where these do not bypass a pause or a limit.
   */
  get smallUrgency(): Urgency | undefined {
    const peers = [...this.#peers.keys()]
    if (this.hasExcludedPeer) return peers.every((peer) => this.excludes(peer, RANK.pin)) ? undefined : 'pin'
    return this.#asked.bytesPerS > 0 || peers.some((peer) => this.isSlowed(peer)) ? 'ahead' : 'reader'
  }

  // --- serving ----------------------------------------------------------------

  isUploadLimited(peer: Peer): boolean {
    return this.#rules !== undefined && this.#covers(this.#rules.up, peer)
  }

  /** `reading`: chunks that are being read for the peer. If a limit holds the chunk back, `wake` follows. */
  mayServe(peer: Peer, rank: Rank, reading: number): boolean {
    if (!this.#rules) return true
    const { isPaused, up } = this.#rules
    if (isPaused && rank >= RANK.pin) return false
    if (!this.#covers(up, peer)) return true
    if (rank === RANK.reader) return this.#isOver(this.#servedToReaders.debtMs)
    const queuedBytes = this.#links.queuedBytes(peer) + reading * CHUNK_AVERAGE_BYTES
    return this.#isOver(Math.max((1000 * queuedBytes) / up.bytesPerS - QUEUE_MS, up.debtMs - MAX_DEBT_MS))
  }

  /** `bytes` is asked only if the chunk has to be charged. */
  serving(peer: Peer, rank: Rank, bytes: () => number): void {
    if (rank === RANK.reader && this.isUploadLimited(peer)) this.#servedToReaders.take(bytes())
  }

  /** Whether a wait is over. If it is not, arranges for `wake` to be called. */
  #isOver(waitMs: number): boolean {
    if (waitMs <= 0) return true
    if (!this.#alarm.isSet) this.#alarm.after(Math.min(MAX_WAKE_MS, Math.max(MIN_WAKE_MS, waitMs)), this.#wake)
    return false
  }

  #covers(bucket: Bucket, peer: Peer): boolean {
    return (
      bucket.bytesPerS > 0 &&
      bucket.covers(() => {
        const address = this.#links.addressOf?.(peer)
        return address !== undefined && isOnLan(parseAddress(address).host)
      })
    )
  }

  #takeRates(): void {
    this.#asked.bytesPerS = this.#askedForReaders.bytesPerS = this.#rules?.down.bytesPerS ?? 0
    this.#servedToReaders.bytesPerS = this.#rules?.up.bytesPerS ?? 0
  }
}
