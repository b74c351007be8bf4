/** Lets a storage device ask the full devices which chunks they have freed lately (lib/maintenance/freed-chunks.ts). */
import type { Certificate } from '../keys/certificate.js'
import { SESSION_BYTES, type FreedCursor, type FreedPage } from '../maintenance/freed-chunks.js'
import { within } from '../util/wait.js'
import type { FreedHints, SwarmHost } from './host.js'
import { SENT_IDS, type AskFreed, type Freed, type Peer } from './messages.js'

const ANSWER_MS = 30_000
/** Beyond this, asking about all chunks costs no more, and a device cannot keep a round from ending. */
const MAX_HINTS = 131_072
const NO_CURSOR: FreedCursor = { session: Buffer.alloc(SESSION_BYTES), position: 0 }

/** The buffer of a message may be used again. */
const copy = (bytes: Buffer): Buffer => Buffer.from(bytes)

export interface FreedQueryHost {
  readonly drive: SwarmHost
  readonly peers: ReadonlyMap<Peer, { certificate: Certificate | undefined }>
  send(peer: Peer, m: AskFreed | Freed): void
}

export class FreedQuery {
  readonly #host: FreedQueryHost
  /** How far the list of each full device has been dealt with. */
  readonly #cursors = new Map<Peer, FreedCursor>()
  #asking: { peer: Peer; end(page: FreedPage | undefined): void } | undefined

  constructor(host: FreedQueryHost) {
    this.#host = host
    if (host.drive.garbageCollector) host.drive.garbageCollector.askFreed = () => this.#hints()
  }

  asked(peer: Peer, cursor: FreedCursor): void {
    const { drive, peers } = this.#host
    if (!peers.has(peer) || drive.journal.stopped) return
    const page = drive.freedChunks?.(cursor, SENT_IDS.value)
    this.#host.send(peer, { type: 'freed', ...(page ?? { ...NO_CURSOR, ids: [], hasGap: true, hasMore: false }) })
  }

  answered(peer: Peer, page: FreedPage): void {
    if (this.#asking?.peer === peer) this.#asking.end({ ...page, session: copy(page.session), ids: page.ids.map(copy) })
  }

  down(peer: Peer): void {
    if (this.#asking?.peer === peer) this.#asking.end(undefined)
  }

  close(): void {
    const { garbageCollector } = this.#host.drive
    if (garbageCollector) garbageCollector.askFreed = null
    this.#asking?.end(undefined)
  }

  /** Any of the connected full devices may be the last to free a chunk, so the hints are complete only with all of them. */
  async #hints(): Promise<FreedHints> {
    const full = [...this.#host.peers].filter(([, { certificate }]) => certificate?.role === 'full')
    const reached = new Map<Peer, FreedCursor>()
    const ids: Buffer[] = []
    let isComplete = full.length > 0
    for (const [peer] of full) {
      let page = await this.#ask(peer, this.#cursors.get(peer))
      while (page && !page.hasGap && page.hasMore && page.ids.length > 0 && ids.push(...page.ids) < MAX_HINTS)
        page = await this.#ask(peer, page)
      if (!page || page.hasGap || page.hasMore) isComplete = false
      if (!page) continue
      ids.push(...page.ids)
      reached.set(peer, { session: page.session, position: page.position })
    }
    const confirm = (): void => reached.forEach((cursor, peer) => this.#cursors.set(peer, cursor))
    return { ids: isComplete ? ids : undefined, confirm }
  }

  async #ask(peer: Peer, { session, position } = NO_CURSOR): Promise<FreedPage | undefined> {
    const { drive, peers } = this.#host
    if (!peers.has(peer) || !drive.garbageCollector?.askFreed) return undefined
    const answer = new Promise<FreedPage | undefined>((end) => (this.#asking = { peer, end }))
    this.#host.send(peer, { type: 'askFreed', session, position })
    const page = await within(ANSWER_MS, answer, drive.timers)
    this.#asking = undefined
    return page
  }
}
