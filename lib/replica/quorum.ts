/**
 * A drive with strong order, and the quorum that decides it: brings what is wanted here to it, and what it has decided
 * into the tree.
 *
 * A device that may only read has none: it follows the shared log, as others give it.
 */
import type { Timers } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import { parseEtcdAddress } from '../order/quorum/address.js'
import { EtcdSequencer, type EtcdParts } from '../order/quorum/etcd.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import { QuorumIdentity } from '../order/quorum/identity.js'
import type { QuorumState, Sequencer } from '../order/quorum/sequencer.js'
import { EntrySealer } from '../seal/entry.js'
import type { Database } from '../store/index/database.js'
import type { Warnings } from '../util/warnings.js'
import type { Inbox } from './inbox.js'
import type { Replica } from './replica.js'
import { SharedLog } from './shared-log.js'

/** The quorum hears so often what this device has for good, if that is more by so many places. */
const HAVE_MS = 60_000
const HAVE_PLACES = 100

/** In the index: which cluster it is. */
const CLUSTER = 'quorum_cluster'
/** A leader that died is followed by the next within this: no reason to say anything. */
const TELL_AFTER_MS = 3000

/** Makes what reaches the quorum; tests have their own. */
export type MakeSequencer = (parts: Omit<EtcdParts, 'address'>) => Sequencer

export interface QuorumHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: Pick<Device, 'publicKey'>
  readonly timers: Timers
  readonly replica: Replica
  readonly inbox: Inbox
  readonly warnings: Warnings
}

/** A new drive gets its place in the order. Gives what `Quorum.found` takes. EEXIST, EIO as EtcdSequencer.claim. */
export async function claimOrder(
  order: string, keys: DriveKeys, timers: Timers, make = etcdAt(order)
): Promise<{ place: number; cluster: string }> {
  let cluster = ''
  const sequencer = make({ driveId: keys.driveId, timers, cluster: undefined, onCluster: (id) => { cluster = id } })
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
  readonly #stops: (() => void)[]
  /** As the quorum was told. */
  #had = 0
  #downSinceMs: number | undefined

  constructor(host: QuorumHost, engine: QuorumEngine, make = etcdAt(engine.name)) {
    this.#p = host
    this.#engine = engine
    const { db, keys, timers, replica: { log, journal, members }, inbox, warnings } = host
    const identity = new QuorumIdentity(keys)
    members.add(identity.certificate)
    this.#sharedLog = new SharedLog({
      driveId: keys.driveId, log, engine, timers, sealer: new EntrySealer(keys),
      apply: (entries) => inbox.made(entries), isStopped: () => journal.stopped !== null,
      changed: () => this.#look(),
      stuck: (why) => warnings.set('order', why),
    }, identity)
    this.#sequencer = make({
      driveId: keys.driveId, timers, cluster: db.getMeta(CLUSTER) as string | undefined,
      onCluster: (id) => {
        db.setMeta(CLUSTER, id)
        journal.touched()
      },
    })
    engine.connect(this.#sequencer)
    this.#stops = [
      timers.every(TELL_AFTER_MS / 3, () => this.#look()),
      timers.every(HAVE_MS, () => {
        if (engine.place >= this.#had + HAVE_PLACES) this.tellHave().catch(() => { /* next time */ })
      }),
    ]
  }

  get state(): QuorumState { return this.#sequencer.state }
  /** As SharedLog.isFlowing. */
  get isFlowing(): boolean { return this.#sharedLog.isFlowing }
  get sequencer(): Sequencer { return this.#sequencer }

  /** What the drive begins with. `make` changes the tree. */
  found({ place, cluster }: { place: number; cluster: string }, make: () => void): void {
    this.#p.db.setMeta(CLUSTER, cluster)
    this.#engine.found(place, make)
  }

  start(): void { this.#sequencer.follow(this.#sharedLog) }

  /** Says what this device has for good, so that the quorum need not keep it. */
  async tellHave(): Promise<void> {
    const { replica: { journal }, device } = this.#p
    if (journal.stopped || !this.#sequencer.state.isUp) return
    const { place } = this.#engine
    await journal.settle()
    await this.#sequencer.have(device.publicKey.toString('hex'), place)
    this.#had = place
  }

  /** Nothing that waits is brought there any more. */
  giveUp(): void { this.#engine.proposer.close() }

  /** May be called twice. */
  async close(): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop()
    this.giveUp()
    await this.#sequencer.close()
  }

  #look(): void {
    const { state } = this.#sequencer
    if (state.isUp) {
      this.#downSinceMs = undefined
      return this.#p.warnings.clear('quorum')
    }
    const nowMs = this.#p.timers.nowMs()
    this.#downSinceMs ??= nowMs
    if (nowMs - this.#downSinceMs >= TELL_AFTER_MS) this.#p.warnings.set(
      'quorum', `the drive can be read here, and not changed: ${state.why}`
    )
  }
}

function etcdAt(order: string): MakeSequencer {
  return (parts) => new EtcdSequencer({ ...parts, address: parseEtcdAddress(order) })
}
