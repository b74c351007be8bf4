/** The events of a mount that are waiting to be replayed, in order. Changes of one inode are combined. */
import { entriesOf, isNameEvent, keyOf } from '../../lib/vfs/tree-events.js'
import type { Entry, InodeEvent, NameEvent, TreeEvent } from '../../lib/vfs/tree-events.js'

export interface Pending {
  readonly ino: number
  /** Undefined if only the content or the attributes have changed. */
  readonly event: NameEvent | undefined
  /** Empty if there is an `event`, unless that created a file which was then modified and closed. */
  readonly changes: Set<InodeEvent['type']>
  /** See InodeEvent. */
  replaced: number
}

export class EventQueue {
  readonly #all = new Set<Pending>()
  /** Kept between calls, because a new iterator would have to skip all the deleted items. */
  #cursor: Iterator<Pending, undefined> | undefined
  /** The item to which further changes of an inode are added. */
  readonly #open = new Map<number, Pending>()
  readonly #sealed = new WeakSet<Pending>()
  /** The number of waiting events for each name. */
  readonly #names = new Map<string, number>()

  get size(): number {
    return this.#all.size
  }

  [Symbol.iterator](): Iterator<Pending> {
    return this.#all.values()
  }

  hasName(entry: Entry): boolean {
    return this.#names.has(keyOf(entry))
  }

  add(event: TreeEvent): void {
    if (isNameEvent(event)) this.#addName(event)
    else this.#addChange(event)
  }

  take(): Pending | undefined {
    const next = (this.#cursor ??= this.#all.values()).next().value
    if (next) this.delete(next)
    else this.#cursor = undefined
    return next
  }

  delete(pending: Pending): void {
    if (!this.#all.delete(pending)) return
    if (this.#open.get(pending.ino) === pending) this.#open.delete(pending.ino)
    if (pending.event) this.#count(pending.event, -1)
  }

  /** Keeps later changes apart from the events that are waiting now. */
  seal(): void {
    for (const pending of this.#open.values()) this.#sealed.add(pending)
  }

  #addName(event: NameEvent): void {
    const pending: Pending = { ino: event.ino, event, changes: new Set(), replaced: 0 }
    this.#all.add(pending)
    this.#count(event, 1)
    const open = this.#open.get(event.ino)
    if (open && !open.event) {
      // A change is reported under the inode's current name, so it must follow the event that announces that name.
      this.#all.delete(open)
      this.#all.add(open)
    } else if (event.type === 'created' && !event.isDir) this.#open.set(event.ino, pending)
    else this.#open.delete(event.ino)
  }

  #addChange({ type, ino, replaced = 0 }: InodeEvent): void {
    let pending = this.#open.get(ino)
    if (!pending || this.#sealed.has(pending) || (pending.event && (type === 'attributes' || replaced !== 0))) {
      pending = { ino, event: undefined, changes: new Set(), replaced: 0 }
      this.#all.add(pending)
      this.#open.set(ino, pending)
    }
    pending.changes.add(type)
    pending.replaced ||= replaced
  }

  #count(event: NameEvent, by: number): void {
    for (const key of entriesOf(event).map(keyOf)) {
      const count = (this.#names.get(key) ?? 0) + by
      if (count === 0) this.#names.delete(key)
      else this.#names.set(key, count)
    }
  }
}
