/** A model of a program whose files belong together, and the check of what it has left (docs/internals/simulation.md). */
import type { Process } from './process.js'

/** One run of a program. */
export interface Run {
  readonly process: Process
  /** Returns a new name for a piece of work: a transaction, a commit or a pair of files. */
  newTag(): string
  /** The last fsync of this work has returned. */
  synced(tag: string): Promise<void>
}

/** The drive after all devices have synced. */
export interface Outcome {
  readonly process: Process
  /** The files in the unit's folder that can be read. */
  readonly files: readonly string[]
  /** The other files. Some of their content was destroyed with a disk. */
  readonly damaged: readonly string[]
  /** The fsynced work that must have survived. */
  readonly owed: readonly string[]
}

export interface Unit {
  /** The folder that holds the unit and its conflict copies. */
  readonly folder: string
  /** The contents of the new drive, by path in `folder`. Null stands for a folder. */
  readonly initial: Readonly<Record<string, Buffer | string | null>>
  /** Throws a CallError if the program fails. */
  use(run: Run): Promise<void>
  /** Returns the faults. */
  check(outcome: Outcome): Promise<string[]>
}
