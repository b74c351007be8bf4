/** Tracks which records of the intent ring have changes to files that no content op contains yet. */
import type { Place } from './ring.js'

/** The records of one file that are needed. */
export interface FileChanges {
  /** The file's number in the records. It differs from `ino` after a renumbering. */
  readonly file: number
  ino: number
  from: Place
  last: number
  /** During a replay, the first record that the file does not have yet. */
  replaying?: Place | undefined
}

/** The changes of a file in the records before `place`. */
export interface Mark {
  readonly changes: FileChanges
  readonly place: Place
}

export class UnflushedChanges {
  readonly #byIno = new Map<number, FileChanges>()
  /** The former numbers of renumbered files. */
  readonly #former = new Set<number>()

  get all(): Iterable<FileChanges> {
    return this.#byIno.values()
  }

  has(ino: number): boolean {
    return this.#byIno.has(ino)
  }

  /** A number in the records stands for one file until all of its records are covered. */
  mayRecord(ino: number): boolean {
    return this.#former.size === 0 || (!this.#former.has(ino) && (this.#byIno.get(ino)?.file ?? ino) === ino)
  }

  add(ino: number, place: Place): void {
    const changes = this.#byIno.get(ino)
    if (changes) changes.last = place.number
    else this.#byIno.set(ino, { file: ino, ino, from: place, last: place.number, replaying: undefined })
  }

  /** Takes over the records of a previous session. */
  inherit(changes: FileChanges): void {
    this.#byIno.set(changes.ino, changes)
    if (changes.file !== changes.ino) this.#former.add(changes.file)
  }

  /** `next` is the place of the next record. */
  mark(ino: number, next: Place): Mark | undefined {
    const changes = this.#byIno.get(ino)
    return changes && { changes, place: changes.replaying ?? next }
  }

  /** Returns whether this has covered the last of the file's records. */
  cover({ changes, place }: Mark): boolean {
    if (this.#byIno.get(changes.ino) !== changes) return false
    if (changes.last < place.number) return this.drop(changes.ino)
    if (place.number > changes.from.number) changes.from = place
    return false
  }

  /** Returns whether the file had records. */
  drop(ino: number): boolean {
    if (this.#former.size > 0) this.#former.delete(this.#byIno.get(ino)?.file ?? 0)
    return this.#byIno.delete(ino)
  }

  /** Returns whether the file has records. */
  renumber(ino: number, to: number): boolean {
    const changes = this.#byIno.get(ino)
    if (!changes) return false
    this.drop(ino)
    changes.ino = to
    this.inherit(changes)
    return true
  }

  /** The first record that is needed. */
  oldest(): Place | undefined {
    let oldest: Place | undefined
    for (const { from } of this.#byIno.values()) if (from.number < (oldest?.number ?? Infinity)) oldest = from
    return oldest
  }

  list(): [file: number, from: number, ino: number][] {
    return [...this.#byIno.values()].map(({ file, from, ino }) => [file, from.number, ino])
  }
}
