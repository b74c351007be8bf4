/** Fetches and stores chunks that a peer asks this device to hold (../temporary-holders.ts), whatever its share is. */
import type { Timers } from '../../clock.js'
import { knob } from '../../knobs.js'
import { keyOf, type Peer } from '../messages.js'

/** Requests beyond these are ignored. The peer asks again when its wait stalls. */
const MAX_REQUESTS = 32_768
/** Chunks that are being fetched or stored at a time. */
const MAX_FETCHING = knob('hold-requests.MAX_FETCHING', 16)
/** A chunk that arrives is not stored if the disk is busy, or the cache is full. */
const MAX_ATTEMPTS = 3
/** Requests are dropped once none has come or been fulfilled for this long. Their peers have given up by then. */
const IDLE_MS = 60_000

export interface HoldRequestsHost {
  readonly timers: Pick<Timers, 'nowMs' | 'soon'>
  /** 'unknown': the entry that names the chunk has not been applied yet. */
  stateOf(id: Buffer): 'unknown' | 'absent' | 'storing' | 'here'
  /** False if this device is paused, or has no room. */
  mayTake(id: Buffer): boolean
  /** Resolves when the chunk has arrived, before it is stored. */
  fetch(id: Buffer, signal: AbortSignal): Promise<unknown>
  /** Tells the peer once the chunks are durable. */
  confirm(peer: Peer, ids: Buffer[]): void
  refuse(peer: Peer): void
}

interface Request {
  readonly id: Buffer
  readonly peers: Set<Peer>
  readonly sinceMs: number
  fetching?: AbortController | undefined
  attempts: number
}

export class HoldRequests {
  readonly #host: HoldRequestsHost
  readonly #requests = new Map<string, Request>()
  #fulfilledMs = 0
  #isReviewDue = false

  constructor(host: HoldRequestsHost) {
    this.#host = host
  }

  asked(peer: Peer, ids: readonly Buffer[]): void {
    const sinceMs = this.#host.timers.nowMs()
    for (const id of ids) {
      const request = this.#requests.get(keyOf(id))
      if (request) request.peers.add(peer)
      else if (this.#requests.size < MAX_REQUESTS)
        this.#requests.set(keyOf(id), { id: Buffer.from(id), peers: new Set([peer]), sinceMs, attempts: 0 })
    }
    this.wake()
  }

  forget(peer: Peer): void {
    for (const request of this.#requests.values())
      if (request.peers.delete(peer) && request.peers.size === 0) this.#drop(request)
  }

  /** Call it when entries were applied or chunks stored, and regularly. */
  wake(): void {
    if (this.#isReviewDue || this.#requests.size === 0) return
    this.#isReviewDue = true
    this.#host.timers.soon(() => {
      this.#isReviewDue = false
      this.#review()
    })
  }

  close(): void {
    for (const request of this.#requests.values()) this.#drop(request)
  }

  #review(): void {
    const host = this.#host
    const nowMs = host.timers.nowMs()
    const held: { peer: Peer; id: Buffer }[] = []
    const refused = new Set<Peer>()
    let busy = 0
    for (const request of this.#requests.values()) {
      if (busy >= MAX_FETCHING.value) break
      const { id, peers } = request
      const state = host.stateOf(id)
      if (state === 'here') {
        for (const peer of peers) held.push({ peer, id })
        this.#fulfilledMs = nowMs
        this.#drop(request)
      } else if (state === 'storing') {
        busy++
      } else if (request.attempts >= MAX_ATTEMPTS || !host.mayTake(id)) {
        for (const peer of peers) refused.add(peer)
      } else if (
        nowMs - (state === 'unknown' ? request.sinceMs : Math.max(request.sinceMs, this.#fulfilledMs)) >
        IDLE_MS
      ) {
        this.#drop(request)
      } else if (state === 'absent') {
        busy++
        if (!request.fetching) this.#fetch(request)
      }
    }
    for (const [peer, list] of Map.groupBy(held, ({ peer }) => peer))
      host.confirm(
        peer,
        list.map(({ id }) => id),
      )
    for (const peer of refused) {
      this.forget(peer)
      host.refuse(peer)
    }
  }

  #fetch(request: Request): void {
    request.fetching = new AbortController()
    const ended = (): void => {
      request.fetching = undefined
      request.attempts++
      this.wake()
    }
    this.#host.fetch(request.id, request.fetching.signal).then(ended, ended)
  }

  #drop({ id, fetching }: Request): void {
    this.#requests.delete(keyOf(id))
    fetching?.abort()
  }
}
