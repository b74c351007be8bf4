/**
 * Makes the check of a condition and the write that depends on it atomic, for HTTP, WebDAV and S3 alike.
 *
 * Writers of one path take turns on a device. A conditional writer also takes a lock that holds on all connected
 * devices, or with a quorum on all. A device that gets this lock has applied everything that its previous holder wrote.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import type { FileLocks } from '../order-services/file-locks.js'
import type { OrderServices } from '../order-services/order-services.js'
import { ROOT_INO } from '../tree/inode.js'

/** For each path that is being written, the writers that wait for it. */
const waitingByDrive = new WeakMap<DriveApi, Map<string, (() => void)[]>>()

type Hold = <T>(path: Buffer, write: () => Promise<T>) => Promise<T>

/** Undefined if no other device takes part. */
export function sharedLockOf(drive: DriveApi): Hold | undefined {
  const { strictLocks, heldNames } = (drive as DriveApi & { order?: OrderServices }).order ?? {}
  if (strictLocks) return (path, write) => holdOnAllDevices(strictLocks, path, write)
  return heldNames && ((path, write) => heldNames.hold(path, write))
}

/** Whether an HTTP or WebDAV request depends on the state of a file. Brackets enclose an ETag in the If header. */
export function hasConditions(headers: IncomingHttpHeaders): boolean {
  return (
    ['if-match', 'if-none-match', 'if-unmodified-since'].some((name) => headers[name] !== undefined) ||
    String(headers.overwrite).toUpperCase() === 'F' ||
    String(headers.if).includes('[')
  )
}

/**
 * Runs `write` under the locks of the paths. Pass the whole drive, not one that is confined to a folder. Throws
 * ENOLCK if the write is conditional and the other devices cannot grant the lock.
 */
export function holdPaths<T>(
  drive: DriveApi,
  paths: readonly Buffer[],
  isConditional: boolean,
  write: () => Promise<T>,
): Promise<T> {
  // A common order prevents deadlocks.
  const [path, ...rest] = [...paths].sort((a, b) => a.compare(b))
  const others = rest.filter((other) => !other.equals(path))
  const next = others.length > 0 ? () => holdPaths(drive, others, isConditional, write) : write
  return holdOnDevice(drive, path, () => (isConditional && sharedLockOf(drive)?.(path, next)) || next())
}

async function holdOnDevice<T>(drive: DriveApi, path: Buffer, write: () => Promise<T>): Promise<T> {
  if (!waitingByDrive.has(drive)) waitingByDrive.set(drive, new Map())
  const waiting = waitingByDrive.get(drive)!
  const name = path.toString('latin1')
  const queue = waiting.get(name)
  if (queue) await new Promise<void>((resolve) => queue.push(resolve))
  else waiting.set(name, [])
  try {
    return await write()
  } finally {
    const next = waiting.get(name)!.shift()
    if (next) next()
    else waiting.delete(name)
  }
}

/** The lock is one byte of the root directory, chosen by the path. Programs cannot lock ranges of a directory. */
async function holdOnAllDevices<T>(locks: FileLocks, path: Buffer, write: () => Promise<T>): Promise<T> {
  const start = createHash('sha256').update(path).digest().readUIntBE(0, 6)
  const owner = randomBytes(8).toString('hex')
  try {
    const request = { ino: ROOT_INO, owner, isFlock: false, start, end: start + 1, pid: 0 }
    if ((await locks.lock(request, 'write', true)) !== '')
      throw fail('ENOLCK', 'cannot get the lock for a conditional write from the quorum of the drive; try again later')
    return await write()
  } finally {
    await locks.closed(ROOT_INO, owner, false)
  }
}
