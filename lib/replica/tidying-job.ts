/**
 * Schedules work that reads the ops that are not final, and then writes ordinary ops. Invariant: no entry becomes final
 * while such work is due. A restart therefore finds the same ops again.
 */
import type { Task } from '../api/faults.js'
import { timeSlice, type Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import { Alarm } from '../util/alarm.js'
import { nextTurn } from '../util/wait.js'
import { tidyingOf, type Tidying, type TidyingHost } from './after-merge.js'
import type { Replica } from './replica.js'

/** The work waits for a lull, because each further slice of a merge would undo and reapply its ops. */
const LULL_MS = 100
const RETRY_MS = 1000
const SLICE_MS = 8

export interface TidyingJobHost extends TidyingHost {
  readonly replica: Replica
  readonly timers: Timers
  readonly tasks: Tasks
}

export interface TidyingWork {
  isDue(): boolean
  /** Works until nothing is due, or `isOver` returns true. All ops of this device are in entries when it is called. */
  slice(isOver: () => boolean): void
  /** This device cannot do the work, and leaves it to the others. */
  abandon(): void
}

export class TidyingJob {
  readonly #host: TidyingJobHost
  readonly #task: Task
  readonly #work: TidyingWork
  readonly #alarm: Alarm
  /** Set while the job waits for a program to finish a file. */
  #waiting: Promise<void> | undefined
  #isClosed = false

  constructor(host: TidyingJobHost, task: Task, work: TidyingWork) {
    this.#host = host
    this.#task = task
    this.#work = work
    this.#alarm = new Alarm(host.timers)
  }

  /** Call it when work may have become due. */
  schedule(lullMs = LULL_MS): void {
    if (this.#work.isDue()) this.#alarm.after(lullMs, () => this.#run())
  }

  /** Does a slice of the outstanding work, and returns whether none is left. */
  mayBeFinal(sliceMs = SLICE_MS): boolean {
    this.#run(sliceMs)
    return !this.#work.isDue()
  }

  /** Does the outstanding work now, as far as possible. Returns false if there was none. */
  async flush(): Promise<boolean> {
    if (!this.#work.isDue()) return false
    while (!this.mayBeFinal() && !this.#isClosed && this.#tidying === 'now')
      await (this.#waiting ?? nextTurn(this.#host.timers))
    return true
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.close()
  }

  get #tidying(): Tidying {
    const { replica, tasks } = this.#host
    // A lone device, or one with strong order, merges nothing.
    if (tasks.isSuspended(this.#task) || !replica.isShared || !replica.engine.ownLog) return 'never'
    const tidying = tidyingOf(this.#host)
    return tidying === 'now' && replica.engine.isSettling ? 'later' : tidying
  }

  /** A slice ends the open entry, which must not cut a new file off from its content. */
  #run(sliceMs = SLICE_MS): void {
    if (this.#isClosed || this.#waiting || !this.#work.isDue()) return
    let hasRun = false
    const running = this.#host.replica.journal.whole(() => {
      hasRun = true
      this.#waiting = undefined
      this.#runSlice(sliceMs)
    })
    if (!hasRun) this.#waiting = running
  }

  #runSlice(sliceMs: number): void {
    const { replica, tasks, timers } = this.#host
    if (this.#isClosed || !this.#work.isDue()) return
    const tidying = this.#tidying
    if (tidying === 'never') return this.#work.abandon()
    if (tidying === 'later') return void this.#alarm.after(RETRY_MS, () => this.#run())
    tasks.run(this.#task, () => {
      replica.journal.end()
      this.#work.slice(timeSlice(sliceMs, timers))
    })
    if (this.#work.isDue()) this.#alarm.soon(() => this.#run())
  }
}
