/** The locks of programs (flock and fcntl), as a mount uses them. */
import type { DfsErrorCode } from '../../errors.js'
import type { LockOp } from '../../log/ops.js'
import type { Lock } from '../../order/quorum/lock-table.js'

/** `ino` is the number under which the kernel knows the file. */
export type LockRequest = Pick<LockOp, 'ino' | 'owner' | 'isFlock' | 'start' | 'end' | 'pid'>
export type LockMode = 'read' | 'write'
export type LockResult = '' | DfsErrorCode
/** `isHere`: a program on this device holds the lock. */
export type FoundLock = Pick<Lock, 'isWrite' | 'start' | 'end' | 'pid'> & { isHere: boolean }

export interface MountLocks {
  isLocked(ino: number): boolean
  /** Returns a lock that conflicts with the request, or undefined if there is none. */
  test(request: LockRequest, isWrite: boolean): FoundLock | undefined | Promise<FoundLock | undefined>
  /**
   * Succeeds once the program holds the lock. Fails with EAGAIN if there is a conflicting lock. With `waits`, it blocks
   * instead, and fails with EINTR if `onInterrupt` calls back. Fails with ENOLCK if other devices do not respond
   * properly. `fh` is the handle through which the program asks.
   */
  lock(
    request: LockRequest,
    mode: LockMode,
    waits: boolean,
    onInterrupt: (stop: () => void) => void,
    fh?: number,
  ): LockResult | Promise<LockResult>
  unlock(request: LockRequest): LockResult | Promise<LockResult>
  /**
   * Releases a process's range locks when it closes a file, or an open file's flock on its last close. Returns
   * undefined if there were none.
   */
  closed(ino: number, owner: string, isFlock: boolean): LockResult | Promise<LockResult> | undefined
  /** The mount has ended. */
  end?(): void
}
