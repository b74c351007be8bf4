/**
 * Chunks between this device and others: the step machine of asking (chunk-exchange.ts),
 * and what devices say of what they hold (possession.ts), joined to the chunk table and
 * the readers of the mount. chunk-reader.ts is the other side.
 *
 * What comes is verified before anything is done with it; what is asked for in
 * the background is kept durably and only then said to be here.
 */
import type { NetworkStatus, PeerStatus } from '../../api.js'
import type { ChunkSource, Urgency as ReadUrgency } from '../../file/fetch.js'
import { fail } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { Arrived } from '../../order/engine.js'
import { chunkId, sealedLength } from '../../seal/chunk.js'
import type { Holders } from '../../cache/cache.js'
import type { ChunkFetcher } from '../../maintenance/repair-progress.js'
import { Signal } from '../../util/signal.js'
import { delay } from '../../util/wait.js'
import { Confirmer, proofOf, type Audited } from './confirm-copies.js'
import { Possession, type CustodyEffect } from './possession.js'
import { ChunkExchange, type ExchangeEffect, type WantedChunk } from './chunk-exchange.js'
import { Giving, type GivingLinks } from './chunk-reader.js'
import { ChunkTraffic, type TrafficLinks } from './chunk-traffic.js'
import type { SwarmHost } from '../host.js'
import { headsHere, type LogHead } from '../log-sync/heads.js'
import type { Mesh } from '../mesh/mesh.js'
import { CrowdChunks } from './crowd-chunks.js'
import { HoldRequests } from './hold-requests.js'
import type { HolderSearch } from './holder-search.js'
import type { NewChunk } from './spreading.js'
import { KnownHolders } from './known-holders.js'
import { keyOf, SENT_IDS, type CannotHold, type Chunk, type ChunkMessage, type CustodyMessage, type Entries, type HoldChunks, type Peer, type SmallChunks, type Status, type Urgency } from '../messages.js'
import { Missing } from './missing.js'
import { RequestBatches } from './request-batches.js'
import { SmallContent } from './small-content.js'
import { SmallFiles } from './small-files.js'
import type { RoomUse } from '../../store/room.js'
import { SmallFirst } from './small-first.js'
import { ELSEWHERE } from '../../store/chunk-table.js'
import { Solitude } from './solitude.js'

const NO_PLAN = Buffer.alloc(32)
/** How long is waited for peers to have all entries that are here. */
const CAUGHT_UP_TIMES = 30
const CAUGHT_UP_MS = 100
/** Chunks that came and are told to others when they are durable here; what is more they find out when they ask. */
const MAX_ANNOUNCED = knob('chunk-swarm.MAX_ANNOUNCED', 32_768)
/** Then a small chunk takes its turn with all others. */
const SMALL_WAIT_MS = 30_000
/** Interval between checks of whether the chunks that are being fetched in the background are still needed. */
const REVIEW_MS = 1000
/** Missing chunks that are searched for small ones in one turn of the loop. */
const SCAN_ROWS = knob('chunk-swarm.SCAN_ROWS', 2048)

export interface ChunkLinks extends GivingLinks, TrafficLinks {
  readonly mesh: Mesh
  lying(peer: Peer, why: string): void
  /** Peers that have each of these logs durably up to there. */
  haveAll(heads: readonly LogHead[]): Peer[]
}

interface Waiter { resolve: (sealed: Buffer) => void; reject: (e: Error) => void; isBackground: boolean }

export class ChunkSwarm implements ChunkSource, Holders, ChunkFetcher {
  readonly isVerified = true
  readonly isKept = true
  /** A peer has said whether it holds these chunks. */
  readonly answered = new Signal<[peer: Peer, ids: Buffer[], isHeld: boolean]>()
  readonly #drive: SwarmHost
  readonly #stopHearing: () => void
  readonly #stopBuilding: (() => void) | undefined
  readonly #stopReviving: () => void
  readonly #stopFetching: (() => void) | undefined
  readonly #links: ChunkLinks
  readonly #exchange: ChunkExchange
  readonly #requests: RequestBatches
  readonly #giving: Giving
  readonly #traffic: ChunkTraffic
  readonly #missing: Missing
  readonly #waiters = new Map<string, Waiter[]>()
  readonly #possession = new Possession()
  readonly #confirmer: Confirmer
  readonly #holdRequests: HoldRequests
  readonly #known = new KnownHolders()
  readonly #small: SmallFirst
  readonly #passing: SmallContent
  readonly #smallFiles: SmallFiles
  readonly #stopWatchingRoom: () => void
  #reviewAtMs = 0
  readonly #crowd: CrowdChunks
  /** Chunks that have arrived and are being stored, by `keyOf`. */
  readonly #storing = new Set<string>()
  readonly #peers = new Set<Peer>()
  readonly #solitude: Solitude
  #kept: number[] = []
  #isAnnouncing = false
  /** What is being taken lies in memory that is to be given back. */
  #lent: { sealed: Buffer; giveBack: () => void } | undefined
  #wanting: (WantedChunk & { urgency: Urgency })[] = []
  /** What the exchange wants done, and whether it is being done. */
  readonly #effects: ExchangeEffect[] = []
  #isActing = false
  #isScanning = false
  #isClosed = false

  constructor(drive: SwarmHost, links: ChunkLinks) {
    this.#drive = drive
    this.#solitude = new Solitude(drive)
    this.#links = links
    this.#requests = new RequestBatches((peer, m) => { if (!this.#isClosed) links.send(peer, m, 'now') })
    this.#traffic = new ChunkTraffic(drive, links, { wake: () => this.#wake(), changed: () => { this.statusChanged(); this.#pauseChanged() } })
    this.#exchange = new ChunkExchange({
      traffic: this.#traffic,
      nextMissing: (limit) => this.#nextMissing(limit),
      nextAvailable: (limit) => this.#crowd.spreading.next(limit).filter(({ id }) => this.#hasRoom(id)),
      prefersHolders: () => links.mesh.isCrowd,
      missed: (id, urgency) => this.search.missed(id, urgency !== 'background'),
      likelyHolders: (id) => this.search.likely(id).filter((peer) => this.#peers.has(peer)),
    })
    this.#crowd = new CrowdChunks({
      drive, mesh: links.mesh, known: this.#known, peers: this.#peers, isPaused: (peer) => this.#traffic.isPeerPaused(peer), keeps: (peer, id) => this.keeps(peer, id),
      isLacking: (id) => this.#isLacking(id), isWanted: (id) => this.#exchange.isWanted(id), announce: () => void this.#announce(),
      available: ({ id, len, fileBytes }) => { if (len > 0) this.#small.named(id, len, fileBytes) },
    })
    this.#smallFiles = new SmallFiles({
      timers: drive.timers, room: drive.room, isLacking: (id) => this.#isLacking(id), more: () => this.moreMissing(),
      slice: (afterIno) => (drive.journal.stopped ? undefined : drive.smallSlice?.(afterIno)),
    })
    this.#missing = new Missing(drive, this.#smallFiles)
    this.#small = new SmallFirst((id) => this.#hasRoom(id) && this.#isLacking(id))
    // The signal may come in the middle of a step of the exchange.
    this.#stopWatchingRoom = drive.room.changed.on(() => drive.timers.soon(() => this.#roomChanged()))
    this.#passing = new SmallContent(drive, (id) => this.#isMissing(id))
    this.#giving = new Giving(drive, links, this.#traffic, () => this.moreMissing())
    this.#holdRequests = new HoldRequests({
      timers: drive.timers,
      stateOf: (id) => (drive.journal.stopped || drive.chunks.findById(id) === 0 ? 'unknown' : this.#giving.has(id) ? 'here' : this.#isComing(id) ? 'storing' : 'absent'),
      mayTake: (id) => !drive.journal.stopped && !drive.trafficRules?.holdsDownloads && this.#hasRoom(id),
      fetch: (id, signal) => this.fetch(id, { urgency: 'ahead', signal, isBackground: true }),
      confirm: (peer, ids) => void this.#check(peer, 0, ids),
      refuse: (peer) => links.send(peer, { type: 'cannotHold' }, 'now'),
    })
    this.#confirmer = new Confirmer({
      nowMs: () => this.#now(),
      after: (ms, f) => drive.timers.after(ms, f),
      isMember: (peer) => this.isStaying(peer),
      read: (id) => this.#giving.read(id),
      challenge: (peer, id, nonce) => this.#ask(this.#possession.challenge(this.#now(), peer, id, nonce)),
      ask: (peer, ids, copies) => this.#ask(this.#possession.ask(this.#now(), peer, ids, copies)),
      plan: () => drive.ownShare?.plan ?? null, watch: () => drive.factors?.watch(),
      caughtUp: () => this.#caughtUp(),
      ...(drive.freshMs !== undefined && { freshMs: drive.freshMs }),
    })
    this.#stopHearing = drive.arrivals.kept.on((nums) => {
      if (this.#peers.size === 0 || this.#kept.length >= MAX_ANNOUNCED.value) return
      this.#kept.push(...nums)
      this.#crowd.announceSoon()
    })
    if (drive.cache) drive.cache.holders = this
    this.#stopFetching = drive.ownShare?.moreToFetch.on(() => this.moreMissing())
    this.#stopBuilding = drive.pendingRepacks?.gaveUp.on(() => this.moreMissing())
    // The signal comes in the middle of a commit.
    this.#stopReviving = drive.chunks.spare.revived.on(() => drive.timers.soon(() => { if (!this.#isClosed) this.moreMissing() }))
    if (drive.repair) drive.repair.repairProgress.chunkFetcher = this
  }

  get search(): HolderSearch { return this.#crowd.search }

  // --- for readers --------------------------------------------------------

  /** `isBackground`: no program will read it, so it must not bypass a pause. */
  fetch(id: Buffer, how: { urgency: ReadUrgency; signal: AbortSignal; isBackground?: boolean }): Promise<Buffer> {
    if (this.#isClosed) return Promise.reject(fail('EIO', 'the drive is being closed'))
    // Nobody could come who has it: no reason to keep a program waiting.
    if (this.#peers.size === 0 && this.#drive.members.all().length === 0) return Promise.reject(fail('EIO', 'the data is not on this device, and the drive has no other devices'))
    const key = keyOf(id)
    return new Promise<Buffer>((resolve, reject) => {
      let waiters = this.#waiters.get(key)
      if (!waiters) this.#waiters.set(key, (waiters = []))
      const waiter: Waiter = { resolve, reject, isBackground: how.isBackground ?? false }
      waiters.push(waiter)
      how.signal.addEventListener('abort', () => {
        const list = this.#waiters.get(key)
        if (!list?.includes(waiter)) return
        list.splice(list.indexOf(waiter), 1)
        if (list.length === 0) {
          this.#waiters.delete(key)
          this.#do(this.#exchange.unwant(this.#now(), id))
          this.#smallEnded(key)
        }
        reject(fail('EIO', 'the request for the chunk was canceled'))
      }, { once: true })
      this.#want(id, how.isBackground && this.#traffic.hasExcludedPeer ? 'pin' : how.urgency)
    })
  }

  aloneForMs(id: Buffer): number { return this.#peers.size === 0 && this.#waiters.has(keyOf(id)) ? this.#solitude.elapsedMs() : 0 }

  /** What is asked for in one turn goes out together. */
  #want(id: Buffer, urgency: Urgency): void {
    if (this.#wanting.push({ ...this.#wanted(id), urgency }) > 1) return
    queueMicrotask(() => {
      const wanting = this.#wanting.filter((w) => this.#waiters.has(keyOf(w.id)))
      this.#wanting = []
      if (!this.#isClosed) this.#do(this.#exchange.wantAll(this.#now(), wanting, Infinity))
    })
  }

  #nextMissing(limit: number): WantedChunk[] {
    for (;;) {
      const missing = this.#missing.next(limit)
      const due = missing.filter(({ id }) => !this.#crowd.spreading.has(id) && !this.#isComing(id))
      if (due.length > 0 || missing.length === 0) return due
    }
  }

  #isComing(id: Buffer): boolean { return this.#storing.has(keyOf(id)) || this.#drive.pendingRepacks?.isBuilding(id) === true }

  /** It should be here, and is not. */
  #isLacking(id: Buffer): boolean {
    if (this.#isComing(id)) return false
    const { chunks, cache, ownShare } = this.#drive
    const num = chunks.findById(id)
    if (num === 0 || chunks.placeOf(num)?.seg !== ELSEWHERE) return false
    if (cache?.pins?.hasChunk(num)) return true
    return ownShare?.plan ? ownShare.plan.isMine(id) : cache?.keepsEverything ?? true
  }

  /** For a chunk that no program waits for. */
  #useOf(id: Buffer): RoomUse {
    const { chunks } = this.#drive
    return this.#smallFiles.has(id) || (chunks.bad.size > 0 && chunks.bad.has(chunks.findById(id))) ? 'small' : 'background'
  }

  #hasRoom(id: Buffer): boolean {
    const { room } = this.#drive
    return !room.isHeld('background') || !room.isHeld(this.#useOf(id))
  }

  /** Cancels the requests that have no room any more, and makes those that have. */
  #roomChanged(): void {
    if (this.#isClosed || this.#drive.journal.stopped) return
    this.#smallFiles.rescan()
    this.#do(this.#exchange.review(this.#now(), (id) => this.#isMissing(id)))
    this.moreMissing()
  }

  /** There is room for it, and it is damaged, or it is lacking and a file still needs it. */
  #isMissing(id: Buffer): boolean {
    if (!this.#hasRoom(id)) return false
    const { chunks, cache } = this.#drive
    const num = chunks.findById(id)
    return chunks.bad.has(num) || (this.#isLacking(id) && (chunks.identity(num)!.isNeeded || cache?.pins?.hasChunk(num) === true))
  }

  #wanted(id: Buffer): WantedChunk {
    const { chunks } = this.#drive
    const num = chunks.findById(id)
    const len = num > 0 ? chunks.placeOf(num)?.len : undefined
    return len === undefined ? { id } : { id, sealedBytes: sealedLength(len) }
  }

  // --- peers --------------------------------------------------------------

  peerUp(peer: Peer): void {
    this.#peers.add(peer)
    this.#traffic.peerUp(peer)
    this.#confirmer.peerUp(peer)
    this.#ask(this.#possession.peerUp(peer))
    this.#links.send(peer, this.#status(peer), 'now')
    this.#giving.peerUp(peer)
    if (!this.#isScanning) this.#scanForSmall(0)
    this.#smallFiles.rescan()
    this.#do(this.#exchange.peerUp(this.#now(), peer, false))
    this.#drive.cache?.pins?.peerUp()
    const held = this.#crowd.peerUp()
    if (held.length > 0) this.askWho(peer, held)
  }

  /** Finds small content that an interrupted transfer has left missing, from chunk number `after` on. */
  #scanForSmall(after: number): void {
    const { chunks, cache, ownShare, journal, timers } = this.#drive
    const mayLack = ownShare?.plan ? ownShare.size > 0 : cache?.keepsEverything ?? true
    const rows = mayLack && !this.#isClosed && !journal.stopped ? chunks.elsewhere(after, SCAN_ROWS.value) : []
    for (const { id, len, isNeeded } of rows) {
      if (isNeeded && len > 0 && !this.#crowd.spreading.has(id) && (ownShare?.plan?.isMine(id) ?? true)) this.#small.named(id, len)
    }
    if (rows.length > 0) this.#hurrySmall()
    this.#isScanning = rows.length === SCAN_ROWS.value
    if (this.#isScanning) timers.soon(() => this.#scanForSmall(rows[SCAN_ROWS.value - 1].num))
  }

  peerDown(peer: Peer): void {
    if (this.#peers.delete(peer) && this.#peers.size === 0) this.#solitude.restart()
    this.#requests.drop(peer)
    this.#traffic.peerDown(peer)
    this.#confirmer.peerDown(peer)
    this.#holdRequests.forget(peer)
    this.#ask(this.#possession.peerDown(peer))
    this.#giving.peerDown(peer)
    this.#do(this.#exchange.peerDown(this.#now(), peer))
  }

  drained(peer: Peer): void { this.#giving.drained(peer) }

  #wake(): void {
    for (const peer of this.#peers) this.#giving.drained(peer)
    this.#do(this.#exchange.wake(this.#now()))
  }

  #pauseChanged(): void {
    this.#hurrySmall()
    this.#do(this.#exchange.pauseChanged(this.#now()))
    this.#wake()
  }

  tick(): void {
    if (this.#crowd.spreading.tick(this.#exchange.wantedBytes === 0 && this.#storing.size === 0)) this.moreMissing()
    this.#do(this.#exchange.tick(this.#now()))
    if (this.#now() >= this.#reviewAtMs && !this.#drive.journal.stopped) {
      this.#reviewAtMs = this.#now() + REVIEW_MS
      this.#do(this.#exchange.review(this.#now(), (id) => this.#isMissing(id)))
      this.#passSmall()
    }
    this.#ask(this.#possession.tick(this.#now()))
    this.#holdRequests.wake()
  }

  /** Entries of others were applied: chunks may be missing that were not known before. */
  changed(arrived: Arrived[]): void {
    const { log } = this.#drive
    const named = new Map<Peer, NewChunk[]>()
    let hasSmall = false
    for (const a of arrived) {
      const call = a.ops[0]
      const author = (call?.type === 'call' ? call.device : log.deviceOf(a.inc)).toString('hex')
      for (const op of a.ops) {
        if (op.type === 'repack') this.#known.add(author, op.chunk.id)
        if (op.type !== 'content') continue
        if (op.chunks.length > 0 && !named.has(author)) named.set(author, [])
        const fileBytes = op.appends ? Infinity : this.#passing.isSmallForGit(op) ? 0 : op.size
        for (const { id, len } of op.chunks) named.get(author)!.push({ id, len, fileBytes })
        for (const { id, len } of op.chunks) hasSmall = this.#smallFiles.named({ id, len }, Math.min(fileBytes, op.size)) || hasSmall
        if (this.#traffic.isPausedWith(author)) this.#passing.arrived(op)
      }
    }
    const isAnyMissing = [...named].map(([author, chunks]) => this.#crowd.named(author, chunks)).includes(true)
    this.#drive.cache?.pins?.changed()
    if (named.size > 0) this.#fetchNew(isAnyMissing || hasSmall)
  }

  #fetchNew(isAnyMissing: boolean): void {
    this.#holdRequests.wake()
    this.#hurrySmall()
    this.#do(isAnyMissing ? this.#exchange.moreMissing(this.#now()) : this.#exchange.wake(this.#now()))
  }

  pinnedMissing(missing: readonly { num: number; fileBytes: number }[]): void {
    if (this.#isClosed) return
    for (const { num, fileBytes } of missing) {
      const known = this.#drive.chunks.identity(num)
      if (!known) continue
      this.#small.named(known.id, known.len, fileBytes)
      this.#smallFiles.named(known, fileBytes)
      this.#passing.wanted(known.id, known.len)
    }
    this.#hurrySmall()
  }

  /** Small ones that are new pass what is large, and was wanted before. */
  #hurrySmall(): void {
    this.#passSmall()
    const urgency = this.#traffic.smallUrgency
    if (!urgency) return
    const wants = this.#small.next(this.#exchange.wantedBytes)
    if (wants.length > 0) this.#do(this.#exchange.wantAll(this.#now(), wants.map((want) => ({ ...want, urgency })), this.#now() + SMALL_WAIT_MS))
  }

  #passSmall(): void {
    const wants = this.#peers.size > 0 ? this.#passing.next() : []
    if (wants.length > 0) this.#do(this.#exchange.wantAll(this.#now(), wants.map((want) => ({ ...want, urgency: 'ahead' })), this.#now() + SMALL_WAIT_MS))
  }

  #smallEnded(key: string): void {
    if ([this.#small.ended(key), this.#passing.ended(key)].includes(true)) this.#hurrySmall()
  }

  /** Tells a storage device which chunks of these entries are small, if a pause or a limit would hold them up. */
  sendingToStorage(peer: Peer, entries: Entries): void {
    const isPaused = this.#traffic.isPausedWith(peer)
    if (this.#drive.role !== 'reader' || !(isPaused || this.#traffic.isUploadLimited(peer))) return
    const ids = this.#passing.offer(entries, isPaused)
    for (let at = 0; at < ids.length; at += SENT_IDS.value) this.#links.send(peer, { type: 'smallChunks', ids: ids.slice(at, at + SENT_IDS.value) }, 'now')
  }

  /** A device has named these in what cannot be read here: as `changed`. */
  named(device: Buffer, ids: Buffer[]): void {
    for (const id of ids) this.#passing.wanted(id, 0)
    this.#fetchNew(this.#crowd.named(device.toString('hex'), ids.map((id) => ({ id, len: 0 }))))
  }

  /** As `message`; `giveBack` is called once, when its bytes are used no more. */
  lent(peer: Peer, m: Chunk, giveBack: () => void): void {
    this.#lent = { sealed: m.sealed, giveBack }
    this.#do(this.#exchange.message(this.#now(), peer, m))
    // Not wanted any more, or not what it should be.
    if (this.#lent) giveBack()
    this.#lent = undefined
  }

  message(peer: Peer, m: ChunkMessage | CustodyMessage | Status | SmallChunks | HoldChunks | CannotHold): void | Promise<void> {
    switch (m.type) {
      case 'smallChunks': return this.#passing.offered(m.ids)
      case 'holdChunks': return this.isStaying(peer) ? this.#holdRequests.asked(peer, m.ids) : undefined
      case 'cannotHold': return this.#drive.receipts?.cannotHold(peer)
      case 'wantChunks': case 'hurryChunks': case 'cancelChunks': this.#giving.message(peer, m); return
      case 'chunk': this.#do(this.#exchange.message(this.#now(), peer, m)); return
      case 'noChunks':
        this.#do(this.#exchange.message(this.#now(), peer, m))
        this.#ask(this.#possession.message(this.#now(), peer, m))
        return
      case 'status':
        this.#confirmer.status(peer, m.keepsEverything, m.plan)
        this.#drive.receipts?.changed(peer, !m.keepsEverything && m.plan.equals(NO_PLAN))
        this.#do(this.#exchange.peerStatus(this.#now(), peer, m.keepsEverything))
        if (this.#traffic.told(peer, m.traffic)) this.#pauseChanged()
        return
      case 'haveChunks': case 'askChunks': case 'challenge': case 'proof': this.#ask(this.#possession.message(this.#now(), peer, m)); return
    }
  }

  /** A chunk could not be sent from its segment: it has moved, or is damaged. */
  fileError(peer: Peer, head: Buffer, _error: Error): void { this.#giving.again(peer, head.subarray(1, 33)) }

  close(): void {
    this.#isClosed = true
    this.#holdRequests.close()
    this.#confirmer.close()
    this.#giving.close()
    this.#traffic.close()
    this.#crowd.close()
    this.#smallFiles.close()
    this.#stopWatchingRoom()
    this.#stopHearing()
    this.#stopFetching?.()
    this.#stopReviving()
    this.#stopBuilding?.()
    if (this.#drive.cache?.holders === this) this.#drive.cache.holders = null
    if (this.#drive.repair?.repairProgress.chunkFetcher === this) this.#drive.repair.repairProgress.chunkFetcher = null
    for (const waiters of this.#waiters.values()) for (const w of waiters) w.reject(fail('EIO', 'the drive is being closed'))
    this.#waiters.clear()
  }

  get wanted(): NetworkStatus['wanted'] {
    const [readers, ahead, pins, background] = this.#exchange.wantCounts as [number, number, number, number]
    const { asked, verifying, untaken } = this.#exchange.bytes
    return { readers, ahead, pins, background, nowhere: this.#exchange.parked, askedBytes: asked, heldBytes: verifying + untaken }
  }

  /** Somebody waits, or was asked for something. */
  get isBusy(): boolean { return this.#waiters.size > 0 || this.#exchange.bytes.asked > 0 || this.#crowd.spreading.isWaiting }

  peerState(peer: Peer): Pick<PeerStatus, 'chunksAsked' | 'chunksWaiting' | 'isPaused'> {
    return { chunksAsked: this.#exchange.peerState(peer)?.asks ?? 0, chunksWaiting: this.#giving.waiting(peer), ...(this.#traffic.isPeerPaused(peer) && { isPaused: true }) }
  }

  // --- who has what ---------------------------------------------------------

  /** Whether a peer shows that it has a chunk, of which our own copy is here; undefined: that could not be found out. */
  audit(peer: Peer, id: Buffer): Promise<Audited | undefined> { return this.#confirmer.audit(peer, id) }

  async confirm(chunks: { id: Buffer }[], copies: number): Promise<boolean[]> {
    const reaching = this.search.reachKeepers(chunks.map(({ id }) => id), copies)
    if (reaching) await reaching
    return this.#confirmer.confirm(chunks, copies)
  }

  /** There is another plan, it has been laid over all chunks, or this device has begun to keep everything. */
  planChanged(): void {
    this.#smallFiles.rescan()
    this.statusChanged()
    this.moreMissing()
  }

  /**
   * Who has all that is applied here. Anybody else may drop what he takes for dead, and that we know to be named again:
   * by this device, or by a third.
   */
  async #caughtUp(): Promise<(peer: Peer) => boolean> {
    const { journal, timers } = this.#drive
    if (journal.stopped) return () => false
    journal.end()
    const heads = headsHere(this.#drive)
    await journal.settle().catch(() => { /* stopped: nobody has it */ })
    const has = () => new Set(this.#links.haveAll(heads))
    let have = has()
    for (let n = 0; n < CAUGHT_UP_TIMES && !this.#isClosed && [...this.#peers].some((peer) => !have.has(peer)); n++) {
      await delay(timers, CAUGHT_UP_MS)
      have = has()
    }
    return (peer) => have.has(peer)
  }

  statusChanged(): void {
    for (const peer of this.#peers) this.#links.send(peer, this.#status(peer), 'now')
  }

  get peerCount(): number { return this.#peers.size }

  damaged(num: number): void {
    this.#missing.damaged(num)
    this.moreMissing()
  }

  moreMissing(): void {
    if (!this.#isClosed) this.#do(this.#exchange.moreMissing(this.#now()))
  }

  /** As Confirmer.keeps. */
  keeps(peer: Peer, id: Buffer): boolean { return this.#confirmer.keeps(peer, id) }

  /** A member of the drive. One that is being discarded is about to delete its copies. */
  isStaying(peer: Peer): boolean { return this.#drive.members.get(Buffer.from(peer, 'hex')) !== undefined && this.#drive.reports?.of(peer)?.stage === undefined }

  isPaused(peer: Peer): boolean { return this.#traffic.isPeerPaused(peer) }

  askToHold(peer: Peer, ids: Buffer[]): void {
    for (let at = 0; at < ids.length; at += SENT_IDS.value) this.#links.send(peer, { type: 'holdChunks', ids: ids.slice(at, at + SENT_IDS.value) }, 'now')
  }

  /** Asks a peer which of these it holds durably; it is told to the drive's receipts. */
  askWho(peer: Peer, ids: Buffer[]): void {
    if (!this.#isClosed) this.#ask(this.#possession.ask(this.#now(), peer, ids))
  }

  /** What has come, once the index says durably that it is here: others may count on it. What comes meanwhile is next. */
  async #announce(): Promise<void> {
    if (this.#isAnnouncing || this.#kept.length === 0) return
    this.#isAnnouncing = true
    try {
      const ids = this.#kept.flatMap((num) => this.#drive.chunks.identity(num)?.id ?? [])
      this.#kept = []
      if (!(await this.#durable())) return
      const here = ids.filter((id) => this.#giving.has(id))
      for (const peer of this.#peers) this.#ask(this.#possession.announce([peer], this.#crowd.newsFor(peer, here)))
    } finally {
      this.#isAnnouncing = false
    }
    if (this.#kept.length > 0) this.#crowd.announceSoon()
  }

  /** Which of these are here, as the index says durably, and to be held by so many devices, if that is asked. */
  async #check(peer: Peer, copies: number, ids: Buffer[]): Promise<void> {
    const isSo = (id: Buffer) => copies === 0 || this.#drive.ownShare?.plan?.copiesOf(id) === copies
    const now = new Set(ids.filter((id) => isSo(id) && this.#giving.has(id)))
    const isSure = now.size === 0 || await this.#durable()
    if (this.#isClosed) return
    const here = isSure ? [...now].filter((id) => isSo(id) && this.#giving.has(id)) : []
    const said = new Set(here)
    for (const id of here) this.#giving.counted(id)
    this.#ask(this.#possession.checked(peer, copies, here, ids.filter((id) => !said.has(id))))
  }

  /** All that is in the index is durable; false if the store stops, or the drive is closed. */
  async #durable(): Promise<boolean> {
    try { await this.#drive.journal.durable() } catch { return false }
    return !this.#isClosed
  }

  #ask(effects: CustodyEffect[]): void {
    for (const e of effects) {
      switch (e.type) {
        case 'send': this.#links.send(e.peer, e.message, e.priority); break
        case 'check':
          if (this.#crowd.asked(e.peer, e.ids)) this.#fetchNew(false)
          void this.#check(e.peer, e.copies, e.ids)
          break
        case 'prove': void this.#prove(e.peer, e.id, e.nonce); break
        case 'holds':
          for (const id of e.ids) this.#known.add(e.peer, id)
          this.#confirmer.said(e.peer, e.ids, e.copies)
          this.answered.emit(e.peer, e.ids, true)
          this.#drive.receipts?.chunks(e.peer, e.ids)
          if (this.#crowd.announced(e.peer, e.ids)) this.#hurrySmall()
          this.#do(this.#exchange.peerHolds(this.#now(), e.peer, e.ids))
          break
        case 'lacks':
          for (const id of e.ids) this.#known.remove(e.peer, id)
          this.#confirmer.said(e.peer, e.ids, 'none')
          this.answered.emit(e.peer, e.ids, false)
          this.#drive.receipts?.lacks(e.ids, e.peer)
          break
        case 'proof': this.#confirmer.answered(e.peer, e.id, e.mac); break
        case 'unproven': this.#confirmer.answered(e.peer, e.id, e.isRefused ? 'refused' : 'silent'); break
      }
    }
  }

  /** In order, also when one effect leads to another event: a want must not overtake what takes it back. */
  #do(effects: ExchangeEffect[]): void {
    this.#effects.push(...effects)
    if (this.#isActing) return
    this.#isActing = true
    try {
      for (let e = this.#effects.shift(); e; e = this.#effects.shift()) this.#act(e)
    } finally {
      this.#isActing = false
    }
  }

  #act(e: ExchangeEffect): void {
    switch (e.type) {
      case 'send': this.#requests.send(e.peer, e.message); break
      case 'verify': this.#do(this.#exchange.verified(this.#now(), e.token, chunkId(e.sealed).equals(e.id))); break
      case 'arrived':
        this.#confirmer.gave(e.peer, e.id)
        this.#crowd.arrived(e.peer, e.id, e.urgency)
        this.#arrived(e.id, e.sealed)
        break
      case 'failed': this.#failed(e.id, e.why); break
      case 'lying': if (e.isAvoided) this.#links.lying(e.peer, e.why); break
    }
  }

  #arrived(id: Buffer, sealed: Buffer): void {
    const key = keyOf(id)
    this.#smallEnded(key)
    const waiters = this.#waiters.get(key)
    this.#waiters.delete(key)
    const taken = () => this.#do(this.#exchange.taken(this.#now(), id))
    const lent = this.#lent?.sealed === sealed ? this.#lent : undefined
    if (lent) this.#lent = undefined
    const num = this.#drive.chunks.findById(id)
    const ownShare = num === 0 ? Promise.resolve(false) : this.#drive.arrivals.keep(num, sealed, waiters?.some((w) => !w.isBackground) ? 'user' : this.#useOf(id))
    this.#storing.add(key)
    const stored = () => { this.#storing.delete(key); this.#holdRequests.wake() }
    ownShare.then(stored, stored)
    if (waiters) {
      for (const w of waiters) w.resolve(sealed)
      // What waits for the disk is counted there.
      queueMicrotask(taken)
    } else ownShare.then(taken, taken)
    if (!lent) return
    // Who waited has used it when the loop turns.
    const giveBack = () => { this.#drive.timers.soon(lent.giveBack) }
    ownShare.then(giveBack, giveBack)
  }

  #failed(id: Buffer, why: string): void {
    this.#smallEnded(keyOf(id))
    const waiters = this.#waiters.get(keyOf(id)) ?? []
    this.#waiters.delete(keyOf(id))
    const text = why === 'full' ? 'too many downloads are in progress' : 'no reachable device could provide it'
    for (const w of waiters) w.reject(fail('EIO', text))
  }

  async #prove(peer: Peer, id: Buffer, nonce: Buffer): Promise<void> {
    const { chunks, store } = this.#drive
    const isShared = store.elsewhere?.isShared(chunks.placeOf(chunks.findById(id))?.seg ?? 0)
    const sealed = isShared ? undefined : await this.#giving.read(id)
    if (sealed) this.#giving.counted(id)
    if (!this.#isClosed) this.#ask(this.#possession.proved(peer, id, sealed && proofOf(nonce, sealed)))
  }

  #status(peer: Peer): Status {
    const traffic = this.#traffic.stateFor(peer)
    const { space, files, store } = this.#drive
    let used = 0
    for (const bytes of store.usage().values()) used += bytes
    return { type: 'status', capacityBytes: used + space.freeBytes(files.dirtyBytes), usedBytes: used, owedBytes: 0, keepsEverything: this.#drive.cache?.keepsEverything ?? this.#drive.keepsEverything ?? true, plan: this.#drive.ownShare?.plan?.digest ?? NO_PLAN, ...(traffic && { traffic }) }
  }

  #now(): number { return this.#drive.timers.nowMs() }
}
