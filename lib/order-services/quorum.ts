/**
 * Connects a drive with strong order to its quorum: sends local changes to the quorum, and applies its decisions to the
 * tree.
 *
 * A read-only device has no such connection. It gets the shared log from other devices.
 */
import { createHash } from 'node:crypto'
import type { Clock, Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import type { Membership } from '../membership/membership.js'
import { CallKeys, LACKS_SECRET } from '../order/quorum/call-keys.js'
import { isEtcdAddress, parseEtcdAddress } from '../order/quorum/address.js'
import { ERA_XATTR, eraIn, parseEra, type Era } from '../order/quorum/era.js'
import { EtcdSequencer, type EtcdParts } from '../order/quorum/etcd.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import { QuorumIdentity } from '../order/quorum/identity.js'
import { REFUSED_AFTER_MS, UNKNOWN_AFTER_MS } from '../order/quorum/proposer.js'
import type { QuorumState, Sequencer } from '../order/quorum/sequencer.js'
import type { Database } from '../store/index/database.js'
import { ROOT_INO } from '../tree/inode.js'
import type { Settings } from '../tree/settings.js'
import { Alarm } from '../util/alarm.js'
import { RESTORED_CHOICES } from '../membership/isolation.js'
import { DIVERGED, type Warnings } from '../util/warnings.js'
import type { Inbox } from '../replica/inbox.js'
import type { Replica } from '../replica/replica.js'
import { MAX_INT } from '../util/codec.js'
import { delay } from '../util/wait.js'
import { KeyChanges, type KeyChange } from './key-changes.js'
import { SharedLog } from './shared-log.js'
import { Signal } from '../util/signal.js'

/** How often this device reports its durable calls to the quorum, if it has advanced by at least HAVE_PLACES. */
const HAVE_MS = 60_000
const HAVE_PLACES = 100

/** The index key for the cluster's id. */
const CLUSTER = 'quorum_cluster'
/** The index key for an era that this device has begun. It applies until the tree records that era. */
const BEGUN = 'quorum_era'
const AGAIN_MS = 50
/** Delay before warning of an outage. A dead leader is replaced within this time. */
const TELL_AFTER_MS = 3000

/** Creates the sequencer. Tests supply their own. */
export type MakeSequencer = (parts: Omit<EtcdParts, 'address'>) => Sequencer

export interface QuorumHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: Pick<Device, 'publicKey'>
  readonly timers: Timers
  readonly clock: Pick<Clock, 'now' | 'nowMs'>
  readonly membership: Membership
  readonly settings: Pick<Settings, 'ofDevice'>
  readonly replica: Replica
  readonly inbox: Inbox
  readonly warnings: Warnings
}

/**
 * Claims the quorum for a new drive, and returns the argument for `Quorum.found`. Throws EEXIST or EIO like
 * EtcdSequencer.claim.
 */
export async function claimOrder(
  order: string,
  keys: DriveKeys,
  timers: Timers,
  make = etcdAt(order),
): Promise<{ place: number; cluster: string }> {
  let cluster = ''
  const sequencer = make({
    driveId: keys.driveId,
    timers,
    cluster: undefined,
    onCluster: (id) => {
      cluster = id
    },
  })
  try {
    return { place: await sequencer.claim(), cluster }
  } finally {
    await sequencer.close()
  }
}

export class Quorum {
  readonly #p: QuorumHost
  readonly #engine: QuorumEngine
  readonly #sequencer: Sequencer
  readonly #sharedLog: SharedLog
  readonly callKeys: CallKeys
  readonly #keyChanges: KeyChanges
  readonly #alarms: Alarm[]
  readonly #stopWatching: () => void
  /** The last place reported to the quorum by `tellHave`. */
  #had = 0
  #downSinceMs: number | undefined
  /** Undefined for the first era. */
  #era: Era | undefined
  /** Whether the op that records the era in the tree is in flight. */
  #isAnnouncing = false
  /** The last request of `caughtUp`, and the one that waits to be sent after it. */
  #reading: Promise<unknown> = Promise.resolve()
  #nextReading: Promise<void> | undefined
  /** Emitted when another device has begun an era. */
  readonly eraChanged = new Signal<[era: Era]>()

  constructor(host: QuorumHost, engine: QuorumEngine, make = etcdAt(engine.name)) {
    this.#p = host
    this.#engine = engine
    const {
      db,
      keys,
      timers,
      replica: { log, journal, members },
      inbox,
      membership,
    } = host
    const identity = new QuorumIdentity(keys)
    members.add(identity.certificate)
    const callKeys = (this.callKeys = new CallKeys(keys, () => engine.logEpoch))
    this.#sharedLog = new SharedLog(
      {
        driveId: keys.driveId,
        log,
        engine,
        timers,
        callKeys,
        apply: (entries) => inbox.made(entries),
        isStopped: () => journal.stopped !== null,
        changed: () => this.#look(),
        adopt: (change) => this.#adopt(change),
      },
      identity,
    )
    this.#era = this.#latestEra()
    this.#sequencer = make({
      driveId: keys.driveId,
      timers,
      era: () => this.#era,
      checkAllowed: () => {
        this.#checkMember()
        this.checkDecided()
      },
      cluster: db.getMeta(CLUSTER),
      onCluster: (id) => {
        db.setMeta(CLUSTER, id)
        journal.touched()
      },
    })
    engine.connect(this.#sequencer, callKeys, () => callKeys.isCurrent && !membership.isRemoved)
    this.#keyChanges = new KeyChanges(host, callKeys, this.#sequencer)
    this.#stopWatching = membership.changed.on(() => {
      // The links between the voters are closed, and a key change may be due.
      if (!membership.isRemoved) engine.proposer.expectPause()
      engine.proposer.changed(false)
      // The records may have come with a key change, which is applied next.
      queueMicrotask(() => this.#keyChanges.look())
    })
    this.#alarms = [
      new Alarm(timers).every(TELL_AFTER_MS / 3, () => this.#look()),
      new Alarm(timers).every(HAVE_MS, () => {
        if (engine.place >= this.#had + HAVE_PLACES)
          this.tellHave().catch(() => {
            /* retried at the next interval */
          })
      }),
    ]
  }

  get state(): QuorumState {
    return this.#sequencer.state
  }
  /** See SharedLog.isFlowing. */
  get isFlowing(): boolean {
    return this.#sharedLog.isFlowing
  }
  get sequencer(): Sequencer {
    return this.#sequencer
  }

  /**
   * Whether the drive was restored from a backup, and still has the address of its earlier devices. That cluster would
   * deliver everything since the backup, including the damage from which the user wants to recover.
   */
  get isRestored(): boolean {
    return isEtcdAddress(this.#engine.name) && !(this.#era?.id ?? '').startsWith(this.#eraMark)
  }

  /** Throws EBUSY while `isRestored`. */
  checkDecided(): void {
    if (this.isRestored) throw fail('EBUSY', `this drive was restored from a backup. ${RESTORED_CHOICES}`)
  }

  /** The ids of the eras that isolated devices begin start with their tag, so that all of those devices recognize them. */
  get #eraMark(): string {
    const { isolation } = this.#p.membership
    return isolation.isActive ? isolation.tag.toString('hex', 0, 4) : ''
  }

  /** Builds the drive's initial state. `make` changes the tree. */
  found({ place, cluster }: { place: number; cluster: string }, make: () => void): void {
    this.#p.db.setMeta(CLUSTER, cluster)
    this.#engine.found(place, make)
  }

  start(): void {
    this.#sequencer.follow(this.#sharedLog)
  }

  /** Reports which calls this device has stored durably, so that the quorum need not keep them. */
  async tellHave(): Promise<void> {
    const {
      replica: { journal, fencing },
      device,
      settings,
      membership,
    } = this.#p
    const isRetired = (key: Buffer) =>
      !membership.standing.includes(key) || settings.ofDevice(key, 'drained') !== undefined || fencing.isGone(key)
    if (journal.stopped || !this.#sequencer.state.isUp || !this.#sharedLog.isConfirmed || isRetired(device.publicKey))
      return
    const { place } = this.#engine
    await journal.settle()
    await this.#sequencer.have(device.publicKey.toString('hex'), place, (other) => isRetired(Buffer.from(other, 'hex')))
    this.#had = place
  }

  /** Resolves when everything decided so far is applied here. Throws EIO if the quorum does not answer. */
  caughtUp(): Promise<void> {
    // A request that is under way may have been answered before the change that this caller must see.
    return (this.#nextReading ??= this.#reading.then(() => {
      const reading = this.#read()
      this.#reading = reading.catch(() => {})
      this.#nextReading = undefined
      return reading
    }))
  }

  async #read(): Promise<void> {
    const { proposer } = this.#engine
    const untilMs = this.#p.timers.nowMs() + REFUSED_AFTER_MS
    while (!proposer.isRefusing) {
      if (
        proposer.isUp &&
        (await this.#sequencer.caughtUp().then(
          () => true,
          () => false,
        ))
      )
        return
      if (this.#p.timers.nowMs() > untilMs) break
      await delay(this.#p.timers, AGAIN_MS)
    }
    throw fail('EIO', "the drive's quorum is not responding")
  }

  /** Resolves when the log is sealed in the epoch that the membership records have begun. Returns false after a timeout. */
  async keysChanged(): Promise<boolean> {
    const { timers } = this.#p
    for (const untilMs = timers.nowMs() + UNKNOWN_AFTER_MS; !this.#keyChanges.isDone; await delay(timers, AGAIN_MS))
      if (timers.nowMs() > untilMs) return false
    return true
  }

  /** See DriveApi.moveOrder. */
  async move(address: string | undefined, isForced: boolean): Promise<boolean> {
    const {
      db,
      replica: { journal, tree },
      timers,
    } = this.#p
    this.#checkMember()
    const present = this.#era?.order ?? this.#engine.name
    if (address !== undefined && !isEtcdAddress(present))
      throw fail('USAGE', `this drive uses the ${present} ordering mode, so it has no cluster address`)
    if (address !== undefined) parseEtcdAddress(address)
    const order = address ?? present
    const isMoved = await this.#sequencer.move({
      order,
      isForced,
      isRestored: this.isRestored,
      seal: () => this.callKeys.eraSeal(),
      next: () => {
        const number = (this.#era?.number ?? 0) + 1
        const hash = createHash('sha256').update(`dfs era ${number}\0`).update(this.#sharedLog.head.hash).digest('hex')
        const id = `${this.#eraMark}${hash}`.slice(0, 16)
        return { number, id, base: this.#engine.place, order }
      },
      begin: async (era) => {
        db.setMeta(BEGUN, JSON.stringify(era))
        journal.touched()
        await journal.settle()
        this.#enter(era)
      },
    })
    for (
      const untilMs = timers.nowMs() + UNKNOWN_AFTER_MS;
      eraIn(tree)?.id !== this.#era?.id;
      await delay(timers, AGAIN_MS)
    ) {
      if (timers.nowMs() > untilMs)
        throw fail('EIO', 'the drive was moved, but the cluster is not accepting changes yet; see `dfs status`')
    }
    return isMoved
  }

  /**
   * Returns a function that throws if an index lacks calls that this device has now, since they could not be reapplied.
   */
  historyCheck(): (taken: Database) => void {
    this.#p.replica.tree.rows.flush()
    const own = callCounts(this.#p.db)
    return (taken) => {
      const theirs = callCounts(taken)
      if ([...own].every(([session, count]) => (theirs.get(session) ?? 0) >= count)) return
      this.parted('another device')
      throw fail('EIO', 'it is missing changes that this device has')
    }
  }

  /** Warns that another device has a different history of the shared log. */
  parted(name: string): void {
    this.#p.warnings.set(
      DIVERGED,
      `${name} and this device have diverged because the quorum was rebuilt or restored from a backup, or a removed device has interfered. ` +
        'Both keep their data. Choose one device, and run `dfs quorum move --force` on it if it is read-only. Copy the files that you need from the other device, then join that device to the drive again with a new store',
    )
  }

  /** Stops sending changes to the quorum, and refuses those that are waiting. */
  giveUp(): void {
    this.#engine.proposer.close()
  }

  /** May be called twice. */
  async close(): Promise<void> {
    for (const alarm of this.#alarms) alarm.close()
    this.#stopWatching()
    this.#keyChanges.close()
    this.giveUp()
    await this.#sequencer.close()
  }

  #adopt({ records, epoch }: KeyChange): void {
    const { membership, keys } = this.#p
    membership.merge(records)
    if (keys.epochs.find(epoch, 0)) return
    this.#checkMember()
    throw fail('EIO', LACKS_SECRET)
  }

  #checkMember(): void {
    if (this.#p.membership.isRemoved) throw fail('KEY_KIND', 'this device has been removed from the drive')
  }

  #latestEra(): Era | undefined {
    const [known, begun] = [eraIn(this.#p.replica.tree), parseEra(this.#p.db.getMeta(BEGUN))]
    return begun && begun.number > (known?.number ?? 0) ? begun : known
  }

  #enter(era: Era): void {
    if (era.id === this.#era?.id) return
    this.#era = era
    this.#had = 0
    this.#engine.eraBegan()
  }

  /** Follows an era that another device has begun, or announces one that this device has begun. */
  #lookAtEra(): void {
    const {
      replica: { tree, journal },
      clock,
    } = this.#p
    const known = journal.stopped ? this.#era : eraIn(tree)
    const era = this.#era
    if (known && known.number > (era?.number ?? 0)) {
      this.#enter(known)
      this.eraChanged.emit(known)
    } else if (era && era.number > (known?.number ?? 0) && this.#engine.proposer.isUp && !this.#isAnnouncing) {
      this.#isAnnouncing = true
      const op = {
        type: 'xattr',
        ino: ROOT_INO,
        name: ERA_XATTR,
        value: Buffer.from(JSON.stringify(era)),
        ctime: clock.now(),
      } as const
      void Promise.allSettled([this.#engine.submit(op)]).then(() => {
        this.#isAnnouncing = false
      })
    }
  }

  #look(): void {
    this.#lookAtEra()
    this.#keyChanges.look()
    const { state } = this.#sequencer
    if (state.isUp) {
      this.#downSinceMs = undefined
      return this.#p.warnings.clear('quorum')
    }
    const nowMs = this.#p.timers.nowMs()
    this.#downSinceMs ??= nowMs
    if (nowMs - this.#downSinceMs >= TELL_AFTER_MS)
      this.#p.warnings.set('quorum', `the drive is read-only on this device for now: ${state.why}`)
  }
}

/** The number of the last call of each session, as a snapshot would have it. */
function callCounts(db: Database): Map<string, number> {
  const rows = db.sql
    .prepare('SELECT hex(i.id), min(s.final_op, ?) FROM seen s JOIN incarnation i ON i.idx = s.inc')
    .raw(true)
    .all(MAX_INT)
  return new Map(rows as [string, number][])
}

function etcdAt(order: string): MakeSequencer {
  return (parts) => new EtcdSequencer({ ...parts, address: parseEtcdAddress(order) })
}
