/** The machine of a simulated device: no redo file, no threads, and a disk that is never full. */
import type { Platform } from '../../../lib/assembly/platform.js'
import type { Clock, Timers } from '../../../lib/clock.js'
import { ChunkSealer } from '../../../lib/seal/chunk.js'
import { NO_ROOM_MAKER } from '../../../lib/store/room-maker.js'
import type { Space } from '../../../lib/store/space.js'
import { Port } from '../../../lib/util/port.js'
import { SimDatabase, SimDisk } from './disk.js'
import { SimPool } from './segments.js'
import type { World } from './world.js'
import { FaultLog } from '../../../lib/faults/fault-log.js'

/** No file of a simulated store may be opened. */
export const NO_DIR = '/nonexistent'

const nothing = (): void => {}

function endlessSpace(freeBytes: () => number): Space {
  return {
    dirtyLimit: 1e9,
    isTight: false,
    isLow: false,
    roomMaker: new Port(NO_ROOM_MAKER),
    availableBytes: freeBytes,
    diskFreeBytes: freeBytes,
    lackingBytes: () => 0,
    totalBytes: freeBytes,
    take: nothing,
    takeMeta: nothing,
    takeChange: nothing,
    takeRemoval: nothing,
    takeHistory: nothing,
    beforeCommit: nothing,
    logChanged: nothing,
    close: nothing,
    makeRoom: () => false,
    refill: () => Promise.resolve(false),
    freeBytes,
    fitsCommit: () => true,
    hasRoomFor: () => true,
  } as unknown as Space
}

export function simPlatform(
  world: World,
  disk: SimDisk,
  clock: Clock,
  timers: Timers,
  freeBytes = (): number => 1e12,
): Platform {
  return {
    clock,
    timers,
    redoPath: undefined,
    openRing: () => disk.ring?.open(),
    mailboxBackend: world.provider?.backend(timers),
    makeFaultLog: () =>
      new (class extends FaultLog {
        // The product would contain this fault, and the run would miss it.
        override add(fault: Parameters<FaultLog['add']>[0]) {
          if (!fault.isFatal) world.fail(`${fault.detail} in ${fault.tasks.join()}: ${fault.stack.join('\n')}`)
          return super.add(fault)
        }
      })(undefined, clock),
    makeSpace: () => endlessSpace(freeBytes),
    makeSealPool: (keys) => {
      const sealer = new ChunkSealer(keys.forWorkers())
      return new SimPool(sealer, timers, () => world.below(world.graces!.jobMs)).asPool
    },
    // The simulated disk damages no chunk.
    makeVerifier: () => ({
      verify: async (_path, places) => places.map(() => 'sound'),
      rest: async () => {},
      close: async () => {},
    }),
    makeCheckpointer: () => ({ close: nothing }),
    replacedIndex: () => undefined,
    formerIndex: () =>
      disk.before && {
        name: 'the former index',
        open: () => new SimDatabase(Object.assign(new SimDisk(), { image: disk.before }), timers),
        remove: () => {
          disk.before = undefined
        },
      },
    noteIncarnation: async () => {},
  }
}
