/**
 * Bytes of files that an fsync has put into the redo file as they were written, ahead of the content op that will have them. They are
 * replayed after a crash unless such an op came first.
 *
 * Records of the redo file are numbered. A content op says up to which record it has what was written to its file.
 */
import type { Time } from '../clock.js'

export interface JournaledWrite {
  ino: number
  pieces: { off: number; data: Buffer }[]
  mtime: Time
  ctime: Time
}

/** Up to record `upTo`, the tree has what was written to the file. */
export interface Covered {
  ino: number
  upTo: number
}

/** As of a commit: all records after `last` are needed, and before that those of some files. In the index, as JSON. */
interface State {
  last: number
  still: [ino: number, after: number][]
}

export class JournaledWrites {
  /** Files with writes that no content op has yet: up to which record one has, and the file's last. */
  readonly #files = new Map<number, { upTo: number; last: number }>()

  /** Record `number` has bytes of the file. */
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

  /** By their numbers. */
  get files(): number[] {
    return [...this.#files.keys()]
  }

  has(ino: number): boolean {
    return this.#files.has(ino)
  }

  /** The file is gone, and nobody misses its bytes. */
  drop(ino: number): void {
    this.#files.delete(ino)
  }

  get isEmpty(): boolean {
    return this.#files.size === 0
  }

  /** Nothing up to this record is needed. `last`: the newest one. */
  doneTo(last: number): number {
    let done = last
    for (const { upTo } of this.#files.values()) done = Math.min(done, upTo)
    return done
  }

  state(last: number): string {
    const state: State = { last, still: [...this.#files].map(([ino, { upTo }]) => [ino, upTo]) }
    return JSON.stringify(state)
  }
}

/** Gathers from the records of a crashed session, in their order, what the tree lacks. */
export class LostWrites {
  /** The last record before the commit that the index has. */
  readonly last: number
  readonly #still: ReadonlyMap<number, number>
  #writes: { write: JournaledWrite; number: number }[] = []

  /** `state`: as JournaledWrites.state gave it at that commit. */
  constructor(state: string | undefined) {
    const { last, still } = state ? (JSON.parse(state) as State) : { last: 0, still: [] }
    this.last = last
    this.#still = new Map(still)
  }

  add(write: JournaledWrite, number: number): void {
    if (number > (this.#still.get(write.ino) ?? this.last)) this.#writes.push({ write, number })
  }

  cover({ ino, upTo }: Covered): void {
    this.#writes = this.#writes.filter(({ write, number }) => write.ino !== ino || number > upTo)
  }

  get all(): JournaledWrite[] {
    return this.#writes.map(({ write }) => write)
  }
}
