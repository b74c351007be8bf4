/**
 * Contains the failures of a drive's background tasks and requests (docs/reference/recovery.md#crashes). If the work may have
 * changed the drive, the store stops, and its owner reopens it from the durable state. A task that keeps failing is
 * suspended, so that the reopened drive stays usable.
 */
import type { Task } from '../api/faults.js'
import { Port } from '../util/port.js'
import { activity, TASKS } from './activity.js'
import { isBug, isDiskError, traceOf } from './causes.js'
import { FaultLog } from './fault-log.js'

export interface Stoppable {
  readonly stopped: Error | null
  stop(error: Error): void
}

export class Tasks {
  readonly journal = new Port<Stoppable>({ stopped: null, stop: () => {} })
  #hasNotedFatal = false

  constructor(readonly log = new FaultLog()) {}

  isSuspended(task: Task): boolean {
    return this.log.isSuspended(task)
  }

  /** Runs a synchronous step of a task, unless it is suspended. Never throws: a failed step returns undefined. */
  run<T>(task: Task, step: () => T): T | undefined {
    if (this.isSuspended(task)) return undefined
    try {
      return activity.during(task, step)
    } catch (error) {
      this.fail(task, error)
      return undefined
    }
  }

  /**
   * Runs asynchronous work of a task, even if that is suspended, because the user may have asked for it. The caller gets
   * all errors, and only a bug counts as a failure of the task.
   */
  track<T>(task: Task, work: () => Promise<T>): Promise<T> {
    const working = work()
    const end = activity.begin(task)
    working.then(end, (error: unknown) => {
      if (isBug(error)) this.fail(task, error)
      end()
    })
    return working
  }

  fail(task: Task, error: unknown): void {
    if (TASKS[task].changesDrive) this.#stop(error, [task])
    else if (isBug(error)) this.#note(error, [task])
  }

  /** Call it when a request of a program has thrown. Errors other than bugs are ignored. */
  failRequest(error: unknown, { changesDrive }: { changesDrive: boolean }): void {
    if (!isBug(error)) return
    if (changesDrive) this.#stop(error, [])
    else this.#note(error, [])
  }

  /** Notes why the drive has to close. Only the first call counts. */
  noteFatal(error: unknown, tasks = isDiskError(error) ? [] : activity.suspects): void {
    if (this.#hasNotedFatal) return
    this.#hasNotedFatal = true
    this.log.add({ cause: isDiskError(error) ? 'disk' : 'bug', tasks, isFatal: true, ...traceOf(error) })
  }

  #stop(error: unknown, tasks: Task[]): void {
    // Once the store has stopped, further errors are only consequences.
    if (this.journal.to.stopped) return
    this.noteFatal(error, tasks)
    this.journal.to.stop(error instanceof Error ? error : new Error(String(error)))
  }

  #note(error: unknown, tasks: Task[]): void {
    if (!this.journal.to.stopped) this.log.add({ cause: 'bug', tasks, isFatal: false, ...traceOf(error) })
  }
}
