/**
 * File data that an fsync has put into the redo file as it was written, ahead of the content op that will contain it.
 * After a crash the data is replayed, unless that op was recorded first.
 *
 * Records of the redo file are numbered. A content op states up to which record it covers the writes to its file.
 */
import type { Time } from '../clock.js'

export interface JournaledWrite {
  ino: number
  pieces: { off: number; data: Buffer }[]
  mtime: Time
  ctime: Time
}

/** The tree contains the writes to the file up to record `upTo`. */
export interface Covered {
  ino: number
  upTo: number
}

/**
 * The records needed as of a commit: all after `last`, and earlier ones for the files in `still`. Stored in the index
 * as JSON.
 */
interface State {
  last: number
  still: [ino: number, after: number][]
  /** The writes after `last` are appends, whatever their offsets. A drive with other devices journals no others. */
  appends?: true
}

export class JournaledWrites {
  /** Files with writes that no content op covers yet: the last covered record, and the file's last record. */
  readonly #files = new Map<number, { upTo: number; last: number }>()

  /** Notes that record `number` contains data of the file. */
  add(ino: number, number: number): void {
    const file = this.#files.get(ino)
    if (file) file.last = number
    else this.#files.set(ino, { upTo: number - 1, last: number })
  }

  cover({ ino, upTo }: Covered): void {
    const file = this.#files.get(ino)
    if (!file) return
    if (file.last <= upTo) this.#files.delete(ino)
    else file.upTo = Math.max(file.upTo, upTo)
  }

  /** Inode numbers. */
  get files(): number[] {
    return [...this.#files.keys()]
  }

  has(ino: number): boolean {
    return this.#files.has(ino)
  }

  /** Forgets a deleted file, whose data is no longer needed. */
  drop(ino: number): void {
    this.#files.delete(ino)
  }

  get isEmpty(): boolean {
    return this.#files.size === 0
  }

  /** Returns the record up to which none is needed. `last` is the newest record. */
  doneTo(last: number): number {
    let done = last
    for (const { upTo } of this.#files.values()) done = Math.min(done, upTo)
    return done
  }

  state(last: number, areAppends = false): string {
    const state: State = { last, still: [...this.#files].map(([ino, { upTo }]) => [ino, upTo]) }
    return JSON.stringify(areAppends ? { ...state, appends: true } : state)
  }
}

/** Collects the writes that the tree lacks from the records of a crashed session, in order. */
export class LostWrites {
  /** The last record before the index's latest commit. */
  readonly last: number
  readonly #still: ReadonlyMap<number, number>
  readonly #appendsAfter: number
  #writes: { write: JournaledWrite; number: number }[] = []

  /** `state` is the result of JournaledWrites.state at that commit. */
  constructor(state: string | undefined) {
    const { last, still, appends }: State = state ? (JSON.parse(state) as State) : { last: 0, still: [] }
    this.last = last
    this.#appendsAfter = appends ? last : Infinity
    this.#still = new Map(still)
  }

  add(write: JournaledWrite, number: number): void {
    if (number > (this.#still.get(write.ino) ?? this.last)) this.#writes.push({ write, number })
  }

  cover({ ino, upTo }: Covered): void {
    this.#writes = this.#writes.filter(({ write, number }) => write.ino !== ino || number > upTo)
  }

  /** Whether the last write to a file is from record `upTo`, and is the change that gave it this `ctime`. */
  endsWith({ ino, upTo }: Covered, ctime: Time): boolean {
    const last = this.#writes.findLast(({ write }) => write.ino === ino)
    return last?.number === upTo && last.write.ctime.sec === ctime.sec && last.write.ctime.nsec === ctime.nsec
  }

  /** The files whose writes the index lacks since before record `number`, which is not later than `last`. */
  needing(number: number): number[] {
    return [...this.#still].flatMap(([ino, after]) => (after < number ? [ino] : []))
  }

  /** The writes that belong at their offsets. */
  get all(): JournaledWrite[] {
    return this.#writes.filter(({ number }) => number <= this.#appendsAfter).map(({ write }) => write)
  }

  /** For each file, one write with all pieces that belong at its end. */
  get appends(): JournaledWrite[] {
    const files = new Map<number, JournaledWrite>()
    for (const { write } of this.#writes.filter(({ number }) => number > this.#appendsAfter)) {
      const pieces = files.get(write.ino)?.pieces ?? []
      pieces.push(...write.pieces)
      files.set(write.ino, { ...write, pieces })
    }
    return [...files.values()]
  }
}
