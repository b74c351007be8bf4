/**
 * Collects what an op looks at while it is applied. `Rows` reports every lookup here, so a merge rule cannot read
 * anything without it becoming part of the op's footprint (order/causal/footprints.ts).
 */

/** These numbers are stored. */
export const USE = {
  /** An inode with all that belongs to it, except for the names, times and link count of a directory. */
  read: 0,
  /** The same, exclusively. This includes the set of its names, its entries and its conflict copies. */
  write: 1,
  /** A name, by 48 bits of its key. */
  name: 2,
  /** A directory whose names have changed. The undo record has its former times. */
  times: 3,
  /** Such a directory, if the op has left its times as they were. */
  keptTimes: 4,
  /** The answer to whether an entry is before the horizon, by its first op. 0 stands for the op's own entry. */
  beforeHorizon: 5,
  afterHorizon: 6,
} as const
export type UseKind = (typeof USE)[keyof typeof USE]

/** A kind and its subject in one number. */
export type Use = number

const KINDS = 8
/** Duplicates are harmless, so the search for them is short. */
const RECENT_USES = 12

export const useOf = (kind: UseKind, subject: number): Use => subject * KINDS + kind
export const kindOfUse = (use: Use): UseKind => (use % KINDS) as UseKind
export const subjectOf = (use: Use): number => Math.floor(use / KINDS)
export const subjectOfName = (key: Buffer): number => key.readUIntLE(0, 6)

export class Uses {
  readonly all: Use[] = []
  /** The directories whose times the op has set. */
  readonly stamped: number[] = []

  add(kind: UseKind, subject: number): void {
    const use = useOf(kind, subject)
    if (!this.all.includes(use, -RECENT_USES)) this.all.push(use)
  }

  read(ino: number): void {
    if (ino > 0) this.add(USE.read, ino)
  }

  write(ino: number): void {
    if (ino <= 0) return
    const at = this.all.indexOf(useOf(USE.read, ino), -RECENT_USES)
    if (at >= 0) this.all.splice(at, 1)
    this.add(USE.write, ino)
  }

  name(key: Buffer): void {
    this.add(USE.name, subjectOfName(key))
  }
}
