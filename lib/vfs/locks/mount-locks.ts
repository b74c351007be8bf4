/** The locks of programs (flock and fcntl), as a mount uses them. */
import type { DfsErrorCode } from '../../errors.js'
import type { LockOp } from '../../log/ops.js'
import type { Lock } from '../../order/quorum/lock-table.js'

/** `ino` is the number under which the kernel knows the file. */
export type LockRequest = Pick<LockOp, 'ino' | 'owner' | 'isFlock' | 'start' | 'end' | 'pid'>
export type LockMode = 'read' | 'write'
export type LockResult = '' | DfsErrorCode
/** `isHere`: a program on this device has it. */
export type FoundLock = Pick<Lock, 'isWrite' | 'start' | 'end' | 'pid'> & { isHere: boolean }

export interface MountLocks {
  isLocked(ino: number): boolean
  /** A lock that stands against the request; undefined if there is none. */
  test(request: LockRequest, isWrite: boolean): FoundLock | undefined | Promise<FoundLock | undefined>
  /**
   * Succeeds when the program has the lock. EAGAIN: another has it. With `waits` that is waited for, until `onInterrupt`
   * calls back: then EINTR. ENOLCK: other devices do not answer as they must.
   */
  lock(
    request: LockRequest,
    mode: LockMode,
    waits: boolean,
    onInterrupt: (stop: () => void) => void,
  ): LockResult | Promise<LockResult>
  unlock(request: LockRequest): LockResult | Promise<LockResult>
  /** A process closes a file and loses its range locks, or an open file ends and loses its flock. Undefined: it had none. */
  closed(ino: number, owner: string, isFlock: boolean): LockResult | Promise<LockResult> | undefined
  /** The mount has ended. */
  end?(): void
}
