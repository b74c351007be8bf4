/**
 * Tracks which tasks the main thread is working on, and whether it makes progress. The state is in shared memory, so
 * that the watchdog can read it while the main thread is frozen.
 */
import type { Task } from '../api/faults.js'
import { Signal } from '../util/signal.js'

/**
 * `title` names the task for people. A task that `changesDrive` can leave the drive inconsistent in memory if it fails.
 */
export const TASKS: Record<Task, { title: string; changesDrive: boolean }> = {
  receiving: { title: 'receiving changes from other devices', changesDrive: true },
  history: { title: 'maintenance of the history', changesDrive: true },
  'previous-versions': { title: 'showing old contents until new data arrives', changesDrive: true },
  gc: { title: 'garbage collection', changesDrive: true },
  scrub: { title: 'scrubbing', changesDrive: false },
  mailboxes: { title: 'using mailboxes', changesDrive: false },
  backups: { title: 'running backups', changesDrive: false },
  prefetching: { title: 'prefetching', changesDrive: false },
  events: { title: 'sending change notifications', changesDrive: false },
  thumbnails: { title: 'making thumbnails', changesDrive: false },
  git: { title: 'turning conflicts in git repositories into branches', changesDrive: true },
  comparing: { title: 'comparing trees with other devices', changesDrive: false },
  'merge-bases': { title: 'finding the common versions of conflicts', changesDrive: false },
  'superseded-copies': { title: 'removing outdated conflict copies', changesDrive: true },
  'offline-work': { title: 'keeping offline work where it was saved', changesDrive: true },
  alerts: { title: 'sending alerts', changesDrive: false },
  'whole-folders': { title: 'saving the versions of folders in conflict', changesDrive: true },
}
const NAMES = Object.keys(TASKS) as Task[]

/** Positions in the shared memory. CURRENT holds a task's index plus 1, and each task has a count from PENDING on. */
const [BEATS, UNWATCHED, CURRENT, PENDING] = [0, 1, 2, 3]

const BEATS_PER_LOOK = 16
const LASTING_MS = 1000

export class Activity {
  /** Emitted in the main thread when `suspects` may have changed. */
  readonly changed = new Signal()
  /** Emitted about once a second while a task holds the event loop and makes progress. */
  readonly lasting = new Signal<[task: Task]>()
  readonly #words: Int32Array
  #lastingMs = Infinity

  constructor(readonly memory = new SharedArrayBuffer(4 * (PENDING + NAMES.length))) {
    this.#words = new Int32Array(memory)
  }

  /** A number that changes while the main thread makes progress. Undefined during `unwatched`. */
  get beats(): number | undefined {
    return Atomics.load(this.#words, UNWATCHED) > 0 ? undefined : Atomics.load(this.#words, BEATS)
  }

  /** The innermost task that is running synchronously. */
  get current(): Task | undefined {
    return NAMES[Atomics.load(this.#words, CURRENT) - 1]
  }

  /** The current task, or else those that have begun asynchronous work. */
  get suspects(): Task[] {
    return this.current ? [this.current] : NAMES.filter((_, i) => Atomics.load(this.#words, PENDING + i) > 0)
  }

  /** Tells the watchdog of progress. Call it in finite loops that may hold the event loop for many seconds. */
  beat(): void {
    if (Atomics.add(this.#words, BEATS, 1) % BEATS_PER_LOOK !== 0 || !this.current) return
    const nowMs = performance.now()
    if (nowMs >= this.#lastingMs) this.lasting.emit(this.current)
    if (nowMs >= this.#lastingMs || this.#lastingMs === Infinity) this.#lastingMs = nowMs + LASTING_MS
  }

  /** Lets the main thread be busy for any length of time, until the returned function is called. */
  unwatched(): () => void {
    Atomics.add(this.#words, UNWATCHED, 1)
    return () => void Atomics.sub(this.#words, UNWATCHED, 1)
  }

  during<T>(task: Task, work: () => T): T {
    const outer = Atomics.exchange(this.#words, CURRENT, NAMES.indexOf(task) + 1)
    this.changed.emit()
    try {
      return work()
    } finally {
      Atomics.store(this.#words, CURRENT, outer)
      if (outer === 0) this.#lastingMs = Infinity
      this.changed.emit()
    }
  }

  /** Notes asynchronous work, until the returned function is called. */
  begin(task: Task): () => void {
    const add = (count: number): void => {
      Atomics.add(this.#words, PENDING + NAMES.indexOf(task), count)
      this.changed.emit()
    }
    add(1)
    return () => add(-1)
  }
}

/** The activity of this thread, for all of its drives. */
export const activity = new Activity()
