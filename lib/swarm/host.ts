/** What the swarm needs of the device that it connects: a Drive, or what a simulator has in its place. */
import type { Cache } from '../cache/cache.js'
import type { PendingRepacks } from '../maintenance/repack/pending-repacks.js'
import type { Repair } from '../maintenance/repair.js'
import type { Clock, Timers } from '../clock.js'
import type { ChunkSource } from '../file/fetch.js'
import type { Inbox } from '../replica/inbox.js'
import type { Linked } from './snapshots/download.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { Members } from '../replica/members/members.js'
import type { Replica } from '../replica/replica.js'
import type { Fleet } from '../placement/fleet.js'
import type { StreamHost } from '../order/quorum/member/link.js'
import type { Pins } from '../cache/pins.js'
import type { OwnShare } from '../placement/own-share.js'
import type { Reports } from '../placement/reports.js'
import type { FreedCursor, FreedPage } from '../maintenance/freed-chunks.js'
import type { DeadChunks } from '../maintenance/unreferenced-chunks.js'
import type { KeyKind } from '../keys/capability.js'
import type { DeviceVersions } from '../replica/members/device-versions.js'
import type { SnapshotGift } from '../replica/snapshot/snapshot.js'
import type { Room } from '../store/room.js'
import type { SmallSlice } from './chunks/small-files.js'
import type { Arrivals } from './chunks/received-chunks.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { FactorTable } from '../placement/factor-table.js'
import type { Delegations } from '../vfs/locks/delegations.js'
import type { LateSource } from './log-sync/late-changes.js'
import type { Receipts } from './receipts.js'
import type { KeptSide } from './snapshots/kept-side.js'
import type { SnapshotHolder } from './snapshots/keeper.js'
import type { NetworkStatus, OnProgress, PeerStatus, TreeComparison } from '../api.js'
import type { TreeChecks } from '../maintenance/comparison/tree-checks.js'
import type { Arrived } from '../order/engine.js'
import type { Link, MeetingPlace } from './net/link.js'
import type { Signal } from '../util/signal.js'
import type { Membership } from '../membership/membership.js'
import type { Settings } from '../tree/settings.js'
import type { MeshShape } from './mesh/topology.js'
import type { ChunkTrafficHost } from './chunks/chunk-traffic.js'
import type { Tasks } from '../faults/tasks.js'

/** What a daemon gives a drive to reach others by (service/network.ts). */
export interface DriveNetwork {
  peers(): PeerStatus[]
  /** The ids of the devices that are present only through others. `isDialable`: a link can be made when one is needed. */
  indirect(): { device: string; isDialable: boolean }[]
  /** Links all of those devices, and keeps the links for a while. */
  linkAll(): void
  status(): Promise<NetworkStatus | undefined>
  /** As AnewWatch.state. */
  readonly resync?: 'receiving' | 'waiting' | undefined
  /** The changes of removed devices that storage devices have. */
  readonly late?: LateSource | undefined
  /** `repair` is 'refused' if the user has asked for it, but this device's own tree is damaged. */
  compareTrees?(repair: boolean | 'refused', onProgress?: OnProgress): Promise<TreeComparison[]>
  /** Tried from now on, until it is closed. */
  dial(addresses: readonly string[]): void
  /** A device was enrolled here: kept, and told to everybody. */
  announce(certificate: Buffer): void
  /** As Net.hostMeeting. */
  hostMeeting(place: MeetingPlace, onLink: (link: Link) => void): Promise<{ close(): Promise<void> }>
  close(): Promise<void>
}

/** A device has the members of its role, and none of the other role's. */
export type SwarmHost = ReaderHost | StorageHost

export interface ReaderHost extends CommonHost, ReaderParts, Absent<StorageParts>, Partial<Upkeep & ReaderUpkeep> {
  readonly role: 'reader'
  readonly inbox: CommonHost['inbox'] & Pick<Inbox, ReaderInbox>
  readonly replica: Pick<Replica, CommonReplica | ReaderReplica>
}

export interface StorageHost extends CommonHost, StorageParts, Upkeep, Absent<ReaderParts & ReaderUpkeep> {
  readonly role: 'storage'
  readonly inbox: CommonHost['inbox'] & Absent<Pick<Inbox, ReaderInbox>>
  readonly replica: Pick<Replica, CommonReplica> & Absent<Pick<Replica, ReaderReplica>>
}

type Absent<Parts> = { readonly [Name in keyof Parts]?: undefined }

type ReaderInbox = 'abandon' | 'wantedBytes'
type CommonReplica = 'forks' | 'removedLogs'
type ReaderReplica = 'localLog' | 'admission' | 'lostTail' | 'giveUp' | 'roster' | 'heard' | 'fencing' | 'mustBeginAnew' | 'isPastEnd' | 'mayGiveWay' | 'isAnother' | 'clock' | 'confirm'

interface CommonHost extends ChunkTrafficHost {
  readonly tasks: Tasks
  readonly keys: DriveKeys
  readonly device: Pick<Device, 'publicKey' | 'secretKey'>
  readonly deviceName: string
  readonly timers: Timers
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Log
  readonly journal: Journal
  readonly members: Members
  readonly membership: Membership
  readonly deviceVersions: DeviceVersions
  /** `chunksNamed`: chunks became known that entries name which cannot be read here. */
  readonly inbox: Pick<Inbox, 'deliver' | 'kick'> & { readonly applied: { on(listener: (arrived?: Arrived[]) => void): () => void }; readonly chunksNamed?: Signal<[device: Buffer, ids: Buffer[]]> }
  readonly chunks: ChunkTable
  readonly arrivals: Pick<Arrivals, 'keep' | 'kept'>
  /** Where sealed chunks lie: lib/store/segments/segments.ts. */
  readonly store: {
    pathOf(segment: number): string
    isHere(segment: number): boolean
    readonly elsewhere?: { isShared(segment: number): boolean } | null
    read(segment: number, offset: number, length: number): Promise<Buffer>
    holds(segment: number, offset: number, length: number): boolean
    usage(): Map<number, number>
  }
  readonly source: { provider: ChunkSource | null }
  readonly files: { readonly dirtyBytes: number; isLive: boolean }
  readonly space: { freeBytes(dirtyBytes: number): number }
  readonly room: Pick<Room, 'isHeld' | 'changed'>
  /** Absent on a device that cannot read the tree. */
  smallSlice?(afterIno: number): SmallSlice
  /** Of a device that may take part in a quorum that devices of the drive make up. */
  readonly voter?: StreamHost
  /** Others take part from now on. */
  share(): void
  /** For a device that joins, or (`withChunks`) for one that keeps it for others. KEY_KIND, ENOENT: there is none. */
  snapshot(withChunks: boolean): Promise<SnapshotGift>

  // The simulator replaces these.
  /** Absent: MESH_SHAPE. */
  readonly meshShape?: MeshShape
  /** A proof of having a chunk counts so long: less than what waits for that (lib/limits.ts). Absent: FRESH_MS of confirm-copies.ts. */
  readonly freshMs?: number
  /** Chance, where it need not be secret; absent: Math.random. */
  readonly random?: () => number
}

interface ReaderParts {
  readonly settings: Pick<Settings, 'get' | 'ofDevice' | 'pauseAllowanceBytes'>
  /** A device has connected, and says that it holds this kind of key. */
  noteKeyKind(device: Buffer, kind: KeyKind): void
  /** Whether a file that has a name has this chunk. */
  isInFile(num: number): Promise<boolean>
  isInGitDirectory(ino: number): boolean
  /** This device must take all metadata anew, from one of `links`. Once in a session, which ends with it. */
  beginResync(links: Linked, onNotice: (text: string) => void): void
  /** It did not so lately, on the word of others. */
  readonly mayBeginResync: boolean
  /** Its store goes on as another device, with a key of its own: the session ends with it. */
  becomeAnother(why: string): void
  /** Absent in the simulator, which has no threads. */
  readonly treeChecks?: TreeChecks
  /** Of a device whose programs lock files that others merge. */
  readonly delegations?: Delegations
  /** Of a device that follows a quorum. `isFlowing`: new entries of the shared log come from there. */
  readonly follower?: { readonly isFlowing: boolean; parted(name: string): void }
}

interface StorageParts {
  /** Keeps snapshots without reading them. */
  readonly kept: SnapshotHolder & {
    readonly side: KeptSide
    readonly shortened: Signal<[incs: number[]]>
    /** Drops a log from `seq` on, because others have another history. */
    giveWay(name: { incarnation: Buffer }, seq: number): void
  }
  /** Whether it holds, or means to hold, every chunk of the drive. */
  readonly keepsEverything: boolean
  /** A device that may write has said what the plan is; empty: there is none. */
  takePlan(plan: Buffer): void
  /** Asks the readers which chunks nobody needs. */
  readonly garbageCollector: {
    ask: ((ids: Buffer[], withoutHistory: boolean) => Promise<DeadChunks | undefined>) | null
    askFreed: (() => Promise<FreedHints>) | null
    /** Somebody counts on this chunk. */
    counted(num: number): void
    /** As lib/storage-peer/history-keepers.ts. */
    readonly keepers: { seen(device: string): void; answered(device: string, cutMs: number | undefined): void; mayAnswer(device: string): boolean }
  }
}

/** The chunks that full devices have freed since the last confirmed hints. */
export interface FreedHints {
  /** Undefined if some may be missing, so that all chunks have to be asked about. */
  ids: Buffer[] | undefined
  /** Call it when the chunks have been asked about. */
  confirm(): void
}

/** Every real device has these. A simulated reader without the upper layers has no plan, and keeps everything. */
interface Upkeep {
  readonly cache: Pick<Cache, 'keepsEverything' | 'isFull' | 'holders'> & { readonly pins?: Pick<Pins, 'missing' | 'changed' | 'hasChunk' | 'peerUp'> }
  /** What this device is to hold by the plan, and what is known of the others. */
  readonly ownShare: OwnShare
  readonly reports: Reports
  /** What directories want of chunks, for the plan. */
  readonly factors: FactorTable
  /** Who waits for chunks to be mended. */
  readonly repair: { readonly repairProgress: Pick<Repair['repairProgress'], 'chunkFetcher'> }
  readonly pendingRepacks?: Pick<PendingRepacks, 'isBuilding' | 'gaveUp'>
}

/** Every real reader has these. */
interface ReaderUpkeep {
  /** Whom to tell of a device that has not what it says. */
  readonly fleet: Pick<Fleet, 'doubt'>
  /** For programs that wait until other devices have their data. */
  readonly receipts: Receipts
  /** Which of these chunks nobody needs; undefined: it cannot say. */
  deadChunks(ids: Buffer[], withoutHistory?: boolean): DeadChunks | undefined
  /** As FreedChunks.after. */
  freedChunks(cursor: FreedCursor, limit: number): FreedPage
}
