/** The connection to the quorum, its locks and its voters, for a drive with strong order (docs/reference/order.md). */
import type { MoveOrderOptions, OnProgress, RemoveOptions, SettingStatus } from '../api.js'
import { fail } from '../errors.js'
import { deviceKey } from '../placement/drive-placement.js'
import type { Database } from '../store/index/database.js'
import { Alarm } from '../util/alarm.js'
import type { QuorumEngine, UpkeepPolicy } from '../order/quorum/engine.js'
import { eraIn } from '../order/quorum/era.js'
import { RAFT, RaftQuorum } from '../order/quorum/member/raft.js'
import type { StagingNames } from '../order/quorum/staged-links.js'
import { FileLocks } from './file-locks.js'
import {
  NO_LOCKS_SETTING,
  OrderServices,
  type Founding,
  type OrderHost,
  type OrderOptions,
  type Voter,
} from './order-services.js'
import { QuorumRemoval } from './quorum-removal.js'
import { Quorum } from './quorum.js'
import { UnsentWrites } from './unsent-writes.js'

/** How long closing waits for a quorum that does not answer. */
const MAX_ASKED_MS = 10_000

/** For a device that may only read. It gets the shared log from other devices. */
export class QuorumReaderServices extends OrderServices {
  override get name(): string {
    return eraIn(this.host.replica.tree)?.order ?? super.name
  }

  override settings(common: SettingStatus[]): SettingStatus[] {
    return common.filter(({ name }) => name !== 'locks')
  }

  override set(name: string): boolean {
    if (name === 'locks') throw fail('USAGE', NO_LOCKS_SETTING)
    return false
  }
}

export class QuorumServices extends QuorumReaderServices {
  override readonly voter: Voter | undefined
  override readonly follower: Quorum
  override readonly strictLocks: FileLocks
  readonly #founding: Founding | undefined
  readonly #removal: QuorumRemoval
  readonly #unsent: UnsentWrites

  constructor(host: OrderHost, engine: QuorumEngine, { sequencer, founding }: OrderOptions) {
    super(host)
    const { life, timers } = host
    this.#founding = founding
    const voter = (this.voter =
      founding?.voter ?? (engine.name === RAFT && !sequencer ? new RaftQuorum(host) : undefined))
    if (voter) engine.upkeep.bind(upkeepPolicy(host, engine, life.own('order', voter)))
    host.replicatedSync.quorum.bind({ hasOneVoter: () => voter?.view.ids.length === 1 })
    const quorum = (this.follower = life.own('order', new Quorum(host, engine, sequencer ?? voter?.sequencer)))
    const giveUp = life.own('order', new Alarm(timers))
    this.strictLocks = life.own('order', new FileLocks(host, engine, quorum))
    this.#removal = life.own('order', new QuorumRemoval(host, this))
    this.#unsent = new UnsentWrites(host, engine)
    engine.stagedLinks.names.bind(stagingNames(host))
    engine.fileReplaced.on((ino) => stopWriters(host, ino))
    quorum.eraChanged.on(({ cluster }) => void voter?.leaveUnless(cluster))
    life.closing.on(() => giveUp.after(engine.answersSoon ? MAX_ASKED_MS : 0, () => quorum.giveUp()))
  }

  override start(): void {
    if (this.host.replaced) this.voter?.forget()
  }

  override found(setUp: () => void): void {
    this.follower.found(this.#founding!.claim, setUp)
  }

  override connect(): void {
    // The voter of a new drive is running already.
    if (!this.#founding) this.voter?.start()
    this.follower.start()
    this.#unsent.start()
  }

  override historyCheck(): (taken: Database) => void {
    return this.follower.historyCheck()
  }

  override checkRemoval(devices: readonly Buffer[], options: RemoveOptions): Promise<string[]> {
    return this.#removal.check(devices, options)
  }

  override async remove(devices: readonly Buffer[], sign: () => void, options: RemoveOptions = {}): Promise<void> {
    // Removing the earlier devices ends the isolation.
    this.follower.checkDecided()
    return this.#removal.remove(devices, sign, options)
  }

  override async setVoters(devices: string[], onProgress?: OnProgress): Promise<void> {
    if (!this.voter) return super.setVoters(devices)
    const { device, replica } = this.host
    const nameOf = (id: string): string =>
      deviceKey(id).equals(device.publicKey) ? replica.deviceName : (replica.members.get(deviceKey(id))?.name ?? id)
    await this.voter.change(devices, nameOf, (phase, done) => onProgress?.({ phase, done, total: 0, unit: 'devices' }))
  }

  override async rebuildQuorum(): Promise<void> {
    if (!this.voter) return super.rebuildQuorum()
    await this.voter.rebuild()
    // The new cluster may lack calls that this device has applied.
    await this.follower.move(undefined, true)
  }

  override move({ address, force = false }: MoveOrderOptions): Promise<boolean> {
    return this.follower.move(address, force)
  }
}

function stagingNames({ unfinished, posix: { watchers } }: OrderHost): StagingNames {
  return {
    begin: (parent) => unfinished.begin(parent),
    ended: (parent, name) => {
      unfinished.ended(name)
      watchers.tell(null, (w) => w.entryChanged(parent, name, 0))
      watchers.tell(null, (w) => w.inodeChanged(parent, -1, 0))
    },
  }
}

/** The device that replaced the file could not see its writers here, whose data would reach no file of the drive. */
function stopWriters({ files }: OrderHost, ino: number): void {
  const file = files.find(ino)
  if (file && file.writers > 0) files.fence(ino)
}

/**
 * After a rebuild, a former voter can sync only if it has no change that the other devices lack. So a device makes no
 * changes by itself while it is closing, or while it may have been replaced. Once a user has made a change in that
 * state, waiting gains nothing.
 */
function upkeepPolicy({ life, replica, device }: OrderHost, engine: QuorumEngine, voter: Voter): UpkeepPolicy {
  let witnessedCalls = engine.answered
  voter.witnesses.lost.on(() => (witnessedCalls = engine.answered))
  const couldOthersRebuild = (): boolean =>
    replica.members.all().some((member) => member.role === 'full' && !member.device.equals(device.publicKey))
  return {
    isDeferred: () =>
      life.isClosing || (voter.mayBeReplaced && engine.answered === witnessedCalls && couldOthersRebuild()),
  }
}
