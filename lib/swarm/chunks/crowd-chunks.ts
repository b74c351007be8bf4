/** Applies the rules for drives with many devices to the exchange of chunks. On a small drive it changes nothing. */
import { isStoring } from '../../placement/report.js'
import type { SwarmHost } from '../host.js'
import { Gatherer } from '../mesh/gatherer.js'
import type { Mesh } from '../mesh/mesh.js'
import type { Peer, Urgency } from '../messages.js'
import { HolderSearch } from './holder-search.js'
import type { KnownHolders } from './known-holders.js'
import { Spreading, type NewChunk } from './spreading.js'

/** For this long after its first link, a device is catching up: its peers have the chunks, and will not announce them. */
const CATCH_UP_MS = 3000
/** A peer that has asked about chunks within this time may be waiting for the announcement. */
const AWAITED_MS = 2000

export interface CrowdChunksHost {
  readonly drive: SwarmHost
  readonly mesh: Mesh
  readonly known: KnownHolders
  readonly peers: ReadonlySet<Peer>
  isPaused(peer: Peer): boolean
  keeps(peer: Peer, id: Buffer): boolean
  isLacking(id: Buffer): boolean
  isWanted(id: Buffer): boolean
  /** The chunk can be requested now. */
  available(chunk: NewChunk): void
  /** Tells the peers which chunks have been stored. */
  announce(): void
}

export class CrowdChunks {
  readonly spreading: Spreading
  readonly search: HolderSearch
  readonly #host: CrowdChunksHost
  readonly #announcing: Gatherer
  #linkedMs = 0
  #askedMs = -Infinity

  constructor(host: CrowdChunksHost) {
    const { drive, mesh, known, peers, isWanted, available } = host
    const self = drive.device.publicKey.toString('hex')
    this.#host = host
    this.#announcing = new Gatherer(drive.timers, () => this.#gatherMs, host.announce)
    this.search = new HolderSearch({
      drive,
      mesh,
      known,
      keepers: (id) => [...peers].filter((peer) => host.keeps(peer, id)),
    })
    this.spreading = new Spreading({
      self,
      known,
      isWanted,
      available,
      nowMs: () => drive.timers.nowMs(),
      random: drive.random ?? Math.random,
      devices: () => mesh.size,
      roundMs: () => drive.journal.roundMs,
      isLinked: (peer) => peers.has(peer),
      sharers: (author) => [self, ...[...(mesh.linksOf(author) ?? [])].filter((one) => this.#fetchesAll(one))],
    })
  }

  /** Returns the chunks to ask the new peer about, because it may have got them before the link came up. */
  peerUp(): Buffer[] {
    if (this.#host.peers.size === 1) this.#linkedMs = this.#nowMs()
    return this.spreading.held
  }

  /** Entries of an author refer to these chunks. Returns true if the table of chunks has to be searched for missing ones. */
  named(author: Peer, chunks: readonly NewChunk[]): boolean {
    const { drive, mesh, known, isLacking, available } = this.#host
    for (const { id } of chunks) known.add(author, id)
    const plan = drive.ownShare?.plan
    const keepsEverything = drive.cache?.keepsEverything ?? true
    if (mesh.isCrowd && !plan && keepsEverything && this.#nowMs() - this.#linkedMs >= CATCH_UP_MS) {
      const lacking = chunks.filter(({ id }) => isLacking(id))
      return !this.spreading.named(author, lacking)
    }
    if (plan && mesh.hasIndirect && chunks.some(({ id }) => plan.isMine(id))) void mesh.reach([author])
    for (const chunk of chunks) available(chunk)
    return true
  }

  /** A peer has said that it has these chunks. Returns true if some may have been queued. */
  announced(peer: Peer, ids: readonly Buffer[]): boolean {
    const { drive, mesh, isLacking, isWanted } = this.#host
    if (!mesh.isCrowd && !this.spreading.isWaiting) return false
    // Under a plan, chunks are fetched in the order and at the rate that the plan's queue gives.
    const takesOthers = !drive.ownShare?.plan && !drive.cache?.isFull
    for (const id of ids) {
      if (this.spreading.announced(peer, id) || !takesOthers || isWanted(id) || !isLacking(id)) continue
      const { len, isNeeded } = drive.chunks.identity(drive.chunks.findById(id))!
      if (isNeeded) this.spreading.found({ id, len })
    }
    return true
  }

  /** A peer has asked whether this device has these chunks. Returns true if some may have been queued. */
  asked(peer: Peer, ids: readonly Buffer[]): boolean {
    if (!this.#host.mesh.isCrowd) return false
    this.#askedMs = this.#nowMs()
    this.spreading.asked(peer, ids)
    return true
  }

  arrived(peer: Peer, id: Buffer, urgency: Urgency): void {
    const { drive, mesh, known } = this.#host
    this.spreading.arrived(id)
    this.search.served(peer)
    // A chunk that other peers have too is no reason to keep a link that was made on demand.
    if (urgency !== 'background' || drive.ownShare?.plan || known.of(id).every((one) => one === peer)) mesh.extend(peer)
  }

  announceSoon(): void {
    if (this.#mayTakeTime) this.#announcing.request()
    else this.#host.announce()
  }

  /** Leaves out the chunks that the peer is known to have, unless it may be waiting to hear of them. */
  newsFor(peer: Peer, ids: Buffer[]): Buffer[] {
    return this.#mayTakeTime ? ids.filter((id) => !this.#host.known.of(id).includes(peer)) : ids
  }

  close(): void {
    this.#announcing.close()
  }

  get #mayTakeTime(): boolean {
    return this.#host.mesh.isCrowd && this.#nowMs() - this.#askedMs >= AWAITED_MS
  }

  /** Announcing ends the entry that this device is making, so it is done about once in a round. */
  get #gatherMs(): number {
    return Math.max(this.#host.mesh.gatherMs, this.#host.drive.journal.roundMs / 2)
  }

  #fetchesAll(device: Peer): boolean {
    const report = this.#host.drive.reports?.of(device)
    return !this.#host.isPaused(device) && (!report || (isStoring(report) && !report.isFull))
  }

  #nowMs(): number {
    return this.#host.drive.timers.nowMs()
  }
}
