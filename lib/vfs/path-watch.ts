/**
 * Implements DriveApi.watch. A watch belongs to a path, so it goes on when the file or folder there is replaced. The
 * path is resolved once, and symlinks are not followed afterwards: they could lead out of a token's folder.
 */
import type { Watch } from '../api.js'
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { WatchBuffer } from '../node-fs/watch-buffer.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { NameFinder } from './name-finder.js'
import type { Posix } from './posix.js'
import { entriesOf, isNameEvent, type Entry, type TreeEvent } from './tree-events.js'

const SLASH = Buffer.from('/')

interface PathWatchHost {
  readonly tree: Tree
  readonly posix: Pick<Posix, 'watchers' | 'systemFolder'>
}

/** Watches `inode`, which was found as `name` in `parent`. */
export function watchPath(
  host: PathWatchHost,
  found: { parent: Inode; name: Buffer; inode: Inode },
  isRecursive: boolean,
): Watch {
  return new PathWatch(host, found, isRecursive).buffer
}

class PathWatch {
  readonly buffer: WatchBuffer
  readonly #host: PathWatchHost
  readonly #finder: NameFinder
  readonly #isRecursive: boolean
  readonly #names: Buffer[]
  /** The inode at the path, or 0. */
  #top: number
  /** The inodes whose change is yet to be reported. Their names are looked for together. */
  readonly #changed = new Set<number>()
  #isNaming = false

  constructor(host: PathWatchHost, { parent, name, inode }: Parameters<typeof watchPath>[1], isRecursive: boolean) {
    this.#host = host
    this.#finder = new NameFinder(host.tree)
    this.#isRecursive = isRecursive
    this.#names = inode.isDir ? this.#namesTo(inode.ino, ROOT_INO)! : [...this.#namesTo(parent.ino, ROOT_INO)!, name]
    this.#top = this.#resolve()
    const unwatch = host.posix.watchers.add({
      entryChanged() {},
      inodeChanged() {},
      happened: (events) => this.#happened(events),
      ended: () => this.buffer.fail(fail('EBADF', 'the drive was closed')),
    })
    this.buffer = new WatchBuffer(unwatch)
  }

  #happened(events: readonly TreeEvent[]): void {
    const { tree } = this.#host
    const former = tree.rows.resolve(this.#top)
    this.#top = this.#resolve()
    // A folder that was removed is reported with its contents. One that was moved away is not.
    const tops = former !== 0 && !tree.get(former)?.nlink ? [this.#top, former] : [this.#top]
    const removed = new Map<number, Entry>()
    for (const event of events) if (event.type === 'removed' && event.isDir) removed.set(event.ino, event.at)
    for (const event of events) {
      if (isNameEvent(event)) {
        if (event.type !== 'removed') this.#finder.note(event.ino, event.at)
        for (const at of entriesOf(event)) for (const top of tops) this.#report('rename', at, top, removed)
      } else if (event.type !== 'closed') this.#noteChange(event.ino)
    }
    if (this.#top !== former) this.buffer.push({ type: 'rename', name: this.#names.at(-1)! })
  }

  #noteChange(ino: number): void {
    const inode = this.#host.tree.get(ino)
    if (!inode) return
    if (ino === this.#top) {
      if (!inode.isDir) this.buffer.push({ type: 'change', name: this.#names.at(-1)! })
    } else if (this.#isWatched(inode.parent, this.#top)) {
      this.#changed.add(ino)
      if (!this.#isNaming) this.#reportChanges().catch((error: Error) => this.buffer.fail(error))
    }
  }

  async #reportChanges(): Promise<void> {
    this.#isNaming = true
    await Promise.resolve()
    const pause = slicer()
    for (const ino of this.#changed) {
      if (!this.buffer.isOpen) break
      this.#changed.delete(ino)
      const inode = this.#host.tree.get(ino)
      const at = inode && this.#finder.entryOf(inode)
      if (at) this.#report('change', at, this.#top)
      const wait = pause()
      if (wait) await wait
    }
    this.#isNaming = false
  }

  #report(type: 'rename' | 'change', at: Entry, top: number, removed?: ReadonlyMap<number, Entry>): void {
    const { tree, posix } = this.#host
    const names = this.#isWatched(at.dir, top, removed) ? this.#namesTo(at.dir, top, removed) : undefined
    if (!names) return
    // Listings omit the folder with the snapshots.
    const root = top === ROOT_INO && posix.systemFolder.ino !== 0 ? tree.get(ROOT_INO) : undefined
    if (root && tree.lookup(root, names[0] ?? at.name) === posix.systemFolder.ino) return
    this.buffer.push({ type, name: Buffer.concat([...names.flatMap((name) => [name, SLASH]), at.name]) })
  }

  /** Whether the entries of `dir` are watched. `removed` has the former names of directories that are gone. */
  #isWatched(dir: number, top: number, removed?: ReadonlyMap<number, Entry>): boolean {
    const seen = new Set<number>()
    for (let at = dir; at !== top; at = removed?.get(at)?.dir ?? this.#host.tree.get(at)?.parent ?? 0) {
      if (!this.#isRecursive || at === 0 || seen.has(at)) return false
      seen.add(at)
    }
    return top !== 0
  }

  /** The names that lead from the directory `top` down to `dir`. */
  #namesTo(dir: number, top: number, removed?: ReadonlyMap<number, Entry>): Buffer[] | undefined {
    const names: Buffer[] = []
    for (let at = dir; at !== top;) {
      const inode = this.#host.tree.get(at)
      const entry = removed?.get(at) ?? (inode && this.#finder.entryOf(inode))
      if (!entry) return undefined
      names.push(entry.name)
      at = entry.dir
    }
    return names.reverse()
  }

  #resolve(): number {
    const { tree } = this.#host
    let ino = ROOT_INO
    for (const name of this.#names) {
      const dir = tree.get(ino)
      ino = dir?.isDir ? tree.lookup(dir, name) : 0
    }
    return ino
  }
}
