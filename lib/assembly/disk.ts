/** The disk layer: the index, the segments, the table of chunks, and free space. */
import type { Clock, Timers } from '../clock.js'
import type { Journal } from '../log/journal.js'
import { Membership } from '../membership/membership.js'
import { ChunkTable } from '../store/chunk-table.js'
import { Room } from '../store/room.js'
import type { StoreDirectory } from '../store/segments/directory.js'
import type { Space } from '../store/space.js'
import type { DriveNetwork } from '../swarm/host.js'
import { TrafficRules } from '../traffic/traffic-rules.js'
import { Lifetime } from '../util/lifetime.js'
import { Signal } from '../util/signal.js'
import { Warnings } from '../util/warnings.js'
import type { Platform } from './platform.js'
import { Tasks } from '../faults/tasks.js'

export type OpenStore = Omit<StoreDirectory, 'lock'>

export interface Disk extends OpenStore {
  readonly platform: Platform
  readonly life: Lifetime
  readonly clock: Clock
  readonly timers: Timers
  readonly space: Space
  readonly room: Room
  readonly chunks: ChunkTable
  readonly membership: Membership
  readonly tasks: Tasks
  /** See Platform.replacedIndex. */
  readonly replaced: (() => void) | undefined
  /** Conditions that `status` shows while they last. */
  readonly warnings: Warnings
  /** Events that the user should know of. */
  readonly notices: Signal<[text: string]>
  /** Whether background transfers are paused, and the bandwidth limits. */
  readonly trafficRules: TrafficRules
  /** Holds the network while the device has one. */
  readonly connection: { network: DriveNetwork | null }
}

/** A lifetime that closes an opened store and releases its lock. */
export function lifetimeOf({ lock, db, store }: StoreDirectory): Lifetime {
  const life = new Lifetime()
  life.defer('release', () => lock.release())
  life.own('disk', db)
  life.own('disk', store)
  return life
}

export function openDisk(platform: Platform, opened: OpenStore, life: Lifetime, warnings = new Warnings()): Disk {
  const { dir, keys, device, db, store } = opened
  const { clock, timers } = platform
  const replaced = platform.replacedIndex(db)
  const space = life.own('release', platform.makeSpace({ index: db, segments: store, isWritten: keys.canRead }))
  store.keptBlocks = space
  const chunks = new ChunkTable(db)
  return {
    dir,
    keys,
    device,
    db,
    store,
    platform,
    life,
    clock,
    timers,
    space,
    room: life.own('intake', new Room({ space, timers })),
    chunks,
    membership: new Membership({ db, keys, device, clock }),
    tasks: new Tasks(platform.makeFaultLog()),
    replaced,
    warnings,
    notices: new Signal(),
    trafficRules: life.own('network', new TrafficRules({ db, clock, timers })),
    connection: { network: null },
  }
}

/** Closes the journal with the disk, and stops it when the disk fails or the device cannot be opened. */
export function ownJournal(
  { platform, life, db, store, membership, trafficRules, tasks }: Disk,
  journal: Journal,
): void {
  life.own('disk', journal)
  life.own('disk', platform.makeCheckpointer(db, journal))
  store.failed.on((error) => journal.stop(error))
  membership.changed.on(() => journal.touched())
  membership.rivalStored.on(() => journal.touched())
  trafficRules.commits.bind(journal)
  tasks.journal.bind(journal)
  journal.failed.on((error) => life.isClosing || tasks.noteFatal(error))
  // A stopped journal commits nothing, so half of a recovery cannot reach the index.
  life.closing.on((error) => error && journal.stop(error))
}
