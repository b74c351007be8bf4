/**
 * Joins the requests for chunks that are made in one turn. Each chunk that arrives makes room for one more request, so
 * small chunks would otherwise cost a message each.
 */
import { SENT_IDS, type CancelChunks, type HurryChunks, type Peer, type WantChunks } from '../messages.js'

type Request = WantChunks | HurryChunks | CancelChunks

export class RequestBatches {
  readonly #send: (peer: Peer, request: Request) => void
  readonly #waiting = new Map<Peer, Request[]>()

  constructor(send: (peer: Peer, request: Request) => void) {
    this.#send = send
  }

  /** The requests to one peer keep their order. */
  send(peer: Peer, request: Request): void {
    if (this.#waiting.size === 0) queueMicrotask(() => this.#flush())
    const waiting = this.#waiting.get(peer) ?? []
    const last = waiting.at(-1)
    const isAlike = last?.type === 'wantChunks' && request.type === 'wantChunks' && last.urgency === request.urgency
    if (isAlike && last.ids.length + request.ids.length <= SENT_IDS.value) last.ids.push(...request.ids)
    else this.#waiting.set(peer, [...waiting, request])
  }

  /** Call it when the link has ended. */
  drop(peer: Peer): void {
    this.#waiting.delete(peer)
  }

  #flush(): void {
    const all = [...this.#waiting]
    this.#waiting.clear()
    for (const [peer, requests] of all) for (const request of requests) this.#send(peer, request)
  }
}
