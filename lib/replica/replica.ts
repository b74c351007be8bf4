/**
 * All of a drive but the bytes of files, over one index: the tree, the log, who
 * decides the order, the devices; and how this one becomes one of several.
 *
 *   alone    one device writes; its own order is the order
 *   shared   what is applied can be taken back, the log is kept for others
 *
 * Has no disk, network or clock but those it is given: a drive puts it over a
 * store, a simulator over a fake one.
 */
import sodium from 'sodium-native'
import { turn, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import { certify } from '../keys/certificate.js'
import { knob } from '../knobs.js'
import type { LocalChunk, Op } from '../log/ops.js'
import type { DriveKeys } from '../keys/derive.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Device } from '../keys/device.js'
import { deviceNameIn } from '../keys/device-name.js'
import { Alarm } from '../util/alarm.js'
import { Fencing } from './members/fencing.js'
import { headerIn } from '../log/entry.js'
import { Forks } from './members/forks.js'
import { Journal, KEEP_LOG_BYTES } from '../log/journal.js'
import { Log, type EntrySealer as LogSealer } from '../log/log.js'
import { Members } from './members/members.js'
import { Admission } from './members/admission.js'
import type { ChunkRef } from '../log/ops.js'
import { Liveness } from './members/liveness.js'
import { writeHead, type SnapshotLog } from './snapshot/manifest.js'
import { DroppedAttributes } from './dropped-attributes.js'
import { HeldOps } from './held-ops.js'
import { LocalLog } from './local-log.js'
import { MAX_DEVICE_NAME_BYTES } from '../limits.js'
import { EntrySealer, signEntry, verifyEntry } from '../seal/entry.js'
import { SNAPSHOT_ID_BYTES, SnapshotSealer } from '../seal/snapshot.js'
import { FreshSnapshot } from './snapshot/snapshot.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { SnapshotSource } from './snapshot/tables.js'
import { History } from '../tree/history.js'
import { Rows } from '../tree/rows.js'
import { OpApplier } from '../tree/apply.js'
import { Tree, type TreeSealer, type Outcome } from '../tree/tree.js'
import type { DriveEngine, EngineHost } from '../order/engine.js'
import { QUORUM_LOG } from '../order/quorum/identity.js'
import { newIncarnation } from '../keys/device.js'
import { Settings } from '../tree/settings.js'
import type { CommitRoom } from '../log/commit-size.js'
import { Port } from '../util/port.js'
import type { ChangeSet } from '../tree/changes.js'
import { Signal } from '../util/signal.js'
import { nextTurn } from '../util/wait.js'
import { ALWAYS_FINAL } from './finality.js'
import { Roster } from './members/roster.js'
import { RemovedLogs } from './members/removed-logs.js'
import type { Change, Membership } from '../membership/membership.js'
import type { Member } from '../membership/record.js'
import type { Tasks } from '../faults/tasks.js'
import { hasLostRows } from '../store/index/lost-rows.js'

/** Ops in one entry of a shared drive: what another device applies in one go. */
const SHARED_ENTRY_OPS = knob('replica.SHARED_ENTRY_OPS', 500)
/** How often it is looked what has become final. */
const SETTLE_MS = 5000
const FINALIZE_MS = 30_000
/** Made final in one turn of the loop: some milliseconds. */
const SETTLE_OPS = knob('replica.SETTLE_OPS', 1000)
/** A device that wrote nothing says what it has after so many entries of others, or this long after one. */
const STATE_AFTER_ENTRIES = knob('replica.STATE_AFTER_ENTRIES', 200)
const STATE_AFTER_MS = 60_000
/** ...or this long, where that gives back much room. */
const STATE_SOON_MS = 2000
/** After so many times within an hour a device takes the metadata of one with another history no sooner than after the time below. */
const MAX_WAYS_GIVEN = 8
const GIVES_WAY_AGAIN_MS = 600_000
/** Device ids that fit into one setting. Each of those devices has listed its own originals. */
const MAX_ORIGINALS = 4

export interface ReplicaParts {
  readonly tasks: Tasks
  db: Database
  keys: DriveKeys
  device: Pick<Device, 'publicKey' | 'secretKey' | 'former'>
  clock: Clock
  timers: Timers
  chunks: ChunkTable
  membership: Membership
  sealer: TreeSealer
  makeEngine(host: EngineHost): DriveEngine
  /** Where sealed chunks lie. */
  store: { holds(segment: number, offset: number, length: number): boolean }
  space: CommitRoom
  /** When a silent device is set aside; default ASIDE_AFTER_MS, ASIDE_UP_MS. */
  aside?: { afterMs: number; upMs: number; longestMs?: number }
  /** How often it is looked what has become final, and how long a device that writes nothing keeps to itself what it has; default SETTLE_MS, STATE_AFTER_MS. */
  stating?: { settleMs: number; afterMs: number }
  /** Sealed bytes of each log that are kept when nobody needs them any more; default KEEP_LOG_BYTES. */
  keepLogBytes?: number
}

export class Replica {
  readonly log: Log
  readonly tree: Tree
  readonly journal: Journal
  readonly engine: DriveEngine
  readonly members: Members
  readonly forks: Forks
  readonly fencing: Fencing
  readonly removedLogs: RemovedLogs
  readonly liveness: Liveness
  readonly admission: Admission
  /** Applies ops to the tree. */
  readonly applier: OpApplier
  readonly localLog: LocalLog
  readonly heldOps: HeldOps
  readonly history: History
  readonly #p: ReplicaParts
  #predatesSharing: boolean
  #isGivenUp: boolean
  /** The last entry of our log that another device is known to hold. */
  #sure: { incarnation: Buffer; seq: number } | undefined
  readonly #settling: Alarm
  readonly #nextSlice: Alarm
  readonly #droppedAttributes: DroppedAttributes
  readonly settings: Settings
  readonly roster: Roster
  readonly finality = new Port(ALWAYS_FINAL)
  /** The removal of an inode can not be taken back any more. */
  readonly gone = new Signal<[ino: number]>()
  /** A resync has reapplied this device's changes. They are listed only if programs could already use the drive. */
  readonly reapplied = new Signal<[changes: ChangeSet]>()

  constructor(p: ReplicaParts) {
    this.#p = p
    this.#settling = new Alarm(p.timers)
    this.#nextSlice = new Alarm(p.timers)
    const { db, keys, device } = p
    // Such a tree is not the drive's, so this device must neither tidy up nor judge others.
    this.#isGivenUp = hasLostRows(db)
    this.#predatesSharing = db.getMeta('predates_sharing') === 1
    const entries = new EntrySealer(keys)
    const sealer: LogSealer = {
      sealOps: entries.sealOps.bind(entries),
      openOps: (sealed, aad) => entries.openOps(sealed, aad),
      sign: (header) => signEntry(header, device.secretKey),
      verify: verifyEntry,
    }
    const rows = new Rows(db, p.chunks)
    this.forks = new Forks(db)
    this.log = new Log(db, sealer)
    this.removedLogs = new RemovedLogs(p.membership, this.log, () => !this.engine.ownLog)
    this.fencing = new Fencing(db, this.log, { applied: (inc) => this.engine.applied(inc), seen: (inc) => this.engine.seen(inc) }, this.removedLogs)
    this.fencing.load()
    this.liveness = new Liveness(db, p.clock, p.timers)
    this.admission = new Admission({
      db, canWrite: keys.canWrite, nowMs: () => p.timers.nowMs(), isOver: (inc) => this.fencing.isEnded(inc) && this.fencing.cap(inc) <= this.log.head(inc).seq, welcomes: (device) => this.fencing.welcomes(device), final: () => this.engine.final(), stated: () => this.engine.stated(),
    })
    this.tree = new Tree({ rows, sealer: p.sealer, incarnationId: (i) => this.log.incarnationId(i) })
    this.#droppedAttributes = new DroppedAttributes({ db, log: this.log, tree: this.tree, sealer: p.sealer })
    const settings = this.settings = new Settings({ tree: this.tree, clock: p.clock, timers: p.timers, submit: (op) => this.engine.submit(op) })
    this.applier = new OpApplier(this.tree, p.sealer)
    const gone = (ino: number) => this.gone.emit(ino)
    const journal = this.journal = new Journal({
      db, rows, log: this.log, sealer, clock: p.clock, timers: p.timers, drive: keys.driveId, incarnation: db.getMeta('incarnation') as number,
      room: p.space, context: () => this.engine.ownLog?.context() ?? [], mayBeBehind: () => this.engine.isShared && this.engine.ownLog !== undefined,
      batchesWrites: () => settings.get('batch-writes') !== 'off',
    })
    this.history = new History({ db, chunks: p.chunks, rows, settings, nowMs: () => p.clock.nowMs(), touched: () => journal.touched(), gone })
    this.engine = p.makeEngine({
      tree: this.tree,
      applier: this.applier,
      history: this.history,
      nowMs: () => p.clock.nowMs(),
      db,
      calls: {
        timers: p.timers, driveId: keys.driveId, device: device.publicKey, deviceName: () => this.deviceName,
        index: (id) => this.log.index(id, this.#quorumKey), beginSession: () => this.#beginSession(), newIno: () => journal.newIno(),
        touched: () => journal.touched(), submitWritten: () => journal.pending.to.submitWritten(),
        durable: () => {
          journal.touched()
          return journal.durable()
        },
      },
      chain: {
        driveId: keys.driveId, sealer: p.sealer, find: (id) => this.log.find(id), deviceOf: (inc) => this.log.deviceOf(inc), hashAt: (inc, seq) => this.log.hashAt(inc, seq),
      },
      get incarnation() { return journal.incarnation },
      incarnationId: (i) => this.log.incarnationId(i),
      newId: () => journal.newOpId(),
      log: (op) => journal.append(op),
      failed: (error) => p.tasks.failRequest(error, { changesDrive: true }),
      commit: () => journal.commit(),
      ops: (inc, seq) => this.log.ops(inc, seq),
      head: (inc) => this.log.head(inc).seq,
      chunkNumber: (ref) => this.chunkNumber(ref),
      getMeta: (key) => db.getMeta(key),
      setMeta: (key, value) => {
        db.setMeta(key, value)
        journal.touched()
      },
      gone,
      aside: (inc, seq, ops) => this.fencing.add(inc, seq, ops),
    })
    const { ownLog } = this.engine
    journal.isKeptElsewhere = this.history.isRealOrder = !ownLog
    journal.entryClosed.on((entry) => ownLog!.closed(entry))
    this.members = new Members(db, keys.driveId, p.membership, () => journal.touched('derived'), (key) => settings.ofDevice(key, 'name'))
    this.members.added.on(({ device: key, role }) => { if (role === 'full' && !key.equals(device.publicKey)) this.admission.meet(key) })
    this.heldOps = new HeldOps(db, sealer)
    this.localLog = new LocalLog({
      heldOps: this.heldOps, db, canWrite: keys.canWrite, device: device.publicKey, deviceName: () => this.deviceName, timers: p.timers,
      log: this.log, journal, engine: this.engine, tree: this.tree, admission: this.admission,
      isGivenUp: () => this.#isGivenUp, givenName: () => settings.ofDevice(device.publicKey, 'name'),
    })
    const { log, engine, members, fencing, liveness, admission, localLog } = this
    const mayWaitLonger = (): boolean => settings.get('set-aside') === 'auto' && !this.finality.to.isWaitCostly()
    this.roster = new Roster({ ...p, log, journal, engine, members, fencing, liveness, admission, localLog, mayWaitLonger })
  }

  /** Whose the shared log is, and all that is numbered in it. */
  get #quorumKey(): Buffer {
    const inc = this.log.find(QUORUM_LOG)
    return inc < 0 ? Buffer.alloc(32) : this.log.deviceOf(inc)
  }

  /** Inodes get numbers from a space that nobody has used, whatever an older copy of this store did. */
  #beginSession(): number {
    const { journal, log } = this
    const inc = log.index(newIncarnation(), this.#p.device.publicKey)
    this.#p.db.setMeta('incarnation', inc)
    journal.release(inc)
    return inc
  }

  /** Applies an op of our own that the index has lost in a crash. */
  redo(op: Op, id: number): Outcome {
    for (const c of op.type === 'content' ? op.chunks as LocalChunk[] : []) {
      c.num = 0
      if (c.seg === 0 && !c.data && this.#p.chunks.findByHash(c.h) === 0) return 'EIO'
    }
    return this.engine.ownLog?.redo(op, id) ?? 'EIO'
  }

  /** Applies an op outside the log: to an inode that has no name, which no other device knows. */
  applyLocal(op: Op, id = this.journal.newOpId()): Outcome {
    const outcome = op.type === 'content' ? this.engine.local(op, id) : this.applier.apply(op, id, (ref) => this.chunkNumber(ref))
    this.journal.touched()
    return outcome
  }

  get db(): Database { return this.#p.db }
  get clock(): Clock { return this.#p.clock }
  get deviceName(): string { return this.settings.ofDevice(this.#p.device.publicKey, 'name') ?? deviceNameIn(this.#p.db) }

  /** Local index of the log that has what this device changes: its own, or the one that all devices share. */
  get writtenLog(): number { return this.engine.ownLog ? this.journal.incarnation : this.log.find(QUORUM_LOG) }

  /** Whether others take part. */
  get isShared(): boolean { return this.engine.isShared }

  /** Whether the device has written two histories of the log with this local index. */
  isForked(inc: number): boolean {
    return this.forks.has({ incarnation: this.log.incarnationId(inc), device: this.log.deviceOf(inc) })
  }

  /**
   * Once, when what a crash has left is put right: goes on as what the index says it is. `replaced`: the index may be older
   * than what this device has written; called when it is not any more.
   */
  start(replaced?: () => void): void {
    this.#startLog(replaced)
    this.localLog.watchCounters()
    // With strong order, inodes get numbers of the previous session until the first call is sent.
    if (!this.engine.ownLog && this.journal.isRolloverDue) this.#beginSession()
  }

  #startLog(replaced?: () => void): void {
    if (!this.log.deviceOf(this.journal.incarnation).equals(this.#p.device.publicKey) && this.engine.ownLog) return this.#becomeAnother()
    if (!this.engine.isShared) return replaced?.()
    this.#becomeShared()
    this.localLog.start(replaced)
  }

  /**
   * The index is that of another device, which runs elsewhere, too, or has been put back to an older state: this one begins
   * with the metadata of others as soon as it can have them, and does again what only this index has.
   */
  #becomeAnother(): void {
    const { db } = this.#p
    const former = this.log.deviceOf(this.journal.incarnation)
    db.setMeta('formerly', Buffer.concat([(db.getMeta('formerly') as Buffer | undefined) ?? Buffer.alloc(0), former]))
    db.setMeta('another', 1)
    db.setMeta('device_name', nextName(this.deviceName, this.members.all().map((c) => c.name)))
    this.share()
    this.localLog.renew()
  }

  /** For `dfs status`: that this store was a copy of another device's, or that device was put back to this copy. */
  get copyNote(): string | undefined {
    const { db } = this.#p
    const former = (db.getMeta('formerly') as Buffer | undefined)?.subarray(-32) ?? (db.getMeta('copy_of') as Buffer | undefined)
    if (!former || former.length === 0) return undefined
    const name = this.members.author(former)?.name ?? 'a device'
    const was = `this store is a copy or an older backup of the store of ${name} (${encodeZ32(former).slice(0, 8)}), so it continues as a separate device, ${this.deviceName}`
    return this.isAnother ? `${was}. It has not connected to another device since then, and its changes stay on this device until it does` : was
  }

  /** It exchanges no entries: its history is another one than that of the device that it was copied from. */
  get isAnother(): boolean { return this.#p.db.getMeta('another') === 1 || this.#p.membership.isolation.isRejoining }

  /**
   * Others take part from now on: what is applied can be taken back, chunks are
   * found by their id, the log is kept for those who lack it.
   */
  share(): void {
    const { journal } = this
    if (!this.engine.isShared) {
      journal.commit()
      this.tree.rows.setAuthor(journal.incarnation, this.deviceName)
      this.#p.db.setMeta('shared_seq', this.log.head(journal.incarnation).seq)
      this.engine.ownLog!.share(Math.max(this.#p.clock.nowMs(), this.log.lastClockMs(journal.incarnation)), journal.nextOpCounter)
      const nextOp = this.#p.db.sql.prepare('SELECT next_op FROM counter WHERE inc = ?').pluck()
      for (const inc of this.localLog.lineage.slice(0, -1)) this.engine.ownLog!.begin(inc, nextOp.get(inc) as number)
      journal.touched()
      journal.commit()
    }
    this.#becomeShared()
  }

  #becomeShared(): void {
    const { keys, device, chunks } = this.#p
    chunks.indexIds()
    this.journal.maxOps = SHARED_ENTRY_OPS.value
    this.journal.canTruncate = false
    if (keys.canWrite && !this.members.get(device.publicKey)) {
      this.members.add(certify(keys, { device: device.publicKey, role: keys.kind, name: this.deviceName }))
    }
    if (!this.#settling.isSet) this.#settling.every(this.#p.stating?.settleMs ?? SETTLE_MS, () => this.#settle())
  }

  /** Says what we have where others wait to hear it, and drops what can not be taken back any more. */
  #settle(): void {
    const { journal, engine } = this
    if (journal.stopped) return
    try {
      if (this.liveness.look()) journal.touched('incidental')
      this.#noteSure()
      // What it says counts no more.
      if (this.isEnded || this.#isGivenUp) return
      if (this.#hasSay) this.roster.review()
      if (this.#p.keys.canWrite && !this.localLog.isHeld && engine.answersSoon && !engine.defersUpkeep) this.#noteOriginals()
      const finalize = () => {
        // A device that comes back makes much final at once.
        if (this.#finalizeSome() && !this.#nextSlice.isSet) this.#nextSlice.soon(() => { if (this.#settling.isSet) this.#settle() })
      }
      if (this.#owesStatement(this.finality.to.statesSoon() ? STATE_SOON_MS : this.#p.stating?.afterMs ?? STATE_AFTER_MS)) journal.state(finalize)
      else finalize()
    } catch (e) {
      journal.stop(e as Error)
    }
  }

  get #hasSay(): boolean {
    return this.#p.keys.canWrite && this.engine.ownLog !== undefined && !this.localLog.isHeld && !this.#p.membership.isRemoved && !this.isEnded && !this.#isGivenUp
  }

  /** Writes an entry that states what this device has, if others have been waiting for that for `afterMs`. */
  acknowledge(afterMs = 0): void {
    if (this.#owesStatement(afterMs)) this.journal.state()
  }

  #owesStatement(afterMs: number): boolean {
    return this.#hasSay && this.engine.owesStatement(STATE_AFTER_ENTRIES.value, this.#p.timers.nowMs() - afterMs) && !this.finality.to.statesLater()
  }

  /** Makes changes final now, as far as the other devices allow. A store that only short commands open never gets to it otherwise. */
  async finalize(): Promise<void> {
    // Changes that keep arriving must not keep the caller waiting.
    const endMs = this.#p.timers.nowMs() + FINALIZE_MS
    try {
      await this.finality.to.catchUp()
      while (this.#settling.isSet && !this.journal.stopped && !this.isEnded && !this.#isGivenUp && this.#p.timers.nowMs() < endMs && this.#finalizeSome()) await turn()
    } catch (e) {
      this.journal.stop(e as Error)
    }
  }

  /** Call it before a merge or a snapshot, which would otherwise work off all entries that have just become final in one turn. */
  async finishSettling(): Promise<void> {
    while (this.engine.isSettling && this.#settling.isSet && !this.journal.stopped && this.#finalizeSome()) await nextTurn(this.#p.timers)
  }

  /** Returns whether any change has become final. */
  #finalizeSome(): boolean {
    if (!(this.engine.isSettling || this.finality.to.mayBeFinal()) || !this.#p.tasks.run('history', () => this.engine.settle(this.roster.awaited(), SETTLE_OPS.value))) return false
    for (const inc of this.log.heads().keys()) this.#dropFinalEntries(inc)
    this.journal.touched()
    return true
  }

  #dropFinalEntries(inc: number): void {
    this.log.truncate(inc, this.#p.keepLogBytes ?? KEEP_LOG_BYTES, this.engine.finalSeq(inc), (from, to) => {
      const own = [this.#p.device, ...this.#p.device.former ?? []]
      if (this.fencing.isEmpty || !own.some(({ publicKey }) => publicKey.equals(this.log.deviceOf(inc)))) return
      if (this.members.writers().some(({ device }) => this.roster.hasEnded(device))) this.#droppedAttributes.keep(inc, from, to)
    })
  }

  // --- devices that are away ------------------------------------------------

  /** Removes members from the drive. Their logs end with the entries that this device has. Throws as Membership.change. */
  remove(removed: Member[], options: Pick<Change, 'keep'> = {}): void {
    this.share()
    this.#p.membership.change({ ...options, removed, ends: this.engine.ownLog ? this.removedLogs.heads() : [] })
  }

  /** This incarnation was ended by others: what is written from here on is written anew after a snapshot. */
  get isEnded(): boolean { return this.roster.isEnded }

  /**
   * A device that may write holds more of our log than we do. If we have made nothing since others take part, they took part
   * before, in a time that this index does not know of: what is final to them began with another key.
   */
  lostTail(): void {
    if (this.#p.db.getMeta('shared_seq') !== this.log.head(this.journal.incarnation).seq) return
    this.#p.db.setMeta('predates_sharing', 1)
    this.#predatesSharing = true
    this.journal.touched('derived')
  }

  /** Another device holds a log of ours up to `seq`, with the same entries. */
  confirm(incarnation: Buffer, seq: number): void {
    const isSame = this.#sure?.incarnation.equals(incarnation) === true
    if (!isSame || seq > this.#sure!.seq) this.#sure = { incarnation, seq }
  }

  /** A removal of this device has to remove the devices that it is a copy of, because it has their keys. */
  #noteOriginals(): void {
    const { publicKey, former = [] } = this.#p.device
    const ids = former.filter((one) => this.members.get(one.publicKey)).slice(-MAX_ORIGINALS).map((one) => encodeZ32(one.publicKey)).join(' ')
    if (ids !== '' && !this.isAnother && ids !== this.settings.ofDevice(publicKey, 'copy-of')) this.settings.setOfDevice(publicKey, 'copy-of', ids)
  }

  /** Rescue goes by it where two histories can not be compared any more. */
  #noteSure(): void {
    if (!this.#sure) return
    const { incarnation, seq } = this.#sure
    if (seq <= this.forks.sharedUpTo(incarnation)) return
    this.forks.share(incarnation, seq)
    this.journal.touched('incidental')
  }

  /** The metadata of others is to take the place of this: it judges nobody any more. */
  giveUp(): void { this.#isGivenUp = true }

  get isGivenUp(): boolean { return this.#isGivenUp }

  /** Why this device has to take all metadata anew; undefined: it need not. */
  get mustBeginAnew(): string | undefined {
    if (this.#p.membership.isolation.isRejoining) return 'this store was restored from a backup, and is rejoining the other devices'
    if (this.isAnother) return 'this store was copied, and continues as a separate device'
    if (this.#predatesSharing) return 'this store was restored to a state from before other devices joined'
    if (this.fencing.isEmpty) return undefined
    if (this.isEnded) return "the other devices have continued without this device's changes, because it was offline for too long or joined while they were unreachable"
    return this.isPastEnd ? 'this device has changes from a device that the others set aside before receiving those changes' : undefined
  }

  /** Whether it has applied entries beyond the agreed end of a log. */
  get isPastEnd(): boolean { return [...this.fencing.ended()].some((inc) => this.engine.applied(inc) > (this.fencing.limit(inc) ?? Infinity)) }

  /** Whether it may take the metadata of a device with another history now: one that writes such histories all the time must not keep others busy. */
  get mayGiveWay(): boolean {
    const { db, clock } = this.#p
    const times = (db.getMeta('anew_times') as number | undefined) ?? 0
    return times < MAX_WAYS_GIVEN || Math.abs(clock.nowMs() - (db.getMeta('anew_at') as number)) >= GIVES_WAY_AGAIN_MS
  }

  /** A device was met, or an entry of it has come. */
  heard(device: Buffer): void {
    // A short session, such as one sync with a mailbox, ends before the next regular look.
    if (!this.liveness.hear(device) || this.journal.stopped) return
    try {
      if (this.liveness.look()) this.journal.touched('incidental')
    } catch (e) {
      this.journal.stop(e as Error)
    }
  }

  /** The number of a chunk that an op names: known, or added. */
  chunkNumber(ref: ChunkRef): number {
    const { chunks, store } = this.#p
    const local = ref as LocalChunk
    if (local.num > 0) return local.num
    // Equal content may have come in by another way meanwhile.
    const known = chunks.findByHash(ref.h)
    if (known === 0) {
      // Of another device's op: known by what it says, and to be fetched.
      local.seg ??= ELSEWHERE
      local.off ??= 0
      local.num = chunks.add(local)
    } else {
      local.num = known
      // The one we knew was lost or damaged: here are its bytes again, the same to the bit.
      if ((local.seg > 0 || local.data) && !chunks.isThere(known, store)) {
        if (local.data) chunks.moveInline(known, local.data)
        else {
          chunks.move(known, local.seg, local.off)
          chunks.stored.emit(known)
        }
        // Whoever applies the op again has not seen the damage.
        this.journal.touched()
      }
    }
    return local.num
  }

  /**
   * All metadata as it is now, in one consistent read, for a device that joins or (`withChunks`) keeps it; durable here
   * before it leaves. Close it. KEY_KIND on a device that may not write.
   */
  async snapshot(withChunks = false): Promise<FreshSnapshot> {
    const { keys, device, db, clock } = this.#p
    if (!keys.canWrite) throw fail('KEY_KIND', 'creating a snapshot requires the full key')
    this.share()
    if (this.engine.isSettling) this.engine.settle([])
    this.journal.commit()
    const source = new SnapshotSource(db.reader())
    try {
      const id = Buffer.alloc(SNAPSHOT_ID_BYTES)
      sodium.randombytes_buf(id)
      const clockMs = Math.floor(clock.nowMs())
      const logs = this.#snapshotLogs()
      await this.journal.settle()
      return new FreshSnapshot({
        id, source, sealer: new SnapshotSealer(keys), withChunks,
        sign: (made) => writeHead(keys.driveId, this.members.bytesOf(device.publicKey)!, { id, clockMs, ...made, logs }, device.secretKey),
      })
    } catch (e) {
      source.close()
      throw e
    }
  }

  /** The logs as they are now. */
  #snapshotLogs(): SnapshotLog[] {
    const { log, engine } = this
    return [...new Set([...log.heads().keys(), ...this.fencing.ended()])].flatMap((inc) => {
      const { seq, hash, first } = log.head(inc)
      if (seq === 0 && this.fencing.limit(inc) !== 0) return []
      // What is not here any more was.
      const final = Math.max(engine.finalSeq(inc), first - 1)
      const [next] = final < seq ? log.stored(inc, final + 1, 1) : []
      const header = next && headerIn(next.signed)
      return [{
        incarnation: log.incarnationId(inc), device: log.deviceOf(inc), seq, hash,
        final, finalHash: header?.previous ?? hash, nextOp: header?.firstOp ?? engine.nextOp(inc), isEnded: this.fencing.limit(inc) === seq,
      }]
    })
  }

  /** Ends what runs by itself. May be called twice. */
  stop(): void {
    this.#settling.cancel()
  }
}

/** A name for a copy of a device: of `desk` it is `desk-2`, then `desk-3`. */
function nextName(name: string, taken: string[]): string {
  const base = name.replace(/-\d{1,4}$/, '')
  for (let n = 2; ; n++) {
    const suffix = `-${n}`
    let at = Buffer.from(base).subarray(0, MAX_DEVICE_NAME_BYTES - suffix.length).toString().replace(/\ufffd+$/, '')
    at += suffix
    if (!taken.includes(at)) return at
  }
}
