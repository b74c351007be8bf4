/**
 * Which chunks are to be where, on a device that reads the drive: the settings
 * that all agree on, the plan that follows from them, what this device lacks of
 * its share, what the others report, and how far all of it is met.
 */
import type { AbsentDevice, DeviceChange, DriveStatus, OnProgress, SettingStatus } from '../api.js'
import type { Cache } from '../cache/cache.js'
import type { Clock, Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Device } from '../keys/device.js'
import type { DriveKeys } from '../keys/derive.js'
import { decodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import { Alarm } from '../util/alarm.js'
import { Survey } from '../util/survey.js'
import { pauseReason, type PausesHost } from '../traffic/paused-devices.js'
import { delay } from '../util/wait.js'
import type { Awaited } from './awaited.js'
import { Barrier, type BarrierHost } from './barrier.js'
import { Departures, type DeparturesHost } from './departures.js'
import { Fleet } from './fleet.js'
import { KnownCopies, NOTHING_LOST, type KnownCopiesHost, type Lost } from './known-copies.js'
import { checkAside, checkDrain, checkDrained, lostError } from './last-copy.js'
import { OwnShare } from './own-share.js'
import { ReplicationProgress } from './progress.js'
import { Reports } from './reports.js'
import { MAX_FACTORS } from '../limits.js'
import { isSetting, ownMeta, SETTINGS, Settings, type DeviceField, type SettingName } from '../tree/settings.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { FactorTable } from './factor-table.js'
import { Lacking } from './fetch-queue.js'
import { ReportTable } from './report-table.js'
import { TreeFactors } from './directory-factors.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { zoneSpelling } from './zones.js'
import type { Signal } from '../util/signal.js'

/** How often it is looked who is lost, and what this device offers. */
const FLEET_MS = 2000
/** How often it is looked whether all is placed, while somebody waits; and how much is owed, which takes longer. */
const OWN_FIELDS: DeviceField[] = ['capacity', 'zone']
const WAIT_MS = 200
/** Most waits are for a small change, so the pauses begin with this one, and double. */
const FIRST_WAIT_MS = 10
/** A device may have answered before the change reached it, and would not report again for seconds. In these rounds, it is asked again. */
const ASKING_ROUNDS = [3, 5, 8]
const OWED_EVERY = 5
/** The status waits this long for other devices to say what they lack. */
const LOST_MS = 500
/** During a pause, a wait lasts only until the devices have reported what they have already. */
const PAUSED_MS = 4000

/** Read when it is used: parts of the drive may be made after this one. */
export interface PlacementHost extends KnownCopiesHost, Pick<DeparturesHost, 'order'>, Pick<BarrierHost, 'exchangeMail'>, PausesHost {
  readonly receipts: KnownCopiesHost['receipts'] & BarrierHost['receipts']
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: Device
  readonly clock: Clock
  readonly timers: Timers
  readonly chunks: ChunkTable
  readonly replica: Replica
  readonly cache: Pick<Cache, 'givenBytes' | 'planChanged' | 'keepsEverything' | 'isFull' | 'usedBytes'>
  /** Bytes that the disk has for the drive: used by it, or free. */
  readonly diskBytes: number
  readonly membership: { readonly changed: Signal; refuseIfRemoved(action: string): void }
  readonly life: { readonly isClosing: boolean }
  onNotice(text: string): void
  sync(): Promise<void>
}

export class DrivePlacement {
  readonly settings: Settings
  readonly ownShare: OwnShare
  readonly fleet: Fleet
  readonly reports: Reports
  readonly progress: ReplicationProgress
  /** What directories want of chunks; and what follows them. */
  readonly factors: FactorTable
  readonly dirs: TreeFactors
  readonly copies: KnownCopies
  readonly departures: Departures
  /** `logs`: as they were when the search began. */
  readonly #lost: Survey<Lost & { logs: string }>
  readonly #p: PlacementHost
  readonly #ticker: Alarm

  constructor(p: PlacementHost) {
    this.#p = p
    this.#ticker = new Alarm(p.timers)
    const { db, keys, device, clock, timers, chunks, replica } = p
    const { tree, log, journal, engine, members } = replica
    const self = device.publicKey
    const touched = () => journal.touched('derived')
    const settings = this.settings = replica.settings
    const ownShare: OwnShare = this.ownShare = new OwnShare({
      lacking: new Lacking(db), chunks, timers, touched, rate: () => settings.repairRate, copiesElsewhere: (group) => this.reports.copiesElsewhere(group, ownShare.plan!),
    })
    this.factors = new FactorTable(db)
    this.factors.changed.on((id) => ownShare.refactored(id))
    this.dirs = new TreeFactors({
      db, tree, chunks, table: this.factors, timers, name: Settings.REPLICATION, heads: () => log.headsById(), touched, isStopped: () => journal.stopped !== null,
      wantedBy: (ino) => {
        const inode = tree.get(ino)
        return inode && settings.replicationBelow(inode)
      },
    })
    this.fleet = new Fleet({
      settings, members, ownShare, self, factors: this.factors, others: () => this.dirs.factors, nowMs: () => clock.nowMs(),
      canSpeak: () => keys.canWrite && !journal.stopped && !p.life.isClosing && !replica.localLog.isHeld && !replica.isEnded && replica.mustBeginAnew === undefined && engine.answersSoon && !engine.defersUpkeep,
      diskBytes: () => (p.cache.givenBytes === null ? p.diskBytes : undefined),
      heardMs: (key) => replica.liveness.heardMs(key), isSure: (upMs) => replica.liveness.isSure(upMs), isAway: (key) => replica.fencing.isAway(key),
      onPlan: (isOther) => p.cache.planChanged(isOther), onNotice: (text) => p.onNotice(text),
    })
    this.reports = new Reports({
      table: new ReportTable(db), driveId: keys.driveId, device, clock, timers, ownShare, isMember: (key) => members.get(key) !== undefined, logs: () => this.dirs.heads ?? log.headsById(),
      chunks, keepsEverything: () => p.cache.keepsEverything, isFull: () => p.cache.isFull, usedBytes: () => p.cache.usedBytes, settle: () => journal.settleUrgent(), touched,
      enterWrites: () => this.#enterWrites(), heads: () => log.headsById(),
      isAboutToOffer: () => keys.canWrite && p.cache.givenBytes === null && this.fleet.budgetBytes === Infinity,
    })
    this.progress = new ReplicationProgress({
      log, chunks, ownShare, reports: this.reports, self, timers, keepsEverything: () => p.cache.keepsEverything,
      others: () => this.#awaitedWithoutShare(),
      isStorageDevice: (peer) => p.replica.members.get(Buffer.from(peer, 'hex'))?.role === 'storage',
    })
    this.copies = new KnownCopies(p, this)
    this.departures = new Departures(p, this)
    this.#lost = new Survey(timers, async () => ({ logs: this.#logs, ...await this.copies.lost() }))
  }

  /** When metadata and cache are there. */
  start(): void {
    const { replica } = this.#p
    const changed = () => { if (!replica.journal.stopped && !this.#p.life.isClosing) this.#changed() }
    this.settings.changed.on(changed)
    replica.members.added.on(changed)
    this.#p.membership.changed.on(changed)
    this.dirs.changed.on(changed)
    this.reports.received.on(() => this.departures.record())
    this.fleet.replan()
    this.#ticker.every(FLEET_MS, () => this.#tick())
  }

  #tick(): void {
    this.#sayOwn()
    this.departures.tick()
    this.fleet.tick()
  }

  /** What was said of this device when it joined: before it offers what its disk has. */
  #sayOwn(): void {
    const { db, device, replica } = this.#p
    if (!this.fleet.canSpeak) return
    for (const field of OWN_FIELDS) {
      const value = db.getMeta(ownMeta(field))
      if (typeof value !== 'string' || value === '') continue
      if (field === 'zone') this.#setZone(device.publicKey, value)
      else this.settings.setOfDevice(device.publicKey, field, value)
      db.setMeta(ownMeta(field), '')
      replica.journal.touched()
    }
  }

  #changed(): void {
    this.#p.replica.history.isOn()
    // At once: a report by a plan that lacks this device's offer would say that it needs nothing.
    this.#tick()
    this.fleet.replan()
  }

  async close(): Promise<void> {
    this.#ticker.close()
    const closed = this.dirs.close()
    if (!this.#p.replica.journal.stopped) this.reports.flush()
    this.ownShare.close()
    await closed
  }

  // --- what people say ------------------------------------------------------

  /** As DriveApi.config. */
  config(dir?: Inode): SettingStatus[] {
    const ofDrive = Object.keys(SETTINGS).map((name) => this.settings.describe(name as SettingName))
    const { tree } = this.#p.replica
    const below = [...this.dirs.dirs].map(([ino, copies]) => ({ path: tree.dirPath(tree.get(ino)!), copies })).sort((a, b) => (a.path < b.path ? -1 : 1))
    const wanting = below.map(({ path, copies }) => ({ name: 'replication', path, value: String(copies), default: 'as above it', about: 'number of copies of the data in this folder and its subfolders' }))
    if (!dir) return [...ofDrive, ...wanting]
    const nearest = this.dirs.nearest(dir.ino)
    const path = nearest === undefined ? undefined : tree.dirPath(tree.get(nearest)!)
    const own = wanting.find((s) => s.path === path)
    return own ? [own, ...ofDrive.filter((s) => s.name !== own.name)] : ofDrive
  }

  /** As DriveApi.setConfig. */
  async setConfig(name: string, value: string | null, dir?: Inode): Promise<void> {
    if (!isSetting(name)) throw fail('USAGE', `unknown setting "${name}"; the settings are ${Object.keys(SETTINGS).join(', ')}`)
    this.#check()
    if (dir && dir.ino !== ROOT_INO) {
      if (name !== 'replication') throw fail('USAGE', `${name} applies to the whole drive; only replication can be set for a folder`)
      if (!dir.isDir) throw fail('ENOTDIR', 'replication can be set for the drive or for a folder, but not for a file')
      this.#checkFactors(dir, value)
      this.settings.setBelow(dir, value)
      await this.dirs.scan()
    } else {
      this.settings.set(name, value)
    }
    this.#changed()
    await this.#p.sync()
  }

  /** As DriveApi.setDevice. `collect` runs before a device is set aside. */
  async setDevice(device: string, { name, capacity, zone, isDrained, isTrusted, isAside, isForced }: DeviceChange, collect?: () => Promise<void>): Promise<void> {
    const key = deviceKey(device)
    if (!key.equals(this.#p.device.publicKey) && !this.#p.replica.members.get(key)) throw fail('ENOENT', `no device of the drive has the id ${device}; list the devices with dfs devices, or enroll this one with dfs devices add`)
    this.#check()
    const heardMs = isAside && this.#p.replica.liveness.heardMs(key)
    if (isAside && this.#p.replica.roster.maySetAside(key)) await collect?.()
    if (!isForced && (isAside || isDrained)) await this.#checkLeaving(key, isAside === true, heardMs)
    if (name !== undefined) this.settings.setOfDevice(key, 'name', name)
    if (capacity !== undefined) this.settings.setOfDevice(key, 'capacity', capacity)
    if (zone !== undefined) this.#setZone(key, zone)
    if (isAside) this.#p.replica.roster.setAside(key, heardMs)
    if (isTrusted) this.settings.setOfDevice(key, 'doubted', null)
    if (isDrained !== undefined) this.settings.setOfDevice(key, 'drained', isDrained ? 'yes' : null)
    this.#changed()
    await this.#p.sync()
  }

  #setZone(device: Buffer, typed: string): void {
    const others = this.fleet.devices().filter(({ key }) => !key.equals(device))
    this.settings.setOfDevice(device, 'zone', zoneSpelling(typed, others.map(({ zone }) => zone)) || null)
  }

  /** Throws LAST_COPY, or what setting aside would throw in any case. */
  async #checkLeaving(key: Buffer, isAside: boolean, heardMs: number | undefined): Promise<void> {
    const { replica } = this.#p
    if (isAside && !replica.roster.maySetAside(key, heardMs)) return
    await this.#p.sync()
    replica.journal.end()
    await (isAside ? checkAside : checkDrain)(this.copies, key, this.#nameOf(key.toString('hex')))
    this.#check()
  }

  /** More than the plan can tell apart would not be what was asked for. */
  #checkFactors(dir: Inode, value: string | null): void {
    const others = [...this.dirs.dirs].filter(([ino]) => ino !== dir.ino).map(([, copies]) => copies)
    const all = new Set([...others, ...(value === null ? [] : [Number(value)])].filter((copies) => copies !== this.settings.replication))
    if (all.size >= MAX_FACTORS) throw fail('USAGE', `folders can use at most ${MAX_FACTORS - 1} different replication values besides the drive's; choose one that is already in use: ${[...new Set(others)].sort((a, b) => a - b).join(', ')}`)
  }

  #check(): void {
    this.#p.replica.journal.check()
    if (!this.#p.keys.canWrite) throw fail('EROFS', 'this device has a read-only key; make the change on a device with the full key')
  }

  // --- how far it is met ------------------------------------------------------

  async status(): Promise<DriveStatus['placement']> {
    const status = await this.progress.status()
    if (!status || !this.ownShare.plan) return null
    const { wanted, possible, chunks, copies, bytes, usableBytes, silent } = status
    return {
      wanted, possible, chunksUnder: chunks, copiesOwed: copies, bytesOwed: bytes, secondsLeft: this.progress.secondsLeft(bytes), usableBytes,
      isFull: this.#p.cache.isFull, lacking: this.ownShare.lacks, heldBytes: this.ownShare.heldBytes, silent: silent.map((peer) => this.#nameOf(peer)),
    }
  }

  /** How many copies there are at least, and the files that no device has. `isAllHere`: as KnownCopies.least. */
  async safety(isAllHere: boolean): Promise<Pick<DriveStatus, 'copies' | 'lost'>> {
    const copies = await this.copies.least(isAllHere)
    if (copies > 0) return { copies }
    const lost = await this.#lost.get(LOST_MS, (last) => last.files > 0 && last.logs !== this.#logs)
    return lost?.files ? { copies, lost: { files: lost.files, paths: lost.paths } } : { copies }
  }

  get #logs(): string { return [...this.#p.replica.log.heads()].join() }

  async #enterWrites(): Promise<void> {
    await this.#p.sync()
    // What a sync leaves in the redo file is no log entry yet.
    await this.#p.replica.journal.entered()
  }

  /** Asks all other devices what they have now. */
  barrier(): Barrier { return new Barrier(this.#p, this) }

  /** As DriveApi.waitPlaced. */
  async wait(onProgress?: OnProgress): Promise<AbsentDevice[]> {
    const { replica, timers } = this.#p
    await this.#enterWrites()
    using barrier = this.barrier()
    using questions = new DisposableStack()
    let waiting: Awaited | undefined
    // Content is awaited once all entries are here. A stand-in does not replace a copy that the plan asks for.
    const awaitedNow = () => {
      const pending = barrier.pending()
      if (pending.length > 0) waiting = undefined
      else waiting ??= this.progress.awaited()
      return waiting?.devices(lost.byGroup).filter((peer) => this.#hasShare(peer) || !barrier.standInFor(peer)) ?? pending
    }
    let owed = 0
    let lost = NOTHING_LOST
    let unblockedMs = timers.nowMs()
    for (let n = 0; ; n++) {
      replica.journal.check()
      this.#p.membership.refuseIfRemoved('sync')
      const askedMs = timers.nowMs()
      // The plan gives a returning device its share only after some seconds.
      const full = this.#neededButFull()
      const awaited = [...new Set([...awaitedNow(), ...this.fleet.returning().map((key) => key.toString('hex')), ...full])]
      // With many missing chunks, asking would otherwise take much of the time that fetching them needs.
      const pauseMs = Math.max(Math.min(WAIT_MS, FIRST_WAIT_MS * 2 ** n), Math.min(1000, 20 * (timers.nowMs() - askedMs)))
      if (awaited.length === 0) {
        // That answer may rest on an earlier one, which a device that has connected since makes wrong.
        lost = await this.copies.lost()
        // An offer that has just arrived changes the plan only in the next turn.
        this.fleet.replan()
        if (awaitedNow().length === 0 && this.#neededButFull().length === 0) break
        continue
      }
      const isAsking = !waiting && awaited.every((peer) => barrier.isConnected(peer))
      if (isAsking || !awaited.every((peer) => this.#isHeldByPause(peer))) unblockedMs = timers.nowMs()
      else if (timers.nowMs() - unblockedMs > PAUSED_MS) throw fail('EBUSY', `some data has not reached ${awaited.map((peer) => this.#nameOf(peer)).join(', ')}, because ${pauseReason(this.#p)}`)
      // These look at all chunks.
      if (onProgress && n % OWED_EVERY === 0) owed = (await this.progress.status())?.bytes ?? 0
      if (n % OWED_EVERY === OWED_EVERY - 1) lost = await this.#lost.get(WAIT_MS) ?? NOTHING_LOST
      const names = awaited.map((peer) => `${this.#nameOf(peer)}${full.includes(peer) || this.reports.of(peer)?.isFull ? ' (full)' : this.#isHeldByPause(peer) ? ' (paused)' : ''}`)
      onProgress?.({ phase: `${owed > 0 ? 'still to copy; ' : ''}waiting for ${names.join(', ')}`, done: owed, total: 0, unit: 'bytes' })
      if (waiting && ASKING_ROUNDS.includes(n)) questions.use(this.reports.ask())
      await delay(timers, pauseMs)
    }
    if (lost.files > 0) throw lostError(lost)
    if (this.copies.remaining().some((d) => d.isLeaving)) await checkDrained(this.copies)
    return barrier.absent()
  }

  /** The devices (in hex) that the plan leaves out because their disks are full, if it has too few copies without them. */
  #neededButFull(): string[] {
    const { plan } = this.ownShare
    if (!plan || plan.placement.copies >= (this.settings.replication ?? 0)) return []
    return this.copies.staying().filter((d) => d.isOutOfRoom).map((d) => d.key.toString('hex'))
  }

  #hasShare(peer: string): boolean {
    const { plan } = this.ownShare
    return (plan?.placement.shares[plan.peers.indexOf(peer)] ?? 0) > 0
  }

  /** Whether a pause keeps data from reaching a device (in hex), as far as this one can tell. */
  #isHeldByPause(peer: string): boolean {
    const { device, trafficRules, connection } = this.#p
    if (trafficRules?.isPaused) return true
    const peers = connection?.network?.peers() ?? []
    const concerned = peer === device.publicKey.toString('hex') ? peers : peers.filter((p) => decodeZ32(p.device).toString('hex') === peer)
    return concerned.length > 0 && concerned.every(({ isPaused }) => isPaused)
  }

  /** As AwaitedParts.others. Beside the holders of a plan, these are devices whose offer is still to come. */
  #awaitedWithoutShare(): string[] {
    const { device, replica: { members } } = this.#p
    const isPlaced = (this.ownShare.plan?.placement.copies ?? 0) > 0
    return this.copies.staying(device.publicKey).filter((d) => {
      const role = members.get(d.key)?.role
      return isPlaced ? role === 'full' && d.offeredBytes === undefined && this.copies.isKeeper(d) : role !== 'read-only'
    }).map((d) => d.key.toString('hex'))
  }

  #nameOf(peer: string): string {
    const { device, replica } = this.#p
    return replica.members.get(Buffer.from(peer, 'hex'))?.name ?? (peer === device.publicKey.toString('hex') ? replica.deviceName : peer.slice(0, 12))
  }
}

/** EINVAL for what is no device's id. */
export function deviceKey(device: string): Buffer {
  const what = `'${device}' is not a valid device id; list the devices with dfs devices`
  let key: Buffer
  try {
    key = decodeZ32(device.trim().toLowerCase())
  } catch (e) {
    throw fail('EINVAL', what, e)
  }
  if (key.length !== 32) throw fail('EINVAL', what)
  return key
}
