/**
 * A device of the simulation: the real tree, log, order, inbox and swarm code
 * over a fake disk, clock and network. Programs make ops where a mount would.
 */
import { adopt, resync } from '../../../lib/join/resync.js'
import { becomeMember } from '../../../lib/join/join.js'
import { SnapshotIntake, type Linked } from '../../../lib/swarm/snapshots/download.js'
import type { Inbox } from '../../../lib/replica/inbox.js'
import { anotherDevice, deviceFromSeed, newIncarnation, type Device } from '../../../lib/keys/device.js'
import { DriveKeys } from '../../../lib/keys/derive.js'
import { fromMs, type Clock, type Timers } from '../../../lib/clock.js'
import type { LocalChunk } from '../../../lib/log/ops.js'
import { ASIDE_AFTER_MS } from '../../../lib/limits.js'
import { INO_HIGH, type Op } from '../../../lib/log/ops.js'
import type { Replica } from '../../../lib/replica/replica.js'
import { findNonce, sealOf, signBlock } from '../../../lib/order/chain/block.js'
import type { ChainEngine } from '../../../lib/order/chain/engine.js'
import { chunkId, sealedLength } from '../../../lib/seal/chunk.js'
import { Arrivals } from '../../../lib/swarm/chunks/received-chunks.js'
import type { ChunkTable } from '../../../lib/store/chunk-table.js'
import { readHello, writeHello } from '../../../lib/swarm/hello.js'
import type { Link } from '../../../lib/swarm/net/link.js'
import type { HeldLog } from '../../../lib/swarm/messages.js'
import { decode } from '../../../lib/swarm/wire.js'
import { Peers } from '../../../lib/swarm/peers.js'
import type { SettingName } from '../../../lib/tree/settings.js'
import type { Outcome } from '../../../lib/tree/tree.js'
import blake from '@napi-rs/blake-hash'
import { SimDatabase, SimDisk, SimStore } from './disk.js'
import { SimPlacing, watchPlacing, type Placed } from './placing.js'
import { SimSegments } from './segments.js'
import { SimDrive } from './whole.js'
import type { World } from './world.js'
import { timelineOf } from '../../helpers/timeline.js'
import { assemble, start } from '../../../lib/assembly/assemble.js'
import { openDisk } from '../../../lib/assembly/disk.js'
import { openMetadata, startMetadata } from '../../../lib/assembly/metadata.js'
import { metadataHostOf, swarmHostOf, type Restarts } from '../../../lib/assembly/swarm-host.js'
import { Lifetime } from '../../../lib/util/lifetime.js'
import { NO_DIR, simPlatform } from './platform.js'
import { Membership } from '../../../lib/membership/membership.js'
import { JoiningLinks, joinerCertificate, joinerHello, type Joiner } from '../../../lib/join/joining-links.js'
import { certify } from '../../../lib/keys/certificate.js'
import type { KeyKind } from '../../../lib/keys/capability.js'
import { watchTree } from './tree-watch.js'

/** Sealed bytes of each log that are kept: little, so that logs are truncated. */
export const KEEP_LOG_BYTES = 4096
/** A device that was up for so long judges whether others are silent. */
const UP_MS = 20_000
/** How often it is looked what has passed out of the retention. */
const SWEEP_MS = 7_000
/** Plaintext bytes of each chunk. */
export const CHUNK_BYTES = 400

/** A device as others meet it. */
export interface SimNode {
  readonly name: string
  readonly world: World
  readonly disk: SimDisk
  readonly publicKey: Buffer
  readonly links: Map<string, SimLink>
  /** It can be asked for the drive's metadata. */
  readonly isMember: boolean
  readonly live: { store: Pick<SimStore, 'at'>; timers: Timers } | undefined
  hello(): Buffer
}

/** What the device is while it has power. */
interface Session {
  life: Lifetime
  timers: Timers & { stop(): void }
  db: SimDatabase
  store: SimStore | SimSegments
  chunks: ChunkTable
  membership: Membership
  replica: Replica
  inbox: Inbox
  peers: Peers
  /** With a plan: what real devices have for it. */
  placement: Placed | undefined
  /** In a race: the rest of what a real device has. */
  drive: SimDrive | undefined
}

interface Joining { timers: Timers & { stop(): void }; db: SimDatabase; joiner: Joiner; linked: Linked & { links: SimLink[] } }

/** Between one index and the other. */
interface Exchanging { timers: Timers & { stop(): void }; db: SimDatabase }

type State = { is: 'off' } | { is: 'anew'; at: Exchanging } | { is: 'joining'; at: Joining } | { is: 'on'; at: Session }

export class SimDevice {
  readonly name: string
  readonly world: World
  readonly disk = new SimDisk()
  readonly keys: DriveKeys
  device: Device
  /** How far its clock is off, milliseconds; moves in jumps. */
  skewMs = 0
  /** Its disk was put back, and it has not heard yet of what it has lost. */
  isRestored = false
  wasRestored = false
  /** Bytes that its disk has. */
  diskBytes = 1e12
  /** It holds the drive's metadata. */
  isMember = false
  state: State = { is: 'off' }
  readonly notices: string[] = []
  readonly links = new Map<string, SimLink>()

  /** `keys`: another than the full key. */
  constructor(world: World, name: string, keys = world.keys) {
    this.world = world
    this.name = name
    this.keys = DriveKeys.fromCapability(keys.capability())
    this.device = deviceFromSeed(blake.blake3(`device ${name}`), newIncarnation())
  }

  get publicKey(): Buffer { return this.device.publicKey }
  get isOn(): boolean { return this.state.is !== 'off' }
  /** Its session, if it is up and has the drive. */
  get live(): Session | undefined { return this.state.is === 'on' ? this.state.at : undefined }
  get s(): Session {
    if (this.state.is !== 'on') throw new Error(`${this.name} is ${this.state.is}`)
    return this.state.at
  }

  readonly clock: Clock = {
    nowMs: () => this.world.wallMs + this.skewMs,
    now: () => fromMs(this.clock.nowMs()),
  }

  // --- life ---------------------------------------------------------------

  /** The first device: makes the drive. */
  create(): void {
    const db = new SimDatabase(this.disk, this.world.timers())
    db.setMeta('drive', this.keys.driveId)
    db.setMeta('order', this.world.order)
    db.setMeta('name', 'simulated')
    db.setMeta('device_name', this.name)
    const insert = db.sql.prepare('INSERT INTO incarnation VALUES (?,?,?)')
    insert.run(0, Buffer.alloc(16), Buffer.alloc(32))
    insert.run(1, this.device.incarnation, this.device.publicKey)
    db.setMeta('incarnation', 1)
    this.world.counters?.created?.(db)
    db.syncWalNow()
    db.close()
    this.isMember = true
    this.boot()
    const { replica } = this.s
    replica.tree.makeRoot(0, 0, this.clock.now())
    replica.tree.rows.setAuthor(1, this.name)
    if (this.world.hasChain) replica.share()
    for (const [name, value] of Object.entries(this.world.firstSettings)) replica.settings.set(name as SettingName, value)
    this.world.units?.create(this)
    replica.journal.touched()
    replica.journal.commit()
    replica.journal.durable(true).catch(() => {})
    this.s.db.syncWalNow()
  }

  /** Power is there: as it was left, or as one that joins. */
  boot(): void {
    if (this.state.is !== 'off') throw new Error(`${this.name} is on`)
    this.disk.syncMs = () => this.world.between(1, 30)
    if (this.isMember) this.#open()
    else this.#join()
    this.world.net.add(this.name, {
      onUp: (peer) => this.#linkUp(peer),
      onDown: (peer) => this.#linkDown(peer),
      onMessage: (peer, bytes) => void this.links.get(peer)?.receive(bytes),
      onDrain: (peer) => this.links.get(peer)?.onDrain(),
    })
  }

  #open(): void {
    const { world, clock } = this
    const timers = world.timers()
    const db = new SimDatabase(this.disk, timers)
    const life = new Lifetime()
    const simple = new SimStore(this.disk, timers)
    const store = world.graces ? new SimSegments(this.disk, timers) : simple
    const disk = openDisk(simPlatform(world, this.disk, clock, timers, () => this.diskBytes), { dir: NO_DIR, keys: this.keys, device: this.device, db, store: store.asStore }, life)
    const options = { keepLogBytes: world.keepLogBytes, aside: { afterMs: ASIDE_AFTER_MS, upMs: UP_MS }, ...world.graces }
    const drive = world.graces && new SimDrive(this, assemble(disk, options))
    const parts = drive ?? { ...disk, ...openMetadata(disk, options) }
    const { chunks, replica, log, tree, journal, engine, inbox } = parts
    if (!drive) replica.gone.on((ino) => this.#gone(ino))
    if (!drive) timers.every(SWEEP_MS, () => { while (replica.history.sweep(() => false)) { /* it goes on */ } })
    // What was under way when the power was cut may still come to the journal.
    journal.failed.on((e) => { if (db.sql.open) world.broken(this, e) })
    const own = engine.ownLog!
    const submitNow = own.submitNow.bind(own)
    own.submitNow = (op) => {
      if (op.type === 'author') return submitNow(op)
      if (op.type !== 'aside' && db.getMeta('anew') === 1) world.count('done again')
      return world.submitted(this, op, () => submitNow(op))
    }
    journal.entryClosed.on((e) => world.entryMade(this, e))
    watchTree(this, replica)
    world.counters?.opened(replica)
    const stand = world.isPlaced && !drive ? new SimPlacing(this, parts, simple) : undefined
    const placement: Placed | undefined = stand ?? drive
    const random = () => world.random()
    const restarts: Restarts = {
      becomeAnother: (why) => {
        if (this.live?.replica !== replica) return
        world.count('became another')
        timers.soon(() => this.#becomeAnother(why))
      },
      beginResync: (links) => {
        world.count('begins anew')
        this.#beginResync(links).catch((e: Error) => world.broken(this, e))
      },
    }
    const files = { dirtyBytes: 0, isLive: false }
    const host = drive ? swarmHostOf(drive, restarts, { random, freshMs: world.graces!.freshMs, meshShape: world.meshShape }) : metadataHostOf(parts, {
      ...stand, files, random, meshShape: world.meshShape, source: { provider: null }, arrivals: new Arrivals({ ...parts, files, flusher: { guard: () => () => {} } }),
    }, restarts)
    const peers = new Peers(host)
    drive?.connect(peers)
    world.steer(this, peers, timers)
    peers.onNotice = (text) => {
      this.notices.push(text)
      world.noticed(this, text)
    }
    this.state = { is: 'on', at: { life, timers, db, store, chunks, membership: disk.membership, replica, inbox, peers, placement, drive } }
    world.trace(`${this.name} boots: next op ${journal.nextOpCounter}, entry ${log.head(journal.incarnation).seq}`)
    for (const [inc, seq] of log.heads()) {
      const placed = timelineOf(engine).tail.filter((e) => e.inc === inc)
      if (placed.length > 0 && placed.at(-1)!.seq !== seq) world.broken(this, new Error(`its log has entry ${seq} of incarnation ${inc}, and ${placed.at(-1)!.seq} are applied`))
    }
    world.rebooted(this, journal.newOpId())
    world.units?.booted(this)
    world.onBoot(this)
    if (drive && world.isPlaced) watchPlacing(this)
    if (drive) return start(drive)
    startMetadata(parts)
    stand?.start()
    if (world.hasChain && this.keys.canWrite) timers.every(world.between(500, 4000), () => this.#mine())
    for (const ino of tree.rows.orphans()) this.#gone(ino)
  }

  /** The next block: found at once, for it takes little work here. */
  #mine(): void {
    const { replica, inbox } = this.s
    const engine = replica.engine as ChainEngine
    if (!this.world.isMining || replica.isEnded || replica.isGivenUp || replica.localLog.isHeld || replica.journal.stopped) return
    inbox.made([])
    const { header, heads, work } = engine.template(this.publicKey)
    engine.submitNow({ type: 'block', bytes: signBlock(header, findNonce(sealOf(header), work, 0, 1e9)!, heads, this.device.secretKey) })
    replica.journal.end()
    inbox.made([])
  }

  #gone(ino: number): void {
    const { tree, engine, journal } = this.s.replica
    if (!engine.mayReap(ino)) return
    tree.reap(ino)
    journal.touched('derived')
  }

  #join(): void {
    this.world.spared.delete(this.name)
    const timers = this.world.timers()
    const disk = this.disk
    disk.image = undefined
    const db = new SimDatabase(disk, timers)
    db.setMeta('drive', this.keys.driveId)
    db.setMeta('joining', 1)
    db.setMeta('device_name', this.name)
    const linked: Joining['linked'] = { onLink: () => {}, links: [] }
    const { keys, device, name, clock } = this
    const joiner = { keys, device, name, timers, membership: new Membership({ db, keys, device, clock }) }
    this.state = { is: 'joining', at: { timers, db, joiner, linked } }
    const links = new JoiningLinks(linked, joiner)
    const taking = new SnapshotIntake(db, links, this.keys, timers, { membership: joiner.membership }).run()
    links.start()
    taking.then(() => {
      joiner.membership.saveTo(db)
      return becomeMember(db, this.device, joinerCertificate(joiner))
    }).then(() => {
      if (this.state.is !== 'joining' || this.state.at.db !== db) return
      this.isMember = true
      this.#down()
      db.close()
      this.boot()
      this.world.trace(`${this.name} has joined`)
    }, (e: Error) => this.world.broken(this, e))
  }

  /** As a drive and its daemon do (lib/join/resync.ts): a second index is filled, takes the place of the first, and the device starts again. */
  async #beginResync(links: Linked): Promise<void> {
    const { world } = this
    const at = this.s
    const disk = new SimDisk()
    disk.syncMs = this.disk.syncMs
    const taken = new SimDatabase(disk, at.timers)
    const { log, journal } = at.replica
    await resync({
      membership: this.s.membership,
      taken, links, keys: this.keys, incarnation: log.incarnationId(journal.incarnation), timers: at.timers, signal: new AbortController().signal, onNotice: (text) => world.trace(`${this.name} notices: ${text}`),
    })
    if (this.live !== at) return
    taken.syncWalNow()
    taken.close()
    world.units?.resyncs(this)
    if (journal.isHeld) at.replica.localLog.renew()
    this.leave()
    const timers = world.timers()
    const old = new SimDatabase(this.disk, timers)
    this.state = { is: 'anew', at: { timers, db: old } }
    const lasting = new SimDatabase(disk, timers)
    await adopt(old, lasting, this.keys, this.device, this.clock.nowMs())
    if (this.state.is !== 'anew' || this.state.at.db !== old) return
    this.disk.before = this.disk.image
    this.disk.image = disk.image
    world.begunAnew(this)
    this.#down()
    old.close()
    lasting.close()
    this.isRestored = false
    this.boot()
  }

  /** As a drive and its daemon do: the store is closed, and opened as that of another device. */
  #becomeAnother(why: string): void {
    this.world.trace(`${this.name} becomes another device: ${why}`)
    this.leave()
    this.device = anotherDevice(this.device, newIncarnation(), newIncarnation())
    this.boot()
  }

  enroll(node: SimNode, role: KeyKind): void {
    this.s.peers.announce(certify(this.keys, { device: node.publicKey, role, name: node.name }))
  }

  /** The disk as it was at an earlier time. */
  restore(backup: ReturnType<SimDisk['copy']>): void {
    this.disk.image = backup.image
    this.disk.before = backup.before
    this.disk.chunks = backup.chunks
    this.isRestored = this.wasRestored = true
    this.world.units?.wentBack(this)
    this.world.count('restored')
    this.world.trace(`${this.name} is restored from a backup`)
  }

  /** As `restore`, and nothing is made of it: it writes at once, whether it meets others or not. */
  putBack(backup: ReturnType<SimDisk['copy']>): void {
    this.disk.image = backup.image
    this.disk.before = backup.before
    this.disk.chunks = new Map(backup.chunks)
    this.wasRestored = true
    this.world.units?.wentBack(this)
    this.world.count('put back')
    this.world.trace(`${this.name} is put back to an older state`)
    this.world.lostSome(this)
  }

  /** A device that is the same: with all that this one has on its disk, or had when `backup` was made. Both go on. */
  clone(name: string, backup: ReturnType<SimDisk['copy']> = this.disk.copy()): SimDevice {
    const twin = this.world.add(name, this.keys)
    twin.device = { ...this.device }
    twin.skewMs = this.skewMs
    twin.isMember = true
    twin.disk.image = backup.image
    twin.disk.before = backup.before
    twin.disk.chunks = new Map(backup.chunks)
    this.world.count('cloned')
    this.world.trace(`${name} is a clone of ${this.name}`)
    return twin
  }

  #down(): void {
    if (this.state.is === 'off') return
    this.state.at.timers.stop()
    this.state = { is: 'off' }
    this.links.clear()
    this.world.net.remove(this.name)
  }

  /** Power is cut: what was not synced is gone, `keep` (0 to 1) of what is under way is there. */
  crash(keep: number): void {
    const { state } = this
    if (state.is === 'off') return
    this.#down()
    this.disk.cut(keep)
    halt(state)
    this.world.crashed(this)
  }

  /** The process dies. The index keeps its commits, which the next process syncs when it opens the store. */
  kill(): void {
    const { state } = this
    const { db } = this.s
    this.#down()
    db.sql.exec('ROLLBACK')
    db.syncWalNow()
    halt(state)
    this.world.trace(`${this.name} is killed`)
    this.world.count('kill')
  }

  /** The process ends by itself, and leaves nothing behind. */
  leave(): void {
    const { peers, replica, timers } = this.s
    peers.close()
    replica.stop()
    replica.journal.close()
    this.s.db.syncWalNow()
    this.s.db.close()
    timers.stop()
    for (const c of this.disk.chunks.values()) c.isDurable = true
    this.#down()
  }

  // --- links --------------------------------------------------------------

  hello(): Buffer {
    if (this.state.is === 'on') return Buffer.from(this.state.at.peers.hello())
    if (this.state.is === 'joining') return joinerHello(this.state.at.joiner)
    return writeHello({ kind: this.keys.kind, name: this.name, certificate: joinerCertificate(this) })
  }

  #linkUp(peer: string): void {
    const other = this.world.node(peer)
    const link = new SimLink(this, other)
    this.links.set(peer, link)
    if (this.world.isTwin(this, other)) return this.name > other.name ? this.live?.peers.metTwin() : undefined
    if (this.state.is === 'on') this.state.at.peers.up(link)
    else if (this.state.is === 'joining' && other.isMember) {
      const { linked } = this.state.at
      linked.links.push(link)
      linked.onLink(link)
    }
  }

  #linkDown(peer: string): void {
    const link = this.links.get(peer)
    this.links.delete(peer)
    if (this.state.is === 'joining') {
      const { links } = this.state.at.linked
      if (link && links.includes(link)) links.splice(links.indexOf(link), 1)
    }
    link?.onClose('lost')
  }

  // --- what programs do ---------------------------------------------------

  lookup(parent: number, name: string): number {
    const { tree } = this.s.replica
    const dir = tree.get(parent)
    return dir ? tree.lookup(dir, Buffer.from(name)) : 0
  }

  names(dir: number): string[] {
    const { tree } = this.s.replica
    const inode = tree.get(dir)
    const out: string[] = []
    if (inode) {
      tree.list(inode, 0, (name) => {
        out.push(name.toString())
        return true
      })
    }
    return out.sort()
  }

  submit(op: Op): Outcome {
    const { engine } = this.s.replica
    if (engine.isHeld) {
      void engine.submit(op)
      return 'EBUSY'
    }
    return engine.ownLog!.submitNow(op)
  }

  newIno(): number { return this.s.replica.journal.newIno() }

  /** A chunk with content of its own, kept in the index. */
  chunk(content: string): LocalChunk {
    const { id, sealed, h } = chunkOf(content)
    return { id, h, len: CHUNK_BYTES, num: 0, seg: 0, off: 0, data: sealed }
  }

  /** The same in a segment: durable before anything names it. */
  async storedChunk(content: string): Promise<LocalChunk | undefined> {
    const { id, sealed, h } = chunkOf(content)
    const { store, timers } = this.s
    const [place] = await store.append([{ id, plainLength: CHUNK_BYTES, sealed }])
    await store.sync()
    if (this.live?.timers !== timers) return undefined
    return { id, h, len: CHUNK_BYTES, num: 0, seg: place!.segment, off: place!.offset }
  }

  /** Every op so far survives a power cut when it resolves. */
  fsync(): Promise<void> { return this.s.replica.journal.durable() }

  /** Numbers mean the same on every device only with the incarnation's id. */
  globalId(n: number): string {
    const { log } = this.s.replica
    return n === 0 ? '0' : `${log.incarnationId(Math.floor(n / INO_HIGH)).toString('hex').slice(0, 12)}:${n % INO_HIGH}`
  }
}

/** Ends a session at once. Nothing of it reaches the disk or the network any more. */
export function halt(state: State): void {
  if (state.is === 'off') return
  if (state.is === 'on') state.at.peers.close()
  state.at.db.close()
  if (state.is === 'on') void state.at.life.abort(new Error('the power is cut'))
}

/** Content decides id, hash and sealed bytes, as with convergent sealing. */
export function chunkOf(content: string): { id: Buffer; sealed: Buffer; h: Buffer } {
  const sealed = Buffer.alloc(sealedLength(CHUNK_BYTES), content.padEnd(32, '.'))
  return { id: chunkId(sealed), sealed, h: blake.blake3(content) }
}

/** One end of a link. */
export class SimLink implements Link {
  readonly peer: Buffer
  readonly hello: Buffer
  readonly via = 'tcp'
  readonly address = '10.0.0.1:1'
  readonly reachedAt = []
  readonly rttMs = 20
  readonly bytesIn = 0
  readonly bytesOut = 0
  readonly #from: SimNode
  readonly #to: SimNode
  get to(): SimNode { return this.#to }
  #isClosed = false
  onMessage: (bytes: Buffer) => void | Promise<void> = () => {}
  onDrain: () => void = () => {}
  onFileError: (head: Buffer, error: Error) => void = () => {}
  onClose: (reason: string) => void = () => {}

  constructor(from: SimNode, to: SimNode) {
    this.#from = from
    this.#to = to
    this.peer = to.publicKey
    this.hello = to.hello()
    if (!readHello(this.hello)) throw new Error('a hello that cannot be read')
  }

  /** The latest that the peer has said of each log in a message `have`. */
  readonly announced = new Map<string, HeldLog>()
  /** This end has sent its membership records. From then on the link carries no entries, and its peer does not count as connected. */
  exchangesRecords = false

  receive(bytes: Buffer): void | Promise<void> {
    const m = this.#from.world.isLiar(this.#to) ? undefined : decode(bytes)
    if (m?.type === 'have' && m.isFull) this.announced.clear()
    for (const log of m?.type === 'have' ? m.logs : []) this.announced.set(log.incarnation.toString('hex'), log)
    return this.onMessage(bytes)
  }

  get queuedBytes(): number { return this.#from.world.net.queuedBytes(this.#from.name, this.#to.name) }

  send(bytes: Uint8Array, priority: 'now' | 'bulk'): void {
    if (this.#isClosed || this.#from.links.get(this.#to.name) !== this) return
    this.#from.world.send(this.#from, this.#to, Buffer.from(bytes), priority)
  }

  sendFile(head: Uint8Array, file: { path: string; offset: number; length: number }): void {
    const sealed = this.#from.live?.store.at(Number(file.path), file.offset)
    if (sealed?.length === file.length) this.send(Buffer.concat([head, sealed]), 'bulk')
    else this.#from.live?.timers.soon(() => this.onFileError(Buffer.from(head), new Error('there is no such chunk')))
  }

  close(reason = 'closed'): void {
    if (this.#isClosed) return
    this.#isClosed = true
    const { world, name } = this.#from
    if (this.#from.links.get(this.#to.name) === this) {
      this.#from.links.delete(this.#to.name)
      world.net.disconnect(name, this.#to.name)
    }
    this.onClose(reason)
  }
}
