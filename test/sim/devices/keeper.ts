/** A storage-only device of the simulation: the real inbox, log and snapshots of one over a fake disk, clock and network. */
import blake from '@napi-rs/blake-hash'
import type { GcReport } from '../../../lib/api.js'
import type { Timers } from '../../../lib/clock.js'
import { setOwnIncarnation } from '../../../lib/log/log.js'
import { deviceFromSeed, newIncarnation, type Device } from '../../../lib/keys/device.js'
import { DriveKeys } from '../../../lib/keys/derive.js'
import type { GarbageCollector } from '../../../lib/storage-peer/garbage-collector.js'
import type { SealedReplica } from '../../../lib/storage-peer/sealed-replica.js'
import type { ChunkTable } from '../../../lib/store/chunk-table.js'
import { writeHello } from '../../../lib/swarm/hello.js'
import { Peers } from '../../../lib/swarm/peers.js'
import { SimLink, type SimNode } from './device.js'
import { SimDatabase, SimDisk } from './disk.js'
import { SimSegments } from './segments.js'
import type { World } from './world.js'
import { openDisk } from '../../../lib/assembly/disk.js'
import { networkOf } from './whole.js'
import { assembleStorage, type StorageParts } from '../../../lib/assembly/storage.js'
import { Lifetime } from '../../../lib/util/lifetime.js'
import { NO_DIR, simPlatform } from './platform.js'
import type { Membership } from '../../../lib/membership/membership.js'

/** Little, so that snapshots are renewed. */
const RENEW_BYTES = 4096

interface Session { life: Lifetime; timers: Timers & { stop(): void }; db: SimDatabase; store: SimSegments; chunks: ChunkTable; sealed: SealedReplica; membership: Membership; peers: Peers; garbageCollector: GarbageCollector; parts: StorageParts }

export class SimKeeper implements SimNode {
  readonly name: string
  readonly world: World
  readonly disk = new SimDisk()
  readonly keys: DriveKeys
  readonly device: Device
  readonly links = new Map<string, SimLink>()
  /** As soon as it is on it can be asked. */
  readonly isMember = true
  live: Session | undefined

  constructor(world: World, name: string) {
    this.world = world
    this.name = name
    this.keys = DriveKeys.fromCapability(world.keys.capability('storage'))
    this.device = deviceFromSeed(blake.blake3(`device ${name}`), newIncarnation())
  }

  get publicKey(): Buffer { return this.device.publicKey }

  hello(): Buffer { return Buffer.from(this.live?.peers.hello() ?? writeHello({ kind: 'storage', name: this.name, certificate: undefined })) }

  boot(): void {
    const { world } = this
    this.disk.syncMs = () => world.between(1, 30)
    const timers = world.timers()
    const isNew = this.disk.image === undefined
    const db = new SimDatabase(this.disk, timers)
    if (isNew) {
      db.setMeta('drive', this.keys.driveId)
      db.setMeta('device_name', this.name)
      setOwnIncarnation(db, this.device)
      db.syncWalNow()
    }
    const store = new SimSegments(this.disk, timers)
    const clock = { nowMs: () => world.wallMs, now: () => ({ sec: Math.floor(world.wallMs / 1000), nsec: 0 }) }
    const life = new Lifetime()
    const disk = openDisk(simPlatform(world, this.disk, clock, timers), { dir: NO_DIR, keys: this.keys, device: this.device, db, store: store.asStore }, life)
    const parts = assembleStorage(disk, {
      ...world.graces, keepLogBytes: world.keepLogBytes, renewBytes: RENEW_BYTES, random: () => world.random(), meshShape: world.meshShape,
    })
    const { chunks, kept: sealed, journal, garbageCollector, swarmHost } = parts
    journal.failed.on((e) => { if (db.sql.open) world.broken(this, e) })
    const peers = new Peers(swarmHost)
    parts.connection.network = networkOf(peers)
    world.steer(this, peers, timers)
    peers.onNotice = (text) => world.noticed(this, text)
    this.live = { life, timers, db, store, chunks, sealed, membership: disk.membership, peers, garbageCollector, parts }
    world.onKeeperBoot(this)
    world.trace(`${this.name} boots`)
    world.net.add(this.name, {
      onUp: (peer) => this.#linkUp(peer),
      onDown: (peer) => this.#linkDown(peer),
      onMessage: (peer, bytes) => void this.links.get(peer)?.receive(bytes),
      onDrain: (peer) => this.links.get(peer)?.onDrain(),
    })
  }

  /** As `dfs gc` there: what nobody needs any more goes, after asking twice. */
  async gc(): Promise<GcReport> {
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.live?.garbageCollector.run(report)
    return report
  }

  #linkUp(peer: string): void {
    const link = new SimLink(this, this.world.node(peer))
    this.links.set(peer, link)
    if (!this.world.isTwin(this, link.to)) this.live?.peers.up(link)
  }

  #linkDown(peer: string): void {
    const link = this.links.get(peer)
    this.links.delete(peer)
    link?.onClose('lost')
  }

  /** Power is cut, as for SimDevice. */
  crash(keep: number): void {
    const { live } = this
    if (!live) return
    live.timers.stop()
    this.live = undefined
    this.links.clear()
    this.world.net.remove(this.name)
    this.disk.cut(keep)
    live.db.close()
    void live.life.abort(new Error('the power is cut'))
    this.world.trace(`${this.name} has crashed`)
    this.world.count('keeper crash')
  }

  /** The disk as it was at an earlier time: it has less than it said. */
  restore(backup: ReturnType<SimDisk['copy']>): void {
    this.disk.image = backup.image
    this.disk.chunks = backup.chunks
    this.world.trace(`${this.name} is restored from a backup`)
    this.world.count('keeper restored')
  }
}
