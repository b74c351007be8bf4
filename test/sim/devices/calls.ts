/** On a device with all layers, programs make the calls that a mount would make, instead of submitting ops. */
import { isDfsError, type DfsErrorCode } from '../../../lib/errors.js'
import type { Op } from '../../../lib/log/ops.js'
import type { Outcome } from '../../../lib/tree/tree.js'
import type { SimDevice } from './device.js'
import type { SimDrive } from './whole.js'

const RENAME_EXCHANGE = 2
/** A name has changed meanwhile, a newer version is being applied, or the file belongs to a snapshot. */
const USUAL: DfsErrorCode[] = ['ENOENT', 'EBUSY', 'EROFS']

/** Makes the call that results in `op`. Returns EBUSY if the call has to wait. */
export function call(device: SimDevice, op: Op): Outcome {
  const result = attempt(device, (drive) => callFor(drive, op))
  return typeof result === 'string' ? (result as Outcome) : result === undefined ? 'EBUSY' : ''
}

/** Writes to a file, after truncating it if it is longer than `cut`. */
export function write(device: SimDevice, ino: number, off: number, data: Buffer, cut: number): void {
  const { world } = device
  attempt(device, async ({ posix, files, tree }) => {
    const inode = tree.get(posix.standIns.to.shownFor(ino))
    if (!inode?.isFile || posix.standIns.to.ready(inode.ino)) return
    posix.systemFolder.refuseFrozen(inode)
    posix.standIns.to.adopt(inode.ino)
    const file = files.open(inode, true)
    try {
      if (cut < inode.size) void files.truncate(inode, cut)
      const wait = files.write(inode, off, data)
      if (wait) await wait
      if (world.chance(0.3)) await posix.fsync(inode)
    } finally {
      if (!device.live?.replica.journal.stopped) posix.release(file, true)
    }
  })
}

/**
 * Runs something that a program or a person does. Returns its result, or undefined if it fails or has to wait. An error
 * ends the run, unless it is usual or the device has lost power meanwhile.
 */
export function attempt(device: SimDevice, action: (drive: SimDrive) => unknown, usual = USUAL): unknown {
  const drive = device.s.drive!
  const failed = (error: Error): void => {
    if (device.live?.drive !== drive) return
    if (isDfsError(error) && usual.includes(error.code)) device.world.count(`told ${error.code}`)
    else device.world.broken(device, error)
  }
  try {
    const result = action(drive)
    return result instanceof Promise ? void result.catch(failed) : result
  } catch (error) {
    return failed(error as Error)
  }
}

function callFor({ posix }: SimDrive, op: Op): unknown {
  const shown = (ino: number): number => posix.standIns.to.shownFor(ino)
  switch (op.type) {
    case 'create':
      return posix.make(op.parent, op.name, op.mode, 0, op, { target: op.target })
    case 'link':
      return posix.link(shown(op.ino), op.parent, op.name)
    case 'unlink':
      return posix.unlink(op.parent, op.name, op.dir)
    case 'rename':
      return posix.rename(op.parent, op.name, op.newParent, op.newName, op.exchange ? RENAME_EXCHANGE : 0)
    case 'setattr':
      return posix.setattr(shown(op.ino), { mode: op.mode, mtime: op.mtime })
    case 'xattr':
      return posix.setXattr(shown(op.ino), op.name, op.value, 0, false)
    default:
      throw new Error(`no program makes an op of the type ${op.type}`)
  }
}
