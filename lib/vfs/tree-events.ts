/** Describes changes to the tree in the terms of inotify(7), for programs that watch folders. */
import type { Tree } from '../tree/tree.js'

/** A name in a directory. */
export interface Entry {
  readonly dir: number
  readonly name: Buffer
}

/** The inode that an event is about. It is 0 if a removed inode is not known. */
export interface Subject {
  readonly ino: number
  readonly isDir: boolean
}

export type NameEvent =
  | (Subject & { readonly type: 'created' | 'removed'; readonly at: Entry })
  /** `replaced` is the inode that had the new name, or 0. */
  | (Subject & { readonly type: 'moved'; readonly from: Entry; readonly at: Entry; readonly replaced: number })

export interface InodeEvent {
  /** 'closed': a writer has finished. */
  readonly type: 'modified' | 'closed' | 'attributes'
  readonly ino: number
  /** The inode that programs were shown in its place until now (StandIns). */
  readonly replaced?: number
  /** Of 'closed': the event does not count if a program on another device is still writing (`Watchers.unfinished`). */
  readonly isRemote?: boolean
}

export type TreeEvent = NameEvent | InodeEvent

export function isNameEvent(event: TreeEvent): event is NameEvent {
  return 'at' in event
}

export function entriesOf(event: NameEvent): Entry[] {
  return event.type === 'moved' ? [event.from, event.at] : [event.at]
}

export function keyOf({ dir, name }: Entry): string {
  return `${dir}/${name.toString('latin1')}`
}

/** The events for new content from a writer that this device cannot see. */
export function written(ino: number): InodeEvent[] {
  return [
    { type: 'modified', ino },
    { type: 'closed', ino, isRemote: true },
  ]
}

/** The events that tell a watcher what a name refers to now, whatever it was told before. */
export function currentState(tree: Tree, at: Entry, wasDir = false): TreeEvent[] {
  const dir = tree.get(at.dir)
  const inode = dir && tree.get(tree.lookup(dir, at.name))
  if (!inode) return [{ type: 'removed', at, ino: 0, isDir: wasDir }]
  const { ino, isDir } = inode
  return [{ type: 'created', at, ino, isDir }, ...(inode.isFile ? written(ino) : [])]
}

export interface EventSink {
  /** Whether anybody would receive a report. */
  isHeard(): boolean
  report(events: readonly TreeEvent[]): void
}

/** Reports the changes of one origin on this device, after they were made. It copies the names that it is given. */
export class EventReporter {
  readonly #host: { readonly tree: Tree }
  readonly #sink: EventSink

  constructor(host: { readonly tree: Tree }, sink: EventSink) {
    this.#host = host
    this.#sink = sink
  }

  created(dir: number, name: Buffer, { ino, isDir }: Subject): void {
    if (this.#sink.isHeard()) this.#sink.report([{ type: 'created', at: entry(dir, name), ino, isDir }])
  }

  removed(dir: number, name: Buffer, ino: number, isDir: boolean): void {
    if (this.#sink.isHeard()) this.#sink.report([{ type: 'removed', at: entry(dir, name), ino, isDir }])
  }

  moved(dir: number, name: Buffer, newDir: number, newName: Buffer, ino: number, replaced = 0): void {
    if (!this.#sink.isHeard() || ino === replaced) return
    const isDir = this.#host.tree.get(ino)?.isDir ?? false
    this.#sink.report([{ type: 'moved', from: entry(dir, name), at: entry(newDir, newName), ino, isDir, replaced }])
  }

  /** The inode `ino` under the first name and the inode `other` under the second have swapped places. */
  exchanged(dir: number, name: Buffer, newDir: number, newName: Buffer, ino: number, other: number): void {
    if (!this.#sink.isHeard() || ino === other) return
    this.removed(newDir, newName, other, this.#host.tree.get(other)?.isDir ?? false)
    this.moved(dir, name, newDir, newName, ino)
    this.rebound(dir, name)
  }

  /** The name refers to another inode now, or a file has lost it. */
  rebound(dir: number, name: Buffer): void {
    if (this.#sink.isHeard()) this.#sink.report(currentState(this.#host.tree, entry(dir, name)))
  }

  changed(type: InodeEvent['type'], ino: number): void {
    if (this.#sink.isHeard()) this.#sink.report([{ type, ino }])
  }

  /** The file has new content, which is complete. For `replaced`, see InodeEvent. */
  written(ino: number, replaced = 0): void {
    if (!this.#sink.isHeard()) return
    this.#sink.report([
      { type: 'modified', ino, replaced },
      { type: 'closed', ino, isRemote: replaced !== 0 },
    ])
  }
}

function entry(dir: number, name: Buffer): Entry {
  return { dir, name: Buffer.from(name) }
}
