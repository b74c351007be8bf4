/** The commands that a person runs now and then on a device with all layers. */
import type { DfsErrorCode } from '../../../lib/errors.js'
import { driveStatus } from '../../../lib/status.js'
import { listConflicts, resolveConflict } from '../../../lib/vfs/conflicts.js'
import { attempt } from './calls.js'
import type { SimDevice } from './device.js'
import { UNITS } from './units/units.js'
import type { SimDrive } from './whole.js'

/** Programs and other devices change the files meanwhile, history may be off, and content may be out of reach. */
const USUAL: DfsErrorCode[] = ['ENOENT', 'EEXIST', 'EISDIR', 'ENOTDIR', 'ENOTEMPTY', 'EBUSY', 'EINVAL', 'EOPNOTSUPP']

type Chore = (drive: SimDrive, device: SimDevice, path: string) => Promise<unknown>

const CHORES: Record<string, Chore> = {
  gc: (drive) => drive.collect(true),
  status: (drive) => driveStatus(drive),
  restore: (drive, { clock, world }, path) =>
    drive
      .restore(path, { atMs: clock.nowMs() - world.below(10_000), force: world.chance(0.5) })
      .catch(unlessOutOfReach),
  undelete: (drive, _device, path) => drive.undelete(path).catch(unlessOutOfReach),
  snapshot: async (drive, device, path) => {
    if ((await drive.snapshots()).length > 0) return drive.removeSnapshot('one')
    if ((await drive.createSnapshot('one', { path })).missingFiles) device.world.warned(device)
  },
  resolve: async (drive, { world }) => {
    const conflicts = listConflicts(drive).filter(({ aside }) => !aside.path.toString().includes(`/${UNITS}/`))
    if (conflicts.length === 0) return
    await resolveConflict(drive, drive, world.pick(conflicts).aside.path, world.pick(['mine', 'theirs', 'both']))
  },
}

/** A restore is refused with EIO if only an absent device has the contents. Any other EIO is a fault. */
function unlessOutOfReach(error: Error): void {
  if (!error.message.includes('no connected device has them')) throw error
}

/** Starts one of the commands, for `path` if it takes one. */
export function doChore(device: SimDevice, path: string): void {
  const { world } = device
  const [name, chore] = world.pick(Object.entries(CHORES))
  // The checks of the units do not allow for a return to an earlier state.
  if (world.units && path === '/' && ['restore', 'undelete'].includes(name)) return
  world.trace(`${device.name} runs ${name} ${path}`)
  attempt(device, (drive) => chore(drive, device, path).then(() => world.count(`ran ${name}`)), USUAL)
}
