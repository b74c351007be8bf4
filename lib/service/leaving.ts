/**
 * Before the daemon ends, what only this device has goes to others: for as long as the command allows that ends it, else for a
 * moment. One at a time; a mount that is wanted meanwhile ends it.
 */
import type { DriveApi, OnlyHere } from '../api.js'
import type { LeaveOptions } from '../client/mounting.js'
import type { DaemonLog } from './log.js'

/** Where nobody has said how long it may take: the end of a service, of a login or of the machine waits for it. */
const UNASKED = { limitMs: 10_000, stallMs: 3000 }

export class Leaving {
  readonly #log: DaemonLog
  #running: { ended: Promise<OnlyHere | undefined>; end: AbortController } | undefined
  #isDone = false
  /** What is under way is not the last. */
  #isStaying = false

  constructor(log: DaemonLog) {
    this.#log = log
  }

  /** It was done, and the daemon is to end. */
  get isDone(): boolean {
    return this.#isDone
  }

  /** What is still only here; undefined where nobody can say. Never throws. What is under way goes on with the limits that it has. */
  give(drive: DriveApi, { waitMs, signal, onProgress }: LeaveOptions = {}): Promise<OnlyHere | undefined> {
    if (this.#running) return this.#running.ended
    const end = new AbortController()
    this.#isStaying = false
    const limits = waitMs === undefined ? UNASKED : { limitMs: waitMs }
    const ended = this.#give(
      drive,
      { ...limits, signal: signal ? AbortSignal.any([signal, end.signal]) : end.signal },
      onProgress,
    )
    this.#running = { ended, end }
    void ended.then(() => (this.#running = undefined))
    return ended
  }

  /** Nobody can wait any longer. */
  stop(): void {
    this.#running?.end.abort()
  }

  /** The daemon goes on: there will be more to give. True if it was about to end. */
  stay(): boolean {
    this.#isDone = false
    this.#isStaying = true
    this.stop()
    return this.#running !== undefined
  }

  async #give(
    drive: DriveApi,
    options: Parameters<NonNullable<DriveApi['handOver']>>[0],
    onProgress: LeaveOptions['onProgress'],
  ): Promise<OnlyHere | undefined> {
    try {
      const left = await drive.handOver?.(options, onProgress)
      this.#isDone = !this.#isStaying
      if (left && isAny(left))
        this.#log.line(`this device alone has ${left.files} files (${left.bytes} bytes) and ${left.changes} changes`)
      return left
    } catch (error) {
      this.#log.fault('giving to other devices', error)
      return undefined
    }
  }
}

export function isAny({ files, changes }: OnlyHere): boolean {
  return files > 0 || changes > 0
}
