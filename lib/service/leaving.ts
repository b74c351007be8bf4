/**
 * Before the daemon exits, hands the data that only this device has over to other devices. This takes as long as the
 * stopping command allows, or a few seconds by default. Only one handover runs at a time, and a new mount request
 * cancels it.
 */
import type { DriveApi, OnlyHere } from '../api.js'
import type { LeaveOptions } from '../client/mounting.js'
import type { DaemonLog } from './log.js'

/** Default limits. They are short because a service stop, a logout or a shutdown is waiting. */
const UNASKED = { limitMs: 10_000, stallMs: 3000 }

export class Leaving {
  readonly #log: DaemonLog
  #running: { ended: Promise<OnlyHere | undefined>; end: AbortController } | undefined
  #isDone = false
  /** The running handover will not be the last one. */
  #isStaying = false

  constructor(log: DaemonLog) {
    this.#log = log
  }

  /** The handover has finished, and the daemon is about to exit. */
  get isDone(): boolean {
    return this.#isDone
  }

  /**
   * Hands data over, and resolves to what is still only on this device, or undefined if that is unknown. Never throws.
   * A handover that is already running continues with its own limits.
   */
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

  /** Aborts the running handover. */
  stop(): void {
    this.#running?.end.abort()
  }

  /** Call when the daemon keeps running, so that another handover will be needed. True if one was running. */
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
        this.#log.line(
          `${left.files} files (${left.bytes} bytes) and ${left.changes} changes exist only on this device`,
        )
      return left
    } catch (error) {
      this.#log.fault('sending data to other devices', error)
      return undefined
    }
  }
}

export function isAny({ files, changes }: OnlyHere): boolean {
  return files > 0 || changes > 0
}
