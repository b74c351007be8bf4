/** The interface between the soak and each kind of program. */
import type { Member } from '../../helpers/member.js'
import type { Dice } from './dice.js'

/** One use of a program. `tag` is unique in the run, and marks what the step writes. */
export interface Step {
  member: Member
  dice: Dice
  tag: string
  note(text: string): void
}

/** The drive at the end, copied to a local folder. */
export interface Outcome {
  dir: string
  /** All files, relative to `dir`. */
  files: string[]
  /** The files that `dfs conflicts` lists as conflict copies. */
  copies: ReadonlySet<string>
}

export interface Verdict {
  /** How many commits or texts had to be found. */
  checked: number
  faults: string[]
}

export interface App {
  readonly name: string
  /** Creates the program's files on a mount. */
  prepare(member: Member, dice: Dice): Promise<void>
  /** Throws if the program fails. That is no fault by itself, since devices fail under it. */
  use(step: Step): Promise<void>
  /** Ends the programs that are still open on a device. */
  quit?(member: Member): Promise<void>
  check(outcome: Outcome): Promise<Verdict>
}
