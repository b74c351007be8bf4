/**
 * Remembers the faults of a store, and decides which tasks are suspended. The file is outside the index, because a
 * failed drive commits nothing. A daemon creates it; without the file, faults are remembered only in memory.
 */
import { join } from 'node:path'
import type { Fault, FaultStatus, Task } from '../api/faults.js'
import type { Clock } from '../clock.js'
import { Backoff } from '../util/backoff.js'
import { readNote, writeNote } from '../util/note-file.js'
import { TASKS } from './activity.js'
import { Signal } from '../util/signal.js'

export const FAULTS_FILE = 'faults.json'

const DAY_MS = 86_400_000
/** A task is suspended at its second failure. A freeze counts twice, because programs hang during each attempt. */
const MAX_FAILURES = 2
const FIRST_RETRY_MS = 60_000
const RETRY_FACTOR = 4
const MAX_FAULTS = 12
const RESERVED_BYTES = 16 << 10

export interface TracedFault extends Fault {
  stack: string[]
}

interface Failures {
  count: number
  cause: Fault['cause']
  atMs: number
  retryAtMs: number
}

interface Content {
  version: 1
  /** The version of dfs to which `failures` apply. */
  program: string
  restarts: number
  faults: TracedFault[]
  failures: Partial<Record<Task, Failures>>
}

export class FaultLog {
  readonly added = new Signal<[fault: TracedFault]>()
  /** Suspensions that have ended. They stay ended if the clock is set back. */
  readonly #over = new WeakSet<Failures>()
  readonly #path: string | undefined
  readonly #clock: Pick<Clock, 'nowMs'>
  readonly #content: Content

  /** Reads the file of `store` once. A damaged file counts as empty. */
  constructor(store?: string, clock: Pick<Clock, 'nowMs'> = { nowMs: Date.now }) {
    this.#path = store && join(store, FAULTS_FILE)
    this.#clock = clock
    this.#content = parse(this.#path ? readNote(this.#path) : '')
  }

  /** The latest faults, oldest first. */
  get faults(): readonly TracedFault[] {
    return this.#content.faults
  }

  /** Creates the file. If the failures are those of another version of dfs, all tasks are tried again. */
  adopt(program: string): void {
    if (program !== this.#content.program) Object.assign(this.#content, { program, failures: {} })
    this.#save(RESERVED_BYTES)
  }

  isSuspended(task: Task): boolean {
    const failures = this.#content.failures[task]
    if (!failures || failures.count < MAX_FAILURES || this.#over.has(failures)) return false
    const nowMs = this.#clock.nowMs()
    // A clock that was set back must not prolong the suspension.
    if (nowMs > failures.atMs - FIRST_RETRY_MS && nowMs < failures.retryAtMs) return true
    this.#over.add(failures)
    return false
  }

  /** Whether a fault has closed the drive within the given time. */
  wasInterrupted(withinMs: number): boolean {
    return this.faults.some(({ isFatal, atMs }) => isFatal && Math.abs(this.#clock.nowMs() - atMs) < withinMs)
  }

  /** Whether the next failure of a task suspends it. */
  isOnTrial(task: Task): boolean {
    const failures = this.#content.failures[task]
    return failures !== undefined && this.#clock.nowMs() < failures.retryAtMs + DAY_MS
  }

  add(given: Omit<TracedFault, 'atMs' | 'pid'> & { pid?: number }): TracedFault {
    const content = this.#content
    const fault = { atMs: Math.floor(this.#clock.nowMs()), pid: process.pid, ...given }
    // An error that repeats must not push out the others.
    const keyOf = ({ cause, detail, tasks, stack }: TracedFault): string => [cause, detail, tasks, stack[0]].join()
    const others = content.faults.filter((one) => one.isFatal || keyOf(one) !== keyOf(fault))
    const isRepeated = !fault.isFatal && content.faults.some((one) => one.pid === fault.pid && !others.includes(one))
    content.faults = [...others, fault].slice(-MAX_FAULTS)
    if (fault.isFatal) content.restarts++
    for (const task of fault.tasks) if (!this.isSuspended(task)) this.#count(task, fault)
    this.#save()
    // A program may repeat a failing request many times a second.
    if (!isRepeated) this.added.emit(fault)
    return fault
  }

  /** Ends all suspensions. A task that fails again is suspended at once. */
  retry(): void {
    for (const failures of Object.values(this.#content.failures))
      failures.retryAtMs = Math.min(failures.retryAtMs, Math.floor(this.#clock.nowMs()))
    this.#save()
  }

  status(): FaultStatus {
    const { restarts, faults, failures } = this.#content
    const nowMs = this.#clock.nowMs()
    return {
      restarts,
      recent: faults.filter(({ atMs }) => Math.abs(nowMs - atMs) < DAY_MS).map(({ stack, ...fault }) => fault),
      suspended: (Object.keys(failures) as Task[])
        .filter((task) => this.isSuspended(task))
        .map((task) => ({ task, cause: failures[task]!.cause, retryAtMs: failures[task]!.retryAtMs })),
    }
  }

  #count(task: Task, { atMs, cause }: Fault): void {
    const earlier = this.isOnTrial(task) ? this.#content.failures[task]!.count : 0
    const count = Math.max(earlier + 1, cause === 'freeze' ? MAX_FAILURES : 1)
    const delayMs = Backoff.delayMs(FIRST_RETRY_MS, DAY_MS, count - MAX_FAILURES, RETRY_FACTOR)
    this.#content.failures[task] = { count, cause, atMs, retryAtMs: atMs + delayMs }
  }

  #save(reservedBytes?: number): void {
    if (this.#path) writeNote(this.#path, JSON.stringify(this.#content), reservedBytes)
  }
}

function parse(text: string): Content {
  const isTask = (name: string): boolean => Object.hasOwn(TASKS, name)
  const isTime = (ms: number): boolean => Number.isInteger(ms) && !Number.isNaN(new Date(ms).getTime())
  try {
    const content = JSON.parse(text) as Content
    const { version, restarts, faults, failures } = content
    if (
      version === 1 &&
      Number.isInteger(restarts) &&
      faults.every(
        ({ atMs, detail, tasks, stack }) =>
          isTime(atMs) && typeof detail === 'string' && tasks.every(isTask) && Array.isArray(stack),
      ) &&
      typeof failures === 'object' &&
      Object.entries(failures).every(
        ([task, one]) => isTask(task) && [one.count, one.atMs, one.retryAtMs].every(isTime),
      )
    )
      return content
  } catch {
    // The file is missing or damaged.
  }
  return { version: 1, program: '', restarts: 0, faults: [], failures: {} }
}
