/**
 * Makes the check of a condition and the write that depends on it atomic, for HTTP, WebDAV and S3 alike.
 *
 * Writers of one path take turns on a device. A conditional writer also takes a lock that holds on all connected
 * devices, or with a quorum on all. A device that gets this lock has applied everything that its previous holder wrote.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingHttpHeaders, ServerResponse } from 'node:http'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import type { FileLocks } from '../order-services/file-locks.js'
import type { OrderServices } from '../order-services/order-services.js'
import { ROOT_INO } from '../tree/inode.js'
import { unlessAborted } from '../util/wait.js'
import { onClosed } from './cancellation.js'

/** A conditional write waits this long for its locks. */
const LOCK_WAIT_MS = 30_000
const IS_HELD = 'cannot check the condition, because another request is still writing to this path; try again later'

/** For each path that is being written, the writers that wait for it. */
const waitingByDrive = new WeakMap<DriveApi, Map<string, (() => void)[]>>()

interface Writer {
  isConditional: boolean
  client: ServerResponse
  limitMs?: number
}

type Hold = <T>(path: Buffer, signal: AbortSignal, write: () => Promise<T>) => Promise<T>

/** Undefined if no other device takes part. */
export function sharedLockOf(drive: DriveApi): Hold | undefined {
  const { strictLocks, heldNames } = (drive as DriveApi & { order?: OrderServices }).order ?? {}
  if (strictLocks) return (...args) => holdOnAllDevices(strictLocks, ...args)
  return heldNames && ((...args) => heldNames.hold(...args))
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
 * Runs `write` under the locks of the paths. Pass the whole drive, not one that is confined to a folder. A conditional
 * write throws ENOLCK if it does not get them in time, and EINTR if its client disconnects while it waits.
 */
export async function holdPaths<T>(
  drive: DriveApi,
  paths: readonly Buffer[],
  { isConditional, client, limitMs = LOCK_WAIT_MS }: Writer,
  write: () => Promise<T>,
): Promise<T> {
  // A common order prevents deadlocks.
  const sorted = paths.toSorted((a, b) => a.compare(b)).filter((path, i, all) => i === 0 || !path.equals(all[i - 1]))
  if (!isConditional) return holdEach(drive, sorted, undefined, write)
  const waiting = new AbortController()
  const timer = setTimeout(() => waiting.abort(fail('ENOLCK', IS_HELD)), limitMs)
  onClosed(client, () => waiting.abort(fail('EINTR', 'the request was canceled')))
  try {
    return await holdEach(drive, sorted, waiting.signal, write)
  } finally {
    clearTimeout(timer)
  }
}

/** Only a conditional write has a signal. */
function holdEach<T>(
  drive: DriveApi,
  [path, ...others]: readonly Buffer[],
  signal: AbortSignal | undefined,
  write: () => Promise<T>,
): Promise<T> {
  const next = others.length > 0 ? () => holdEach(drive, others, signal, write) : write
  return holdOnDevice(drive, path, signal, () => (signal && sharedLockOf(drive)?.(path, signal, next)) || next())
}

async function holdOnDevice<T>(
  drive: DriveApi,
  path: Buffer,
  signal: AbortSignal | undefined,
  write: () => Promise<T>,
): Promise<T> {
  if (!waitingByDrive.has(drive)) waitingByDrive.set(drive, new Map())
  const waiting = waitingByDrive.get(drive)!
  const name = path.toString('latin1')
  const queue = waiting.get(name)
  const release = (): void => {
    const next = waiting.get(name)!.shift()
    if (next) next()
    else waiting.delete(name)
  }
  if (queue) {
    const turn = new Promise<void>((resolve) => queue.push(resolve))
    await (signal ? unlessAborted(signal, turn) : turn).catch((error: unknown) => {
      void turn.then(release)
      throw error
    })
  } else waiting.set(name, [])
  try {
    return await write()
  } finally {
    release()
  }
}

/** The lock is one byte of the root directory, chosen by the path. Programs cannot lock ranges of a directory. */
async function holdOnAllDevices<T>(
  locks: FileLocks,
  path: Buffer,
  signal: AbortSignal,
  write: () => Promise<T>,
): Promise<T> {
  const start = createHash('sha256').update(path).digest().readUIntBE(0, 6)
  const owner = randomBytes(8).toString('hex')
  try {
    const request = { ino: ROOT_INO, owner, isFlock: false, start, end: start + 1, pid: 0 }
    signal.throwIfAborted()
    const outcome = await locks.lock(request, 'write', true, (stop) => {
      if (signal.aborted) stop()
      else signal.addEventListener('abort', stop, { once: true })
    })
    if (outcome === 'EINTR') throw signal.reason
    if (outcome !== '')
      throw fail('ENOLCK', 'cannot get the lock for a conditional write from the quorum of the drive; try again later')
    return await write()
  } finally {
    await locks.closed(ROOT_INO, owner, false)
  }
}
