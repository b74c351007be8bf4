/**
 * Makes a condition check and the write that depends on it atomic.
 *
 * Writers of one key take turns within a gateway. On a drive that a quorum orders, a conditional writer also takes a
 * lock that holds on all devices. A device that gets this lock has applied everything its previous holder wrote.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { DriveApi } from '../../api.js'
import { ROOT_INO } from '../../tree/inode.js'
import type { FileLocks } from '../../order-services/file-locks.js'
import type { OrderServices } from '../../order-services/order-services.js'
import { S3Error } from './errors.js'

/** Null unless a quorum orders the drive. */
export function quorumLocksOf(drive: DriveApi): FileLocks | null {
  return (drive as DriveApi & { order?: OrderServices }).order?.strictLocks ?? null
}

export class KeyLocks {
  /** For each path that is being written, the writers that wait for it. */
  readonly #waiting = new Map<string, (() => void)[]>()

  /**
   * Runs `write` under the key's lock. Throws ServiceUnavailable if it is conditional and the quorum does not answer.
   */
  async hold<T>(drive: DriveApi, path: Buffer, isConditional: boolean, write: () => Promise<T>): Promise<T> {
    const name = path.toString('latin1')
    const queue = this.#waiting.get(name)
    if (queue)
      await new Promise<void>((resolve) => {
        queue.push(resolve)
      })
    else this.#waiting.set(name, [])
    try {
      const locks = isConditional ? quorumLocksOf(drive) : null
      return await (locks ? holdOnAllDevices(locks, path, write) : write())
    } finally {
      const next = this.#waiting.get(name)!.shift()
      if (next) next()
      else this.#waiting.delete(name)
    }
  }
}

/** The lock is one byte of the root directory, chosen by the path. Programs cannot lock ranges of a directory. */
async function holdOnAllDevices<T>(locks: FileLocks, path: Buffer, write: () => Promise<T>): Promise<T> {
  const start = createHash('sha256').update(path).digest().readUIntBE(0, 6)
  const owner = randomBytes(8).toString('hex')
  try {
    const request = { ino: ROOT_INO, owner, isFlock: false, start, end: start + 1, pid: 0 }
    if ((await locks.lock(request, 'write', true)) !== '') {
      throw new S3Error(
        'ServiceUnavailable',
        'cannot get the lock for a conditional write from the quorum of the drive; try again later',
      )
    }
    return await write()
  } finally {
    await locks.closed(ROOT_INO, owner, false)
  }
}
