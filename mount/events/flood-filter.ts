/**
 * Drops the events that nobody watches when there are many. Finding the watches is expensive, so it is done only when
 * it costs less than the events that it may save.
 *
 * An event is dropped only by a scan that began after it was queued. A program whose watch that scan did not find has
 * therefore started to watch after the change.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { within } from '../../lib/util/wait.js'
import type { Notifier } from '../operations.js'
import type { EventQueue, Pending } from './event-queue.js'
import { MAX_SCAN_MS } from './known-watches.js'
import type { Replayer, WatchScan } from './replay.js'
import type { KnownNodes } from './routes.js'

/** Replaying an event takes about as much processor time as this many calls of a scan. */
const CALLS_PER_EVENT = 8
const MIN_EVENTS = 64
/** Events that are further apart do not belong to the same flood. */
const CALM_MS = 1000
/** While nothing in a flood is watched, events wait this long for the next scan. */
const HOLD_MS = 500
/** After a scan that saved little, the next waits for this many times its cost in events. */
const BACKOFF = 20

/** The inodes whose watchers get an event: the directories that it happens in, and the inodes that it is about. */
export interface Concerned {
  readonly dirs: readonly number[]
  readonly subjects: readonly number[]
}

export interface FloodHost {
  readonly queue: EventQueue
  readonly notifier: Pick<Notifier, 'drained'>
  readonly replayer: Pick<Replayer, 'scanWatches'>
  readonly nodes: Pick<KnownNodes, 'nodeOf' | 'knows'>
  concerned(pending: Pending): Concerned
  /** Raises one event for the inode when the flood is over. */
  summarize(ino: number): void
  isClosed(): boolean
}

export class FloodFilter {
  readonly #host: FloodHost
  /** The cost of the last scan, in events. */
  #cost = MIN_EVENTS
  /** The events of this flood that were let through. The next scan is due when they reach its cost. */
  #passed = 0
  #isHolding = false
  #isScanning = false
  #lastMs = 0

  constructor(host: FloodHost) {
    this.#host = host
  }

  get isHolding(): boolean {
    return this.#isHolding
  }

  /** Call it before each event is taken. If it returns a promise, wait for that and ask again. */
  check(): Promise<void> | undefined {
    const nowMs = performance.now()
    if (nowMs - this.#lastMs > CALM_MS) {
      this.#passed = 0
      this.#isHolding = false
    }
    this.#lastMs = nowMs
    const isDue = this.#isHolding || (this.#passed >= 0 && this.#passed + this.#host.queue.size >= this.#cost)
    if (isDue && !this.#isScanning) return this.#filter()
    this.#passed++
    return undefined
  }

  async #filter(): Promise<void> {
    const { queue, notifier, replayer } = this.#host
    const wasHolding = this.#isHolding
    if (wasHolding) await sleep(HOLD_MS, undefined, { ref: false })
    this.#isHolding = false
    this.#passed = -BACKOFF * this.#cost
    const waiting = [...queue]
    if (waiting.length === 0) return
    // Changes are added to waiting events, and those that come from now on must not be dropped with them.
    queue.seal()
    await notifier.drained()
    this.#isScanning = true
    const scanning = replayer.scanWatches().finally(() => (this.#isScanning = false))
    const scan = await within(MAX_SCAN_MS, scanning)
    this.#lastMs = performance.now()
    if (!scan || this.#host.isClosed()) return
    this.#cost = Math.max(MIN_EVENTS, scan.calls / CALLS_PER_EVENT)
    const dropped = waiting.filter((pending) => this.#drop(pending, scan)).length
    const hasPaid = dropped >= this.#cost
    this.#isHolding = dropped === waiting.length && (hasPaid || !wasHolding)
    this.#passed = hasPaid ? -queue.size : -BACKOFF * this.#cost
  }

  /**
   * A process that could not be inspected may have watches. It still gets the events of single files, and is told that
   * a directory has changed.
   */
  #drop(pending: Pending, { nodes: watched, isComplete }: WatchScan): boolean {
    const { queue, nodes } = this.#host
    const { dirs, subjects } = this.#host.concerned(pending)
    if (!watched || [...dirs, ...subjects].some((ino) => watched.has(nodes.nodeOf(ino)))) return false
    if (!isComplete && pending.event?.type !== 'created' && subjects.some((ino) => nodes.knows(ino))) return false
    if (!isComplete) for (const dir of dirs) this.#host.summarize(dir)
    queue.delete(pending)
    return true
  }
}
