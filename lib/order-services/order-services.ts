/**
 * The services that an order offers besides ordering changes. Each engine has a subclass that overrides what it
 * supports, so the rest of dfs never asks which engine a drive has.
 */
import type {
  ChainStatus,
  MoveOrderOptions,
  OnProgress,
  RecordAnswer,
  RecordRequest,
  RemoveOptions,
  SettingStatus,
} from '../api.js'
import type { NotaryHost } from '../chain/notary.js'
import { fail } from '../errors.js'
import type { Retention } from '../history/retention.js'
import type { Database } from '../store/index/database.js'
import type { Inode } from '../tree/inode.js'
import type { Lifetime } from '../util/lifetime.js'
import type { Interim, InterimHost } from '../vfs/interim.js'
import type { DeviceLocks, DeviceLocksHost } from '../vfs/locks/device-locks.js'
import type { Delegations } from '../vfs/locks/delegations.js'
import type { HeldNames } from '../vfs/locks/held-names.js'
import type { MountLocks } from '../vfs/locks/mount-locks.js'
import type { Posix } from '../vfs/posix.js'
import type { ReplicatedSync } from '../vfs/replicated-sync.js'
import type { Unfinished } from '../vfs/temporary-names.js'
import type { FileViews, FileViewsHost } from '../vfs/views/file-views.js'
import type { RaftHost, RaftQuorum } from '../order/quorum/member/raft.js'
import type { FileLocks } from './file-locks.js'
import type { MakeSequencer, Quorum, QuorumHost } from './quorum.js'

/** The disk, metadata and content layers. */
export type OrderHost = FileViewsHost &
  DeviceLocksHost &
  InterimHost &
  NotaryHost &
  QuorumHost &
  RaftHost & {
    readonly life: Lifetime
    readonly posix: Posix
    readonly unfinished: Unfinished
    readonly replicatedSync: ReplicatedSync
    /** Set if the index is a copy or a restored backup. */
    readonly replaced: unknown
  }

/** A device's part in a quorum that consists of the drive's own devices. */
export type Voter = RaftQuorum

/** What a new drive has set up with its quorum before the store exists. */
export interface Founding {
  voter: Voter | undefined
  claim: { place: number; cluster: string }
}

export interface OrderOptions {
  /** Connects to the quorum of a drive with strong order. By default the order says where that is. */
  sequencer?: MakeSequencer
  founding?: Founding | undefined
}

export const NO_LOCKS_SETTING =
  'the locks setting applies only to causal and chain drives; with strong order, locks always apply to all devices'

export class OrderServices {
  /** Keeps the content of open files stable, on drives whose changes are merged. */
  readonly views: FileViews | undefined
  /** Passes locks from device to device, on drives where each device grants its own. */
  readonly delegations: Delegations | undefined
  /** Grants the locks on those drives. */
  readonly deviceLocks: DeviceLocks | undefined
  /** Lets mounts outlive the process. Absent with strong order. */
  readonly interim: Interim | undefined
  /** Locks that hold on all devices, whichever of them are connected. */
  readonly strictLocks: FileLocks | undefined
  /** Receives the decisions of a quorum. */
  readonly follower: Quorum | undefined
  readonly voter: Voter | undefined
  /** Whether changes are confirmed by blocks. */
  readonly hasBlocks: boolean = false
  protected readonly host: OrderHost

  constructor(host: OrderHost) {
    this.host = host
  }

  /** As `dfs status` shows it. */
  get name(): string {
    return this.host.replica.engine.name
  }

  /** Called after crash recovery. */
  start(): void {}

  /** Called once for a new drive. `setUp` makes its first settings. */
  found(setUp: () => void): void {
    setUp()
  }

  /** Called when the store is ready for changes that others decide. */
  connect(): void {}

  /** The locks of one mount. Undefined if the kernel keeps them. */
  locksForMount(): MountLocks | undefined {
    return this.strictLocks
  }

  /** See DeviceLocks.names. */
  get heldNames(): HeldNames | undefined {
    return undefined
  }

  /** See DeviceLocks.exclusively. A quorum orders all changes anyway. */
  exclusively<T>(_folder: Inode, change: () => T): T | Promise<Awaited<T>> {
    return change()
  }

  /** Returns a check that throws if an index from another device must not replace this one. */
  historyCheck(): ((taken: Database) => void) | undefined {
    return undefined
  }

  /** Adapts the settings of the drive, or of a folder, to this order. */
  settings(common: SettingStatus[], _isOfFolder: boolean): SettingStatus[] {
    return common
  }

  /**
   * Sets a setting that belongs to the order, and returns whether `name` is such a setting. Throws USAGE if the order
   * does not allow it.
   */
  set(_name: string, _value: string | null): boolean {
    return false
  }

  /** The position of each op in a chain. */
  get placeOf(): Parameters<Retention['versions']>[2] {
    return undefined
  }

  /** Throws if the order cannot do without these devices. Returns what the user should know, as sentences. */
  checkRemoval(_devices: readonly Buffer[], _options: RemoveOptions): Promise<string[]> | string[] {
    return []
  }

  /** Removes devices from the drive. `sign` writes the membership record. */
  remove(_devices: readonly Buffer[], sign: () => void, _options?: RemoveOptions): Promise<void> | void {
    sign()
  }

  checkConfirms(): void {
    throw this.#noChain()
  }
  chain(_blocks: number | undefined): Promise<ChainStatus> | ChainStatus {
    throw this.#noChain()
  }
  prove(_file: () => Inode, _path: string, _signal?: AbortSignal): Promise<string> {
    throw this.#noChain()
  }
  record(_request: RecordRequest, _signal?: AbortSignal): Promise<RecordAnswer> {
    throw this.#noChain()
  }
  setVoters(_devices: string[], _onProgress?: OnProgress): Promise<void> {
    throw this.#lacks('it has no voting devices')
  }
  rebuildQuorum(): Promise<void> {
    throw this.#lacks('it has no voting devices')
  }
  move(_options: MoveOrderOptions): Promise<boolean> {
    throw this.#lacks('it does not use an etcd cluster')
  }

  #noChain(): Error {
    return this.#lacks('it has no chain; to create a drive with one, run dfs create --order chain')
  }
  #lacks(what: string): Error {
    return fail('USAGE', `this drive uses the ${this.host.replica.engine.name} ordering mode, so ${what}`)
  }
}
