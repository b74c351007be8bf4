/**
 * Raises inotify events on one mount for the changes that were not made through it (docs/reference/events.md).
 *
 * A watch keeps its inode in the kernel, so only events for inodes that the kernel holds are replayed. They are raised
 * one at a time, each after the kernel's caches have been invalidated, so that a watcher finds what it is told of.
 */
import type { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { NameFinder } from '../../lib/vfs/name-finder.js'
import { currentState, entriesOf, isNameEvent, written } from '../../lib/vfs/tree-events.js'
import type { Entry, NameEvent, TreeEvent } from '../../lib/vfs/tree-events.js'
import type { Notifier } from '../operations.js'
import { EventCalls } from './event-calls.js'
import { EventQueue, type Pending } from './event-queue.js'
import { FloodFilter, type Concerned } from './flood-filter.js'
import type { Replayer } from './replay.js'
import { Routes, type KnownNodes } from './routes.js'

/** Four times inotify's default queue. Further events are replaced by one IN_ATTRIB for each inode that they concern. */
const MAX_PENDING = 65_536

type EventsDrive = Pick<Drive, 'posix' | 'tree' | 'tasks'>

export class MountEvents {
  readonly #drive: EventsDrive
  readonly #nodes: KnownNodes
  readonly #notifier: Notifier
  readonly #finder: NameFinder
  readonly #routes: Routes
  readonly #calls: EventCalls
  readonly #floods: FloodFilter
  readonly #queue = new EventQueue()
  /** The inodes whose events were dropped, and that get one IN_ATTRIB instead. */
  readonly #summarized = new Set<number>()
  /** The modification time that each moved file had when the move was reported. */
  readonly #movedAt = new WeakMap<NameEvent, string | undefined>()
  #state: 'idle' | 'running' | 'closed' = 'idle'

  constructor(drive: EventsDrive, nodes: KnownNodes, notifier: Notifier, replayer: Replayer) {
    const { tree } = drive
    this.#drive = drive
    this.#nodes = nodes
    this.#notifier = notifier
    const finder = (this.#finder = new NameFinder(tree))
    const routes = (this.#routes = new Routes(tree, nodes, finder))
    const isClosed = (): boolean => this.#isClosed
    const summarize = (ino: number): void => void this.#summarized.add(ino)
    this.#calls = new EventCalls({ tree, nodes, finder, routes, notifier, replayer, isClosed, summarize })
    this.#floods = new FloodFilter({
      queue: this.#queue,
      notifier,
      replayer,
      nodes,
      concerned: ({ ino, event, replaced }) => this.#concerned(event ?? { type: 'modified', ino, replaced }),
      summarize,
      isClosed,
    })
  }

  get #isClosed(): boolean {
    return this.#state === 'closed'
  }

  add(events: readonly TreeEvent[]): void {
    for (const event of events) this.#add(event)
    if (this.#state !== 'idle' || this.#queue.size === 0) return
    this.#state = 'running'
    // The caller may be in the middle of a change, and may have more to report.
    setImmediate(() => void this.#drive.tasks.track('events', () => this.#run()))
  }

  close(): void {
    this.#state = 'closed'
  }

  #add(event: TreeEvent): void {
    const { dirs, subjects } = this.#concerned(event)
    const known = [...dirs, ...subjects].filter((ino) => this.#nodes.knows(ino))
    if (known.length === 0 || this.#isHidden(event)) return
    if (event.type === 'removed' && event.isDir) this.#routes.removed(event.ino, event.at.dir)
    if (this.#queue.size >= MAX_PENDING) {
      for (const ino of known) this.#summarized.add(ino)
      return
    }
    if (event.type === 'closed' && event.isRemote && this.#drive.posix.watchers.unfinished.has(event.ino)) return
    if (isNameEvent(event) && event.type !== 'removed') this.#finder.note(event.ino, event.at)
    if (event.type === 'moved') this.#movedAt.set(event, this.#stampOf(event.ino))
    this.#queue.add(event)
  }

  async #run(): Promise<void> {
    while (!this.#isClosed && this.#queue.size + this.#summarized.size > 0) {
      try {
        if (this.#queue.size === 0 && !this.#floods.isHolding) await this.#raiseSummaries()
        else await (this.#floods.check() ?? this.#raise(this.#queue.take()))
      } catch (error) {
        // If the store has stopped or is damaged, programs learn that from their own calls.
        this.#drive.tasks.fail('events', error)
        if (this.#drive.tasks.isSuspended('events')) break
      }
    }
    if (!this.#isClosed) this.#state = 'idle'
  }

  async #raiseSummaries(): Promise<void> {
    for (const ino of this.#summarized) {
      if (this.#isClosed || this.#queue.size > 0) return
      this.#summarized.delete(ino)
      if (this.#nodes.knows(ino))
        await this.#raise({ ino, event: undefined, changes: new Set(['attributes']), replaced: 0 })
    }
  }

  async #raise(pending: Pending | undefined): Promise<void> {
    if (!pending) return
    await this.#notifier.drained()
    if (!this.#isClosed) await this.#calls.raise(pending)
    if (!this.#isClosed && pending.event) this.#correct(pending.event)
  }

  /**
   * A program on this mount may have changed the same name while the event was waiting. Watchers have then had the two
   * events in the wrong order, so they are told the current state once more.
   */
  #correct(event: NameEvent): void {
    const { tree } = this.#drive
    const check = (at: Entry, told: number): void => {
      const dir = tree.get(at.dir)
      if (!dir?.nlink || this.#queue.hasName(at)) return
      const now = tree.lookup(dir, at.name)
      if (now === tree.rows.resolve(told)) {
        const isOutdated = now !== 0 && event.type === 'moved' && this.#movedAt.get(event) !== this.#stampOf(now)
        return this.add(isOutdated ? written(now) : [])
      }
      if (told !== 0 && now !== 0) this.add([{ type: 'removed', at, ino: 0, isDir: event.isDir }])
      this.add(currentState(tree, at, event.isDir))
    }
    if (event.type === 'moved') check(event.from, 0)
    check(event.at, event.type === 'removed' ? 0 : event.ino)
  }

  #stampOf(ino: number): string | undefined {
    const inode = this.#drive.tree.get(ino)
    return inode?.isFile ? `${inode.mtime}.${inode.mtimeNs}` : undefined
  }

  #concerned(event: TreeEvent): Concerned {
    const parent = (): number => this.#drive.tree.get(event.ino)?.parent ?? 0
    const dirs = isNameEvent(event) ? entriesOf(event).map(({ dir }) => dir) : [parent()]
    const subjects = [event.ino, ('replaced' in event && event.replaced) || 0]
    return { dirs: dirs.filter((ino) => ino !== 0), subjects: subjects.filter((ino) => ino !== 0) }
  }

  /** The mount shows its own folder in place of /.dfs, and nothing changes in a snapshot. */
  #isHidden(event: TreeEvent): boolean {
    const { posix, tree } = this.#drive
    if (posix.systemFolder.ino === 0) return false
    const inos = isNameEvent(event) ? [event.ino, event.at.dir] : [event.ino]
    return inos.some((ino) => {
      const inode = ino === ROOT_INO ? undefined : tree.get(ino)
      return inode !== undefined && posix.systemFolder.contains(inode)
    })
  }
}
