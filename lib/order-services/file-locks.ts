/**
 * File locks (flock and fcntl) on a drive with strong order. They apply across all devices.
 *
 * A device sends the writes to a file before it releases the lock. A device that acquires a lock first applies all
 * earlier calls, and invalidates its kernel's caches. So a program that holds a lock sees what the previous holder
 * wrote.
 *
 * If other devices may consider this device dead, its locks are lost. Unsent writes made under them are dropped, and
 * writes to these files fail until every program has closed them.
 */
import type { Timers } from '../clock.js'
import type { DfsErrorCode } from '../errors.js'
import type { Files } from '../file/files.js'
import type { LockOp } from '../log/ops.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import type { Lock } from '../order/quorum/lock-table.js'
import { REFUSED_AFTER_MS } from '../order/quorum/proposer.js'
import { SessionWatch } from '../order/quorum/session-watch.js'
import type { LockRequest, MountLocks } from '../vfs/locks/mount-locks.js'
import type { Watchers } from '../vfs/watchers.js'
import { delay, within } from '../util/wait.js'
import type { Quorum } from './quorum.js'

/** Longest wait for kernel cache invalidation, which normally takes a few milliseconds. */
const TOLD_MS = 10_000
/** How long closing a drive waits for its locks to be released. After that, other devices detect the dead session. */
const END_MS = 2000
/** Delay before repeating the heartbeat that precedes a lock. */
const BEAT_AGAIN_MS = 100

/**
 * Locks delay the rollover of a session until it has these multiples of the usual numbers of ops or inodes. Strong order
 * makes no conflict copies, so ops may use all 32 bits of their counter.
 */
const OVERDUE = { ops: 4, inodes: 1.05 }

export interface FileLocksHost {
  readonly replica: { readonly journal: { readonly rolloverAt: number; readonly inodesMade: number } }
  readonly files: Files
  readonly timers: Timers
  readonly posix: { readonly watchers: Watchers }
}

export class FileLocks implements MountLocks {
  readonly #p: FileLocksHost
  /** Set while the session is being ended because its counters are high. */
  #rollover: Promise<unknown> | undefined
  readonly #engine: QuorumEngine
  readonly #watch: SessionWatch
  /** The local owners that have requested a lock, and may hold one. */
  readonly #owners = new Set<string>()
  /** Requests that are neither granted nor refused. */
  readonly #asks = new Map<number, (outcome: '' | DfsErrorCode) => void>()
  #ask = 0
  #isEnding = false
  /** Set once the session is given up: the files that were locked then. No program learns of a later grant. */
  #givenUp: number[] | undefined

  constructor(
    host: FileLocksHost,
    engine: QuorumEngine,
    { sequencer, callKeys }: Pick<Quorum, 'sequencer' | 'callKeys'>,
  ) {
    this.#p = host
    this.#engine = engine
    engine.lockGranted.on((ask) => this.#answer(ask, ''))
    engine.sessionGrew.on((ops) => this.#rollOverIfDue(ops))
    engine.sessionEnded.on((inos) => {
      this.#rollover = undefined
      this.#isEnding = false
      this.#lose(inos.filter((ino) => this.#givenUp?.includes(ino) ?? true))
      this.#givenUp = undefined
    })
    this.#watch = new SessionWatch(
      {
        timers: host.timers,
        own: () => engine.sessionId,
        beatName: (session) => callKeys.beatName(session),
        others: () => engine.othersWithLocks(),
        isHolding: () => engine.lockedFiles().length > 0,
        isAsking: () => this.#asks.size > 0,
        isRefusing: () => engine.isRefusing,
        dead: (session) => {
          void engine.endSession(session)
        },
        lost: () => {
          this.#lose((this.#givenUp ??= engine.lockedFiles()))
          if (!this.#isEnding) void engine.endSession()
          this.#isEnding = true
        },
      },
      sequencer,
    )
  }

  isLocked(ino: number): boolean {
    return this.#engine.isLocked(ino)
  }

  /** Returns a conflicting lock, as far as this device knows, or undefined. `isHere`: a local program holds it. */
  test(request: LockRequest, isWrite: boolean): (Lock & { isHere: boolean }) | undefined {
    return this.#engine.lockAgainst({ ...request, isWrite })
  }

  /**
   * Resolves with '' when the program has the lock, or with EAGAIN if another owner has it. With `waits`, it waits for
   * the lock instead, and resolves with EINTR if `onInterrupt` calls back. Resolves with ENOLCK if the quorum does not
   * answer.
   */
  async lock(
    request: LockRequest,
    mode: 'read' | 'write',
    waits: boolean,
    onInterrupt: (stop: () => void) => void = () => {},
  ): Promise<'' | DfsErrorCode> {
    const engine = this.#engine
    if (this.#rollover) await within(REFUSED_AFTER_MS, this.#rollover, this.#p.timers)
    if (engine.proposer.isRefusing || this.#isEnding) return 'ENOLCK'
    const ask = ++this.#ask
    const op: LockOp = { type: 'lock', ...request, mode, waits, ask }
    const granted = new Promise<'' | DfsErrorCode>((resolve) => {
      this.#asks.set(ask, resolve)
    })
    let isSubmitted = false
    // Registered first, because an interrupt can also arrive during the first heartbeat.
    onInterrupt(() => {
      if (!this.#asks.has(ask)) return
      if (!isSubmitted) return this.#answer(ask, 'EINTR')
      void engine.submitLock({ ...op, mode: 'withdraw' }).then((o) => {
        if (o === '') this.#answer(ask, 'EINTR')
      })
    })
    // The heartbeat may take longer than the request is allowed to wait.
    await Promise.race([granted, this.#beatFor(ask)])
    if (this.#asks.has(ask)) {
      isSubmitted = true
      this.#owners.add(keyOf(request))
      void engine.submitLock(op).then((outcome) => {
        if (outcome !== '') this.#answer(ask, outcome === 'EROFS' || outcome === 'EIO' ? 'ENOLCK' : outcome)
      })
    }
    const outcome = await granted
    if (outcome === '') await this.#p.posix.watchers.told(TOLD_MS)
    return outcome
  }

  /** Resolves with EIO if the data written under the lock did not reach the other devices. */
  async unlock(request: LockRequest): Promise<'' | DfsErrorCode> {
    const file = this.#p.files.find(request.ino)
    if (!this.#owners.has(keyOf(request))) return file?.isFenced ? 'EIO' : ''
    if (request.start === 0 && request.end === Infinity) this.#owners.delete(keyOf(request))
    let outcome: '' | DfsErrorCode = ''
    try {
      await (file && this.#p.files.inOrder(file))
    } catch {
      outcome = 'EIO'
    }
    void this.#engine.submitLock({ type: 'lock', ...request, mode: 'none', waits: false, ask: 0 })
    return outcome
  }

  /**
   * Releases a process's range locks when it closes a file, or an open file's flock at its last close. Returns
   * undefined if the owner had no lock.
   */
  closed(ino: number, owner: string, isFlock: boolean): Promise<'' | DfsErrorCode> | undefined {
    const request = { ino, owner, isFlock, start: 0, end: Infinity, pid: 0 }
    return this.#owners.has(keyOf(request)) ? this.unlock(request) : undefined
  }

  /** Releases all locks of this device. May be called twice. */
  async close(): Promise<void> {
    const engine = this.#engine
    if (engine.lockedFiles().length > 0 && engine.answersSoon) {
      await within(END_MS, engine.endSession(), this.#p.timers)
    }
    for (const ask of [...this.#asks.keys()]) this.#answer(ask, 'ENOLCK')
    await this.#watch.close()
  }

  /** An election or a switch to another voter loses a heartbeat, so it is repeated for as long as a change would wait. */
  async #beatFor(ask: number): Promise<void> {
    const { timers } = this.#p
    const endMs = timers.nowMs() + REFUSED_AFTER_MS
    while (this.#asks.has(ask)) {
      try {
        return await this.#watch.begin()
      } catch {
        if (timers.nowMs() >= endMs) return this.#answer(ask, 'ENOLCK')
        await delay(timers, BEAT_AGAIN_MS)
      }
    }
  }

  /** Ends the session before its counters run out. Its locks end with it, so this waits for a moment without any. */
  #rollOverIfDue(ops: number): void {
    const { rolloverAt, inodesMade } = this.#p.replica.journal
    if (this.#isEnding || Math.max(ops, inodesMade) < rolloverAt) return
    const isOverdue = ops >= rolloverAt * OVERDUE.ops || inodesMade >= rolloverAt * OVERDUE.inodes
    if (!isOverdue && (this.#asks.size > 0 || this.#engine.lockedFiles().length > 0)) return
    this.#isEnding = true
    this.#rollover = this.#engine.endSession()
  }

  #answer(ask: number, outcome: '' | DfsErrorCode): void {
    const resolve = this.#asks.get(ask)
    this.#asks.delete(ask)
    resolve?.(outcome)
  }

  #lose(inos: number[]): void {
    const { files, posix } = this.#p
    for (const ask of [...this.#asks.keys()]) this.#answer(ask, 'ENOLCK')
    this.#owners.clear()
    for (const ino of inos) {
      files.fence(ino)
      posix.watchers.tell(null, (w) => w.inodeChanged(ino, 0, 0, true))
    }
  }
}

function keyOf({ ino, owner, isFlock }: LockRequest): string {
  return `${ino} ${owner} ${isFlock}`
}
