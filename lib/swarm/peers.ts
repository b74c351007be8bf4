/**
 * The other devices that are connected: joins the step machines of the protocol
 * to the drive and to the links. What is decided is decided in them; here is
 * only what does it. Links come from a Net (swarm.ts), or from a simulator.
 *
 *   Link ── decode ── LogSync ──── Inbox ── tree
 *                  ├─ Chunks ───── segments
 *                  └─ snapshots (to those who join, and to those who keep them)
 *
 * What others know of our own log, of forks, and of whether we have to begin anew
 * is watched beside it (lost-tail.ts, fork-watch.ts, resync-watch.ts).
 */
import type { OnProgress, PeerStatus, TreeComparison } from '../api.js'
import { compareAll } from './comparison/compare-all.js'
import { TreeComparer } from './comparison/tree-comparer.js'
import { fail, isDfsError } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { certify, type Certificate } from '../keys/certificate.js'
import { Audit } from '../placement/audit.js'
import { CutOff } from './cut-off.js'
import { DurableLogs } from './log-sync/durable-logs.js'
import { LateEntries } from './log-sync/late-entries.js'
import { LogEnds } from './log-sync/log-ends.js'
import { AnewWatch } from './snapshots/resync-watch.js'
import { ChunkSwarm } from './chunks/chunk-swarm.js'
import { ForkWatch } from './log-sync/fork-watch.js'
import { readHello, writeHello, type Hello } from './hello.js'
import type { Giver } from '../replica/inbox.js'
import type { SwarmHost } from './host.js'
import { LostTail } from './log-sync/lost-tail.js'
import type { Chunk, Message, Peer, SignedEntry, SyncMessage } from './messages.js'
import type { LogName } from '../log/log.js'
import type { Link } from './net/link.js'
import { SnapshotKeeper } from './snapshots/keeper.js'
import { SnapshotSender } from './snapshots/sender.js'
import { areHere, headsHere } from './log-sync/heads.js'
import { LogSync } from './log-sync/log-sync.js'
import type { SyncEffect } from './log-sync/effects.js'
import { decode, encode, isChunk } from './wire.js'
import { PlanGossip } from './plan-gossip.js'
import { FactorLink } from './factor-sync.js'
import { FreedQuery } from './freed-query.js'
import { ReleaseLink } from './unreferenced-query.js'
import { Streams } from './streams/streams.js'
import { Ticker } from '../util/ticker.js'
import { TwinWatch } from './log-sync/twin-watch.js'
import { Signal } from '../util/signal.js'
import { InvitationRelays } from './invitation-relays.js'
import { MemberGate } from './member-gate.js'
import { Gatherer } from './mesh/gatherer.js'
import { Inflow } from './mesh/inflow.js'
import { LogNumbers } from './mesh/log-numbers.js'
import { Mesh } from './mesh/mesh.js'
import { MessageCounts } from './message-counts.js'
import { activity } from '../faults/activity.js'
import { StallWatch } from './log-sync/stall-watch.js'

/** The step machines are asked for what is due so often; seldom while nothing comes, goes, or is waited for. */
const PACE = { busyMs: 200, idleMs: 2000, restMs: 3000 }
/** A store that goes on as another device compares its logs with those of others for so long at most; who does the same says nothing. */
const COMPARE_MS = 10_000
const NO_MESSAGE = 'it sent an invalid message'
const FALSE_CERTIFICATE = 'it sent a certificate that the drive did not sign'

interface Connected { link: Link; hello: Hello; certificate: Certificate | undefined; giver: Giver; numbers: LogNumbers }

export class Peers {
  readonly #drive: SwarmHost
  readonly #gate: MemberGate
  readonly #sync: LogSync
  readonly #peers = new Map<Peer, Connected>()
  readonly #liars = new CutOff()
  readonly #snapshots: SnapshotSender
  readonly chunks: ChunkSwarm
  readonly mesh: Mesh
  readonly #announcing: Gatherer
  readonly #inflow: Inflow
  readonly invitations = new InvitationRelays({ peers: this.#peers, send: (peer, m) => this.#send(peer, m, 'now') })
  readonly counts = new MessageCounts()
  /** Of a device that keeps snapshots. */
  readonly #keeper: SnapshotKeeper | undefined
  readonly #logs: DurableLogs
  readonly #ticker: Ticker
  /** As the others were told. */
  #keepsEverything: boolean | undefined
  #isClosed = false
  #isSettling = false
  #firstLinkMs: number | undefined
  /** It was told that changes wait. */
  #isBehind = false
  readonly #lost: LostTail
  readonly #anew: AnewWatch
  readonly #forks: ForkWatch
  readonly #twins: TwinWatch
  /** Of a device that knows of a plan. */
  readonly #gossip: PlanGossip | undefined
  readonly #audit: Audit | undefined
  readonly #garbageCollector: ReleaseLink
  readonly #freed: FreedQuery
  readonly #factors: FactorLink
  readonly #streams: Streams | undefined
  readonly #ends: LogEnds
  readonly #stall = new StallWatch()
  readonly late: LateEntries | undefined
  readonly #comparer: TreeComparer | undefined
  /** They end subscriptions. */
  readonly #stops: ((() => void) | undefined)[] = []
  /** What a person should know: a lying peer, a fork. */
  onNotice: (text: string) => void = () => {}
  /** The connection to a device (its id) has ended. */
  readonly left = new Signal<[device: string]>()

  constructor(drive: SwarmHost) {
    this.#drive = drive
    const { device, log, journal } = drive
    this.#gate = new MemberGate({ membership: drive.membership, timers: drive.timers, durable: () => journal.settle(), passesRivalsOn: !drive.keys.canRead, met: (key, hello) => drive.deviceVersions.note(key, hello) })
    const mesh = this.mesh = new Mesh({
      drive, peers: this.#peers, send: (peer, m) => this.#send(peer, m, m.kind === 'report' ? 'bulk' : 'now'), lying: (peer, why) => this.#lying(peer, why),
    })
    this.#announcing = new Gatherer(drive.timers, () => mesh.gatherMs, () => this.#do(this.#sync.announce(this.#now())))
    this.#inflow = new Inflow(drive.timers, () => this.#do(this.#sync.deliver(this.#now())))
    const logs = this.#logs = new DurableLogs(drive)
    const own = () => ({ incarnation: log.incarnationId(journal.incarnation), device: device.publicKey })
    this.#sync = new LogSync({
      held: () => logs.held(),
      hashOf: (name, seq) => logs.hashOf(name, seq),
      isSupplied: () => drive.follower?.isFlowing === true || drive.tasks.isSuspended('receiving'),
      defers: (bytes) => this.#inflow.defers(bytes),
      wantedBytes: () => drive.inbox.wantedBytes ?? 0,
      certificates: () => drive.members.certificates(),
      forks: () => drive.replica.forks.all().map((proof) => ({ type: 'forked', ...proof })),
      read: (name, from, to, limitBytes) => logs.read(name, from, to, limitBytes),
      queuedBytes: (peer) => this.#peers.get(peer)?.link.queuedBytes ?? 0,
    }, own())
    this.#snapshots = new SnapshotSender(drive, {
      send: (peer, m, priority) => this.#send(peer, m, priority),
      queuedBytes: (peer) => this.#peers.get(peer)?.link.queuedBytes ?? 0,
    })
    this.chunks = new ChunkSwarm(drive, {
      mesh,
      send: (peer, m, priority) => this.#send(peer, m, priority),
      sendFile: (peer, head, file) => {
        this.counts.add('chunk', head.length + file.length)
        this.#peers.get(peer)?.link.sendFile(head, file)
      },
      queuedBytes: (peer) => this.#peers.get(peer)?.link.queuedBytes ?? 0,
      lying: (peer, why) => this.#lying(peer, why),
      addressOf: (peer) => this.#peers.get(peer)?.link.address,
      haveAll: (heads) => this.#sync.haveAll(heads),
    })
    drive.source.provider = this.chunks
    this.#stops.push(
      journal.synced.on((heads) => this.#onDurable(heads)),
      drive.inbox.applied.on((arrived) => {
        this.#inflow.applied()
        this.#stall.applied()
        this.chunks.changed(arrived ?? [])
        drive.delegations?.wake()
      }),
      drive.inbox.chunksNamed?.on((author, ids) => this.chunks.named(author, ids)),
      drive.delegations?.network.bind(mesh),
      drive.voter?.dialing.bind(mesh),
      mesh.departed.on((peer) => this.left.emit(encodeZ32(Buffer.from(peer, 'hex')))),
    )
    this.#keeper = drive.kept && new SnapshotKeeper({
      holder: drive.kept, timers: drive.timers, keys: drive.keys, send: (peer, m, priority) => this.#send(peer, m, priority),
    })
    this.#keeper?.renewed.on((peer) => this.#snapshotRenewed(peer))
    this.#stops.push(drive.kept?.shortened.on((incs) => this.#cutBack(incs)))
    const notice = (text: string) => this.onNotice(text)
    this.#stops.push(drive.receipts?.network.bind(this.chunks), drive.receipts?.notices.on(notice), drive.deviceVersions.mismatched.on(notice))
    this.#lost = new LostTail({
      drive, notice, isGuest: (peer) => !this.#peers.get(peer)?.certificate, isOwn: (name) => this.#logs.find(name) === journal.incarnation,
      isStuck: () => this.#stuck().some((s) => this.#logs.find(s.log) === journal.incarnation), isBehind: (but) => this.#sync.isBehindOwn(but),
    })
    this.#stops.push(drive.replica.localLog?.renewed.on(() => this.#sync.setOwn(own())))
    this.#anew = new AnewWatch({
      drive, notice, peers: this.#peers, stuck: () => [...this.#stuck(), ...this.#unmergeable()], holds: (peer, log, seq) => this.#sync.holds(peer, log, seq), lags: (peer) => this.#sync.lags(peer),
      isStuckAtStorage: () => this.#sync.stuck((peer) => this.#peers.get(peer)?.certificate?.role === 'storage').length > 0,
      incomparable: (isBelieved) => this.#sync.incomparable(isBelieved), noteShared: () => this.#noteShared(),
    })
    this.#forks = new ForkWatch({
      drive, notice, find: (name) => this.#logs.find(name), ours: () => this.#lost.renew(), lied: (peer, name, why) => this.#do(this.#sync.lied(this.#now(), peer, name, why)),
      proven: (proof) => { if (!this.#isClosed) this.#do(this.#sync.forked(this.#now(), proof)) },
      parted: (peer, log, seq, givesWay) => this.#parted(peer, log, seq, givesWay),
    })
    this.#twins = new TwinWatch({ drive })
    this.#gossip = drive.ownShare && drive.reports && new PlanGossip({
      ownShare: drive.ownShare, reports: drive.reports, peers: this.#peers, isWriter: drive.keys.canWrite, mesh, self: device.publicKey.toString('hex'),
      send: (peer, m) => this.#send(peer, m, 'bulk'), planChanged: () => this.chunks.planChanged(),
    })
    this.#audit = drive.ownShare && drive.reports && drive.fleet && new Audit({
      chunks: drive.chunks, timers: drive.timers, ownShare: drive.ownShare, reports: drive.reports, heads: () => headsHere(drive), areHere: (logs) => areHere(drive, logs), random: drive.random ?? Math.random, connected: () => [...this.#peers.keys()],
      ask: (peer, id) => this.chunks.audit(peer, id), isInFile: (num) => drive.isInFile!(num), doubted: (peer) => drive.fleet!.doubt(Buffer.from(peer, 'hex')),
    })
    this.#garbageCollector = new ReleaseLink({
      drive, mesh, peers: this.#peers, isReplaced: () => this.#anew.taking !== null, send: (peer, m) => this.#send(peer, m, 'bulk'),
      holds: (peer, log, seq) => this.#sync.holds(peer, log, seq),
    })
    this.#freed = new FreedQuery({ drive, peers: this.#peers, send: (peer, m) => this.#send(peer, m, 'bulk') })
    this.#factors = new FactorLink({ drive, peers: this.#peers, nowMs: () => this.#now(), send: (peer, m) => this.#send(peer, m, 'bulk') })
    this.#streams = drive.voter ? new Streams({
      host: drive.voter, send: (peer, m) => this.#send(peer, m, 'now'), lying: (peer, why) => this.#lying(peer, why),
      acceptMember: (peer, stream, path) => this.#peers.get(peer)?.link.acceptMember?.(stream, path),
      linked: (peer) => {
        const p = this.#peers.get(peer)
        return p && { name: p.certificate?.name ?? p.hello.name, role: p.certificate?.role, rttMs: p.link.rttMs }
      },
    }) : undefined
    this.#comparer = drive.role === 'reader' && drive.treeChecks ? new TreeComparer({
      drive, checks: drive.treeChecks, peers: this.#peers, isWriter: (peer) => this.#anew.isWriter(peer), send: (peer, m) => this.#send(peer, m, 'bulk'),
      isInSync: (peer) => Object.values(this.#sync.owed(peer)).every((entries) => entries === 0),
    }) : undefined
    this.late = drive.role === 'reader' ? new LateEntries({
      drive, chunks: this.chunks, peers: this.#peers, send: (peer, m) => this.#send(peer, m, 'bulk'),
      storageOffers: () => this.#sync.offers((peer) => this.#peers.get(peer)?.certificate?.role === 'storage'),
    }) : undefined
    this.#ends = new LogEnds({ drive, peers: this.#peers, find: (name) => this.#logs.find(name), end: (name, seq) => this.#do(this.#sync.end(this.#now(), name, seq)) })
    this.#ends.update()
    this.#ticker = new Ticker(drive.timers, PACE, () => this.#tick())
  }

  /** What this device says of itself in a handshake. */
  hello(): Uint8Array {
    const { keys, members, device, deviceName } = this.#drive
    // While it is alone it is not among the members yet, and must show what it holds all the same.
    const own = () => (keys.canWrite ? certify(keys, { device: device.publicKey, role: keys.kind, name: deviceName }) : undefined)
    const { digest, pass, isolation } = this.#drive.membership
    // The others must not learn that a rejoining device has set them aside.
    const view = isolation.isRejoining ? undefined : this.#drive.replica.roster?.view ?? this.#drive.kept?.side.view
    const standing = digest && { digest, pass, hasRejected: this.#ends.hasRejected }
    return writeHello({ standing, isolation: isolation.tag, kind: keys.kind, name: deviceName, certificate: members.bytesOf(device.publicKey) ?? own(), ...(view && { view }), takesStreams: this.#streams !== undefined })
  }

  get resync(): AnewWatch['state'] { return this.#anew.state }

  status(): PeerStatus[] {
    return [...this.#peers].map(([peer, { link, hello, certificate }]) => {
      const owed = this.#sync.owed(peer)
      return {
        device: encodeZ32(link.peer), name: certificate?.name ?? hello.name, role: certificate?.role ?? 'guest', via: link.via, address: link.address, rttMs: link.rttMs,
        bytesIn: link.bytesIn, bytesOut: link.bytesOut, owedToPeer: owed.toPeer, owedFromPeer: owed.fromPeer,
        ...(owed.fromPeer > 0 && this.#stall.stalledMs > 0 && { stalledMs: this.#stall.stalledMs }),
        ...this.chunks.peerState(peer), queuedBytes: link.queuedBytes, keyKind: hello.kind,
      }
    })
  }

  async compareTrees(repair: boolean | 'refused', onProgress?: OnProgress): Promise<TreeComparison[]> {
    const [drive, comparer] = [this.#drive, this.#comparer]
    if (drive.role !== 'reader' || !comparer) return []
    const report: OnProgress = (progress) => {
      if (this.#isClosed) throw fail('EINTR', 'the drive was closed during the comparison')
      onProgress?.(progress)
    }
    return compareAll({ drive, comparer, mesh: this.mesh, kindOf: (peer) => this.#peers.get(peer)?.hello.kind }, repair, report)
  }

  /** A certificate that was made here: everybody is told. */
  announce(certificate: Buffer): void { this.#certificates([certificate], '') }

  /** A connection led to another process that has the key of this device, and keeps it. */
  metTwin(): void { this.#twins.met() }

  /** Says goodbye; the links are closed by whoever gave them. May be called twice. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#gate.close()
    this.#ticker.stop()
    this.#announcing.close()
    this.#inflow.close()
    this.mesh.close()
    this.#lost.close()
    for (const stop of this.#stops) stop?.()
    this.#drive.source.provider = null
    this.#gossip?.close()
    this.#audit?.close()
    for (const peer of this.#peers.keys()) this.#drive.receipts?.down(peer)
    for (const peer of this.#peers.keys()) this.late?.down(peer)
    this.#garbageCollector.close()
    this.#freed.close()
    this.#comparer?.close()
    this.#snapshots.close()
    this.chunks.close()
    this.#streams?.close()
    this.#drive.delegations?.claims.settle()
    for (const peer of this.#peers.keys()) this.#drive.delegations?.down(peer)
    for (const peer of this.#peers.keys()) this.#send(peer, { type: 'bye', reason: 'leaving' }, 'now')
  }

  // --- links --------------------------------------------------------------

  /** A link to a device; takes its events over. */
  up(link: Link): void {
    const peer = link.peer.toString('hex')
    const hello = readHello(link.hello)
    if (this.#isClosed || !hello) return link.close('protocol')
    if (this.#liars.has(peer, this.#now())) return link.close('lying')
    if (this.#peers.has(peer)) this.#down(peer)
    if (!this.#gate.admits(link, hello)) return
    link.onClose = () => this.#gate.left(link)
    if (hello.certificate && !this.#drive.members.isValid(hello.certificate)) {
      this.#cutOff(peer, undefined, FALSE_CERTIFICATE)
      return link.close('lying')
    }
    if (hello.certificate) this.#certificates([hello.certificate], peer)
    // The certificate has changed the records.
    if (!this.#gate.has(link)) return
    this.#drive.noteKeyKind?.(link.peer, hello.kind)
    // It asks for chunks by their id, and keeps the log for those who come later.
    if (hello.kind === 'storage' && !this.#drive.journal.stopped) this.#drive.share()
    const giver: Giver = {
      agrees: (log, seq) => this.#sync.agrees(peer, log, seq), took: (log, seq) => this.#sync.took(peer, log, seq), holds: (log, seq) => this.#sync.holds(peer, log, seq),
      mustKeepOwnLog: () => this.#drive.membership.digest !== undefined && !this.#anew.hasWriter,
    }
    this.#peers.set(peer, { link, hello, certificate: this.#drive.members.get(link.peer), giver, numbers: new LogNumbers() })
    link.onMessage = (bytes) => this.#onMessage(peer, link, bytes)
    link.onLent = (bytes, giveBack) => this.#onLent(peer, link, bytes, giveBack)
    link.onDrain = () => {
      this.#do(this.#sync.drained(this.#now(), peer))
      this.#snapshots.drained(peer)
      this.chunks.drained(peer)
    }
    link.onFileError = (head, e) => this.chunks.fileError(peer, head, e)
    link.onClose = (reason) => { if (this.#peers.get(peer)?.link === link) this.#down(peer, reason) }
    this.#pace()
    this.#ticker.touch()
    this.#drive.receipts?.up(peer)
    this.#firstLinkMs ??= this.#now()
    this.#hush()
    this.#do(this.#sync.peerUp(this.#now(), peer, this.#drive.replica.isAnother === true))
    this.mesh.up(peer)
    this.chunks.peerUp(peer)
    this.#gossip?.up(peer)
    this.invitations.up(peer)
    this.#comparer?.up(peer)
    this.#mayGive(peer)
    if (hello.takesStreams) this.#streams?.up(peer)
    this.#gate.tellRivals(link)
  }

  #mayGive(peer: Peer): void {
    const { certificate, hello, link } = this.#peers.get(peer)!
    const side = hello.view && this.#drive.kept?.side
    const keeper = this.#keeper && this.#anew.accepts(peer) ? this.#keeper : undefined
    if (certificate?.role === 'full') keeper?.up(peer, 'full', side?.lags(hello.view!) ? side.abandonedFor(link.peer, hello.view!) : undefined)
    else keeper?.up(peer, 'storage', certificate && side?.lags(hello.view!) ? [] : undefined)
    this.#anew.up(peer)
    this.#garbageCollector.up(peer)
    if (certificate?.role === 'full' && this.#drive.keys.canWrite) {
      this.#drive.delegations?.up(peer, (m) => this.#send(peer, m, 'now'))
    }
  }

  /** Devices learn from a new handshake that they can resync from this storage device, or that their logs go on after all. */
  #snapshotRenewed(from: Peer): void {
    const { side } = this.#drive.kept!
    const { view } = this.#peers.get(from)!.hello
    const isNews = view !== undefined && side.lags(view)
    const isRetraction = view !== undefined && side.isRetractedBy(view)
    side.set(view)
    for (const [peer, { link, hello }] of [...this.#peers]) if (hello.kind === 'full' && (isRetraction || (isNews && peer !== from))) link.close('the storage device has a new snapshot')
  }

  #down(peer: Peer, reason = 'closed'): void {
    this.#ticker.touch()
    const { link, giver } = this.#peers.get(peer) ?? {}
    this.#peers.delete(peer)
    if (link) this.#gate.left(link)
    this.mesh.down(peer)
    this.#gossip?.bulletins.down(peer)
    this.#streams?.down(peer)
    this.invitations.down(peer)
    this.#comparer?.down(peer)
    this.late?.down(peer)
    this.#drive.delegations?.down(peer)
    // What it could not show to be written upon our history, nobody can show any more.
    if (giver) this.#drive.inbox.abandon?.(giver)
    this.#keeper?.down(peer)
    this.#garbageCollector.down(peer)
    this.#freed.down(peer)
    this.#factors.down(peer)
    if (link) this.#anew.down(link, reason)
    if (link && !this.#isClosed) this.left.emit(encodeZ32(link.peer))
    this.#do(this.#sync.peerDown(this.#now(), peer))
    this.#hush()
    this.#drive.receipts?.down(peer)
    this.#snapshots.down(peer)
    this.chunks.peerDown(peer)
    this.#pace()
  }

  /** Chunks are used where they lie. */
  #onLent(peer: Peer, link: Link, bytes: Buffer, giveBack: () => void): boolean {
    if (this.#peers.get(peer)?.link !== link || !isChunk(bytes)) return false
    try {
      this.chunks.lent(peer, decode(bytes) as Chunk, giveBack)
    } catch (e) {
      if (!isDfsError(e, 'EIO')) throw e
      giveBack()
      this.#lying(peer, NO_MESSAGE)
    }
    return true
  }

  #onMessage(peer: Peer, link: Link, bytes: Buffer): void | Promise<void> {
    if (this.#peers.get(peer)?.link !== link) return
    let m: Message
    try {
      m = decode(bytes)
    } catch {
      this.#lying(peer, NO_MESSAGE)
      return
    }
    this.#moved(peer, m)
    const { numbers } = this.#peers.get(peer)!
    if (m.type === 'lockAnswer' || m.type === 'askChunks' || m.type === 'holdChunks') this.#inflow.hurry()
    if (m.type === 'have') numbers.received(m)
    if (m.type === 'advances') m = numbers.expand(m) ?? m
    switch (m.type) {
      case 'advances': return this.#lying(peer, NO_MESSAGE)
      case 'bulletinOffer': case 'wantBulletins': case 'bulletin': return (m.kind === 'links' ? this.mesh : this.#gossip?.bulletins)?.message(peer, m)
      case 'have': case 'wantEntries': case 'entries': case 'entryPart': case 'noEntries': case 'certificates': case 'forked':
        if ((m.type === 'entries' || m.type === 'entryPart' || m.type === 'noEntries') && this.late?.received(peer, m)) return
        if (m.type === 'entries') this.#twins.shown(m, m.entries)
        if (m.type === 'entries' && this.mesh.isCrowd) {
          this.#inflow.arrived(m.device)
          this.#pace()
        }
        this.#do(this.#sync.message(this.#now(), peer, m as SyncMessage))
        if (m.type === 'have') this.#ends.offered(m.logs)
        if (this.#sync.isAwaited()) this.#drive.inbox.kick()
        return
      case 'wantSnapshot': case 'snapshotCredit': case 'snapshotCancel':
        if (m.type === 'wantSnapshot' && !this.#anew.mayGiveOwn(peer)) return this.#send(peer, { type: 'snapshotRefused', reason: 'none' }, 'bulk')
        this.#snapshots.message(peer, m, this.#peers.get(peer)!.hello.kind)
        return
      case 'wantChunks': case 'hurryChunks': case 'chunk': case 'noChunks': case 'cancelChunks': case 'haveChunks': case 'askChunks': case 'challenge': case 'proof': case 'status': case 'smallChunks': case 'holdChunks': case 'cannotHold':
        return this.chunks.message(peer, m)
      case 'snapshotBegin': case 'snapshotPiece': case 'snapshotEnd': case 'snapshotRefused':
        if (m.type === 'snapshotPiece') this.#anew.receiving(peer)
        if (this.#anew.taking) return this.#anew.taking.message(link, bytes)
        // Elsewhere nobody asked for it.
        this.#keeper?.message(peer, m)
        return
      case 'askFreed': return this.#freed.asked(peer, m)
      case 'freed': return this.#freed.answered(peer, m)
      case 'askReleases':
        this.#garbageCollector.asked(peer, m.ids, m.withoutHistory)
        return
      case 'releases':
        this.#garbageCollector.answered(peer, m)
        return
      case 'askFactors':
        this.#factors.asked(peer, m)
        return
      case 'factors':
        this.#factors.answered(peer, m)
        return
      case 'streamOpen': case 'streamData': case 'streamCredit': case 'streamFinish':
        this.#streams?.message(peer, m)
        return
      case 'lockAsk': case 'lockAnswer': case 'lockClaim':
        this.#drive.delegations?.message(peer, m)
        return
      case 'plan':
        // Who may not write does not say where chunks are to be.
        if (this.#peers.get(peer)!.certificate?.role === 'full') this.#drive.takePlan?.(m.plan)
        return
      case 'compare': return this.#comparer?.received(peer, m) ? undefined : this.#lying(peer, NO_MESSAGE)
      case 'relayFor': return this.invitations.received(peer, m)
      case 'records': return this.#gate.received(link, bytes)
      case 'rival': return this.#gate.heardOfRival(link, m.records)
      case 'bye': link.close('the other device is shutting down')
    }
  }

  // --- what the log sync wants --------------------------------------------

  #do(effects: SyncEffect[]): void {
    for (const e of effects) {
      switch (e.type) {
        case 'send': this.#send(e.peer, e.message, e.priority); break
        case 'deliver': this.#deliver(e.peer, e.log, e.from, e.entries).catch((error: unknown) => this.#drive.tasks.fail('receiving', error)); break
        case 'certificates': this.#certificates(e.certificates, e.peer); break
        case 'lying': this.#lying(e.peer, e.why); break
        case 'suspect': this.#forks.suspected(e.peer, e.log, e.seq, e.headers, e.first, this.#peers.get(e.peer)?.hello.kind === 'storage'); break
        case 'ownAhead': if (this.#drive.replica.localLog) this.#lost.ahead(e.peer, e.log, e.seq); break
        // Of a device that can read, AnewWatch sees to it.
        case 'needSnapshot':
          this.#keeper?.lacking(e.peer, () => (this.#drive.log.heads().get(this.#drive.log.find(e.log.incarnation)) ?? 0) < e.from)
          if (![...this.#peers.keys()].some((peer) => this.#anew.isWriter(peer))) void this.mesh.reachWriters()
          break
        case 'receipt':
          this.#drive.replica.confirm?.(e.log.incarnation, e.seq)
          this.#drive.receipts?.entry(e.peer, e.seq)
          break
      }
    }
  }

  async #deliver(peer: Peer, log: LogName, from: number, entries: SignedEntry[]): Promise<void> {
    this.#lost.coming(peer, log, from, entries)
    const verdict = await (this.#anew.isImminent || this.#drive.tasks.isSuspended('receiving')
      ? { accepted: from - 1, then: 'later' as const }
      : activity.during('receiving', () => this.#drive.inbox.deliver(log, from, entries, this.#peers.get(peer)?.giver)))
    if (this.#isClosed) return
    if (verdict.accepted >= from) this.#drive.replica.heard?.(log.device)
    this.#do(this.#sync.verdict(this.#now(), log, verdict))
    this.#lost.came(log)
    if (verdict.then === 'forked') this.#forks.came(log, verdict.accepted, entries[verdict.accepted - from + 1]!.signed)
    // Whoever waits for our receipt need not wait for the next change here.
    if (verdict.accepted >= from && !this.#drive.journal.stopped) this.#settle()
  }

  /** The verdicts of one slice come in the same turn, and share one sync. */
  #settle(): void {
    if (this.#isSettling) return
    this.#isSettling = true
    activity.during('receiving', () => this.#drive.tasks.track('receiving', () => this.#drive.journal.settle())).catch(() => { /* stopped; every caller learns from check() */ })
    queueMicrotask(() => { this.#isSettling = false })
  }

  /** A peer has another history of a log, from entry `seq` on. */
  #parted(peer: Peer, log: LogName, seq: number, givesWay: boolean): void {
    const { inbox, kept } = this.#drive
    const connected = this.#peers.get(peer)
    if (!connected) return
    inbox.abandon?.(connected.giver)
    // A storage device gives way by itself.
    if (this.#drive.follower && connected.hello.kind !== 'storage') this.#drive.reports?.disregard(peer)
    // Calls cannot be applied again: a device that gave way would lose changes that programs were told are done.
    if (this.#drive.follower) return this.#drive.follower.parted(connected.certificate?.name ?? connected.hello.name)
    // Of the histories of a removed device, the one that its remover had stays.
    const end = this.#drive.replica.removedLogs.endOf(log)
    const [weHold, theyHold] = [this.#drive.log.head(this.#logs.find(log)).seq >= end, this.#sync.holds(peer, log, end)]
    if (weHold !== theyHold && !kept && connected.hello.kind !== 'storage') givesWay = theyHold
    if (!givesWay) return this.#anew.notePeerYields(peer, log)
    if (this.#drive.replica.isAnother) return
    if (kept) this.#drive.timers.soon(() => { if (!this.#isClosed) kept.giveWay(log, seq) })
    // It can not say that this device begins anew: what it keeps is for one that is new.
    else if (connected.hello.kind === 'storage') this.#drive.becomeAnother?.('this store was copied or restored from a backup: a storage device has a different version of its log')
    else this.#anew.parted(peer, log)
  }

  /** On a device that only stores. */
  #cutBack(incs: number[]): void {
    const { log } = this.#drive
    this.#logs.cutBack(incs)
    this.#do(this.#sync.cutBack(this.#now(), incs.map((inc) => ({ name: { incarnation: log.incarnationId(inc), device: log.deviceOf(inc) }, seq: log.head(inc).seq })), this.#logs.held(incs)))
  }

  /** What a peer says of its logs is not signed: only who may write is believed. */
  #stuck(): { log: LogName; seq: number }[] {
    return this.#sync.stuck((peer) => this.#anew.isWriter(peer))
  }

  #unmergeable(): { log: LogName; seq: number }[] {
    const { log, replica } = this.#drive
    return (replica.admission?.unmergeable ?? []).map((inc) => ({ log: { incarnation: log.incarnationId(inc), device: log.deviceOf(inc) }, seq: log.head(inc).seq }))
  }

  #noteShared(): void {
    const { log, replica, journal } = this.#drive
    for (const inc of log.heads().keys()) {
      const incarnation = log.incarnationId(inc)
      replica.forks.share(incarnation, this.#sync.sharedUpTo({ incarnation, device: log.deviceOf(inc) }))
    }
    journal.touched('derived')
  }

  #certificates(certificates: Buffer[], from: Peer): void {
    const { members } = this.#drive
    const fresh = certificates.filter((c) => members.add(c))
    if (fresh.length === 0) {
      if (certificates.some((c) => !members.isValid(c))) this.#lying(from, FALSE_CERTIFICATE)
      return
    }
    this.#drive.share()
    this.mesh.enrolled()
    for (const [peer, p] of this.#peers) {
      p.certificate = members.get(p.link.peer)
      this.#mayGive(peer)
    }
    this.#do(this.#sync.certified(this.#now(), fresh, from))
  }

  #lying(peer: Peer, why: string): void {
    const connected = this.#peers.get(peer)
    if (!connected) return
    this.#cutOff(peer, connected.certificate?.name, why)
    connected.link.close('lying')
    this.#down(peer)
  }

  #cutOff(peer: Peer, name: string | undefined, why: string): void {
    this.onNotice(`disconnected the device ${name ?? peer.slice(0, 16)}: ${why}`)
    this.#liars.add(peer, this.#now())
  }

  // --- what became durable ------------------------------------------------

  #onDurable(heads: ReadonlyMap<number, number>): void {
    const { own, others } = this.#logs.advance(heads)
    if (own) this.#do(this.#sync.localEntries(this.#now(), own.held, own.from, own.entries))
    if (others.length === 0) return
    if (!this.mesh.isCrowd) return this.#do(this.#sync.durable(this.#now(), others))
    this.#do(this.#sync.gather(this.#now(), others, (name) => name.device.toString('hex')))
    this.#announcing.request()
  }

  // --- time and the rest --------------------------------------------------

  #now(): number { return this.#drive.timers.nowMs() }

  /** Whether something is under way. */
  #tick(): boolean {
    this.#ends.update()
    this.#twins.tick()
    this.#stall.tick(this.#now(), () => [...this.#peers].some(([peer, { certificate }]) => certificate && this.#sync.owed(peer).fromPeer > 0))
    if (this.#drive.keys.canWrite && !this.#anew.taking) this.#ends.endDeadlock()
    // Of another's history it is to be known what only this store has, before that is given up.
    if (!this.#drive.replica.isAnother || this.#hasCompared()) this.#anew.tick()
    this.#hush()
    this.#catchUp()
    for (const peer of [...this.#peers.keys(), ...this.mesh.indirect]) this.#drive.replica.heard?.(Buffer.from(peer, 'hex'))
    if (this.#anew.taking && !this.#anew.isServed) void this.mesh.reachWriters()
    this.mesh.tick()
    const { keepsEverything } = this.#drive
    if (keepsEverything !== this.#keepsEverything) this.chunks.planChanged()
    this.#keepsEverything = keepsEverything
    this.#do(this.#sync.tick(this.#now()))
    for (const peer of this.#sync.unsure) {
      const giver = this.#peers.get(peer)?.giver
      if (giver) this.#drive.inbox.abandon?.(giver)
    }
    this.#sync.unsure.clear()
    this.#snapshots.tick()
    this.#keeper?.tick()
    this.chunks.tick()
    this.#gossip?.tick()
    this.#factors.tick()
    this.#comparer?.tick()
    this.late?.tick()
    this.#pace()
    return this.#drive.replica.localLog?.isCatchingUp === true || this.#anew.taking !== null || this.chunks.isBusy
  }

  /** While metadata arrives that replaces ours, peers do not hear of new entries: this device reapplies those afterwards. */
  #hush(): void { this.#do(this.#sync.setSilent(this.#now(), this.#anew.isServed)) }

  #hasCompared(): boolean {
    return this.#firstLinkMs !== undefined && (!this.#sync.isComparing || this.#now() - this.#firstLinkMs > COMPARE_MS)
  }

  /** Before this device writes it has what others have, if any of them is there. */
  #catchUp(): void {
    const { localLog } = this.#drive.replica
    if (!localLog?.isCatchingUp) return
    if (!this.#isBehind) this.onNotice('this store was copied, restored from a backup or set up from a storage device; writes will wait up to 10 s while it catches up with the other devices')
    this.#isBehind = true
    if (this.#sync.hasCaughtUp) localLog.caughtUp()
  }

  /** While somebody listens, changes are made known at once. */
  #pace(): void {
    const { journal, files } = this.#drive
    files.isLive = journal.isLive = this.#peers.size > 0
    journal.roundMs = this.#inflow.roundMs
  }

  #send(peer: Peer, m: Message, priority: 'now' | 'bulk'): void {
    // The peer waits for all entries that the answer lists.
    if (m.type === 'lockAnswer') this.#do(this.#sync.announce(this.#now(), peer))
    const hello = m.type === 'entries' ? this.#peers.get(peer)?.hello : undefined
    if (m.type === 'entries' && hello?.kind === 'storage') this.chunks.sendingToStorage(peer, m)
    const short = m.type === 'have' ? this.#peers.get(peer)?.numbers.sending(m) : undefined
    if (short && this.mesh.isCrowd) m = short
    this.#moved(peer, m)
    const bytes = encode(m)
    this.counts.add(m.type, bytes.length)
    this.#peers.get(peer)?.link.send(bytes, priority)
  }

  /** Something may follow upon a message, but for reports and other bulletins, which come and go all the time. */
  #moved(peer: Peer, m: Message): void {
    this.mesh.used(peer, m.type)
    if (m.type !== 'bulletin' && m.type !== 'bulletinOffer' && m.type !== 'wantBulletins') this.#ticker.touch()
  }
}
