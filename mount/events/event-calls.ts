/**
 * Chooses the system calls that raise each event. They use placeholders where possible. A real node is needed for the
 * events of a watch on the inode itself, so it is used if the kernel holds the inode.
 */
import { ROOT_INO, type Inode } from '../../lib/tree/inode.js'
import type { Tree } from '../../lib/tree/tree.js'
import type { NameFinder } from '../../lib/vfs/name-finder.js'
import { entriesOf, keyOf, type Entry, type NameEvent, type Subject } from '../../lib/vfs/tree-events.js'
import type { Notifier } from '../operations.js'
import type { Pending } from './event-queue.js'
import { KnownWatches } from './known-watches.js'
import type { CallKind, ReplayCall, Replayer, Route, Shown } from './replay.js'
import type { KnownNodes, Routes } from './routes.js'

/** A listing can put a name back into the kernel's cache between an invalidation and the call. */
const MAX_TRIES = 5
const EXECUTABLE = 0o111
const ROOT: Entry = { dir: ROOT_INO, name: Buffer.from('.') }

const absent = (): undefined => undefined
const placeholderOf = (isDir: boolean) => (): Shown => (isDir ? 'directory' : 'file')

export interface EventCallsHost {
  readonly tree: Tree
  readonly nodes: KnownNodes
  readonly finder: NameFinder
  readonly routes: Routes
  readonly notifier: Notifier
  readonly replayer: Replayer
  /** Once the mount has ended, the tree may be closed too. */
  isClosed(): boolean
  /** Raises IN_ATTRIB for the inode in place of an event that was dropped. */
  summarize(ino: number): void
}

export class EventCalls {
  readonly #host: EventCallsHost
  readonly #watches: KnownWatches

  constructor(host: EventCallsHost) {
    this.#host = host
    this.#watches = new KnownWatches(host.replayer)
  }

  async raise(pending: Pending): Promise<void> {
    const { event, changes } = pending
    if (!event) return this.#changed(pending)
    if (event.type === 'moved') await this.#moved(event)
    else if (event.type === 'removed') await this.#removed(event.at, event)
    else await this.#created(event.at, event, changes)
    for (const entry of entriesOf(event)) await this.#restore(entry)
  }

  async #created(at: Entry, { ino, isDir }: Subject, changes?: Pending['changes']): Promise<void> {
    const { nodes } = this.#host
    const kind = isDir ? 'mkdir' : changes?.has('closed') ? 'create' : 'mknod'
    const plain = (): ReplayCall | undefined => this.#plain(kind, at, absent)
    // A program may be working in the directory already.
    const made = (): number | undefined => (this.#isHeldAt(ino, at) ? nodes.nodeOf(ino) : undefined)
    const real = (): ReplayCall | undefined => {
      const call = isDir && made() !== undefined ? plain() : undefined
      return call && { ...call, made }
    }
    if (isDir && (await this.#withoutDetaching(kind, at, absent))) return
    if (!(await this.#call(real))) await this.#call(plain)
    if (kind === 'mknod' && changes?.has('modified')) await this.#call(() => this.#plain('modify', at))
  }

  async #removed(at: Entry, { ino, isDir }: Subject): Promise<void> {
    const { routes } = this.#host
    // After an rmdir the kernel refuses to use the inode ever again, but merging may bring the directory back.
    if (isDir) await this.#vanished(ino, at.dir)
    const real = (): ReplayCall | undefined =>
      routes.isGone(ino) ? this.#plain('unlink', at, routes.ifGone(ino)) : undefined
    if (await (isDir ? this.#withoutDetaching('rmdir', at, placeholderOf(true)) : this.#call(real))) return
    await this.#call(() => this.#plain(isDir ? 'rmdir' : 'unlink', at, placeholderOf(isDir)))
  }

  /**
   * A call that makes or removes a name briefly detaches the directory that has it, and getcwd(3) fails below that.
   * Makes the call only if the kernel holds no such directory. Returns false if a watcher needs it all the same.
   */
  async #withoutDetaching(kind: CallKind, at: Entry, show: () => Shown | undefined): Promise<boolean> {
    const isValid = (): boolean => this.#heldDirectory(at) === undefined
    const plan = (): ReplayCall | undefined => {
      const call = isValid() ? this.#plain(kind, at, () => this.#heldDirectory(at) ?? show()) : undefined
      return call && { ...call, isValid }
    }
    if (await this.#call(plan)) return true
    if (isValid()) return false
    const watch = await this.#watches.of(this.#host.nodes.nodeOf(at.dir))
    if (watch === 'unknown') this.#host.summarize(at.dir)
    return watch !== 'watched'
  }

  /** The node of the directory that has a name, if the kernel holds it. */
  #heldDirectory(entry: Entry): number | undefined {
    const { tree, nodes } = this.#host
    const ino = nodes.shownAt(entry)
    return ino !== 0 && nodes.knows(ino) && tree.get(ino)?.isDir ? nodes.nodeOf(ino) : undefined
  }

  async #moved(event: Extract<NameEvent, { type: 'moved' }>): Promise<void> {
    const { nodes, routes } = this.#host
    const { from, at, ino, isDir, replaced } = event
    if (isDir) await this.#vanished(replaced, at.dir)
    // A rename between directories holds a lock of the whole mount. The kernel needs it for the first lookup of a moved
    // directory that it still has under its former name, and fails with ESTALE rather than wait (moved-directories.ts).
    if (from.dir !== at.dir) await nodes.dropFormerNames()
    const rename = (show: () => Shown | undefined): ReplayCall | undefined => {
      const route = routes.to(from, show)
      const target = routes.to(at, isDir ? absent : routes.ifGone(replaced))
      return route && target && !crosses(route, target) ? { kind: 'rename', route, target } : undefined
    }
    // The kernel may go on trusting a real name that it has moved, so the new name must be the true one.
    const isValid = (): boolean => this.#isHeldAt(ino, at) && nodes.shownAt(from) !== ino
    const real = (): ReplayCall | undefined => {
      const node = nodes.nodeOf(ino)
      const call = isValid() ? rename(() => (isValid() ? node : undefined)) : undefined
      return call && !call.route.some(({ dir }) => dir === node) ? { ...call, isValid } : undefined
    }
    if ((await this.#call(real)) || (await this.#call(() => rename(placeholderOf(isDir))))) return
    // One of the directories is gone, or may not be changed by this user.
    await this.#call(() => this.#plain(isDir ? 'rmdir' : 'unlink', from, placeholderOf(isDir)))
    await this.#created(at, event, new Set(['closed']))
  }

  async #changed({ ino, changes, replaced }: Pending): Promise<void> {
    const { tree, nodes, notifier } = this.#host
    const inode = tree.get(ino)
    const at = inode && this.#shownEntry(inode)
    if (!at) return
    const isHeld = nodes.knows(ino)
    const { isDir, mode } = inode
    const raise = (kind: CallKind, show?: () => Shown): Promise<boolean> =>
      this.#call(() => this.#plain(kind, at, show))
    for (let kind of callsFor(changes)) {
      // A program cannot be started while it is open for writing (ETXTBSY).
      const mayOpen = (mode & EXECUTABLE) === 0 || kind === 'modify' || kind === 'touch'
      if (isHeld && mayOpen && (await raise(kind))) continue
      // That also fails for a read-only file, and for a file of another user. The directory can still be told.
      if (isHeld && isDir) continue
      if (isHeld && kind === 'write' && (await raise('modify'))) kind = 'close'
      if (isHeld) {
        notifier.invalEntry(nodes.nodeOf(at.dir), at.name)
        await notifier.drained()
      }
      await raise(kind, placeholderOf(isDir))
    }
    await this.#vanished(replaced, at.dir)
  }

  /** While a former version is shown in place of a file, there is nothing new to see. Its end raises the event. */
  #shownEntry(inode: Inode): Entry | undefined {
    if (inode.ino === ROOT_INO) return ROOT
    const at = this.#host.finder.entryOf(inode)
    return at && this.#host.nodes.shownAt(at) === inode.ino ? at : undefined
  }

  /** Raises IN_DELETE_SELF, which the kernel does when it drops a name of an inode whose link count is 0. */
  async #vanished(ino: number, formerParent: number): Promise<void> {
    const { routes } = this.#host
    await this.#call(() => {
      const route = routes.isGone(ino) ? routes.toVanishing(ino, formerParent) : undefined
      return route && { kind: 'lookTwice', route }
    })
  }

  /** A call may have detached the real directory of that name, and getcwd(3) fails below it until it is looked up. */
  async #restore(entry: Entry): Promise<void> {
    await this.#call(() => (this.#heldDirectory(entry) === undefined ? undefined : this.#plain('look', entry)))
  }

  #isHeldAt(ino: number, at: Entry): boolean {
    const { nodes } = this.#host
    return nodes.knows(ino) && nodes.shownAt(at) === ino
  }

  #plain(kind: CallKind, at: Entry, show?: () => Shown | undefined): ReplayCall | undefined {
    const route = this.#host.routes.to(at, show)
    return route && { kind, route }
  }

  /** Makes the call that `plan` returns for the current state, if any. Returns whether it succeeded. */
  async #call(plan: () => ReplayCall | undefined): Promise<boolean> {
    const { nodes, notifier, replayer } = this.#host
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const call = this.#host.isClosed() ? undefined : plan()
      if (!call) return false
      const outcome = await replayer.replay(call, (node) => nodes.hold(node))
      if (outcome.state !== 'cached') return outcome.state === 'done'
      // Dropping the name would detach a directory for a call that is no longer wanted.
      if (call.isValid?.() === false) return false
      notifier.invalEntry(outcome.entry.dir, outcome.entry.name)
      await notifier.drained()
    }
    return false
  }
}

function callsFor(changes: Pending['changes']): CallKind[] {
  const kinds: CallKind[] = []
  if (changes.has('modified')) kinds.push(changes.has('closed') ? 'write' : 'modify')
  else if (changes.has('closed')) kinds.push('close')
  if (changes.has('attributes')) kinds.push('touch')
  return kinds
}

/** Whether one route leads through the last name of the other, which cannot be shown as two things at once. */
function crosses(a: Route, b: Route): boolean {
  const passes = (route: Route, other: Route): boolean => route.map(keyOf).includes(keyOf(other.at(-1)!))
  return passes(a, b) || passes(b, a)
}
