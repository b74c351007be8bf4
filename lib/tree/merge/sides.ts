/** Tells to which of two united directories a name belongs, by the directory that its op has named. */
import { isCopyNumber } from './numbers.js'
import { placementsBy, placementsOf, type Placement } from './placements.js'
import type { MergeState } from './state.js'

/** `moved` belongs to the directory that an op moves, and `left` to its namesakes. */
export type Side = 'moved' | 'left'

export class Sides {
  /** The directory's own number, and then its aliases. */
  readonly numbers: ReadonlyMap<number, Side>
  readonly #state: MergeState

  constructor(state: MergeState, numbers: ReadonlyMap<number, Side>) {
    this.#state = state
    this.numbers = numbers
  }

  /** `mark` is the `op` of the name's Place. It tells the hard links of a file apart. */
  of(ino: number, mark = 0): Side {
    const state = this.#state
    const conflict = state.conflictOf(ino)
    const original = isCopyNumber(ino) ? conflict?.of : undefined
    // The mark of a displaced file is the op of its rival, which may be on the other side.
    const marked = this.#here(placementsBy(state.opOf(Math.abs(mark)), 0)).find((one) => one.ino !== conflict?.of)
    const placement = this.placementOf(ino, mark) ?? (original ? this.placementOf(original) : marked)
    return placement ? this.numbers.get(placement.parent)! : this.#elder()
  }

  /** The sides of a subdirectory, which may have been united too. */
  below(dir: number, mark: number): Sides {
    const numbers = [dir, ...this.#state.aliasesOf(dir)]
    return new Sides(this.#state, new Map(numbers.map((ino) => [ino, this.of(ino, ino === dir ? mark : 0)])))
  }

  /** The op that has put `ino` into this directory, unless that is before the horizon. */
  placementOf(ino: number, mark = 0): Placement | undefined {
    const all = this.#here(placementsOf(this.#state, ino))
    return all.find(({ id }) => id === Math.abs(mark)) ?? all.at(-1)
  }

  /** The placements in this directory, in their order. */
  placements(): Placement[] {
    const state = this.#state
    const ids = new Set([...this.numbers.keys()].flatMap((dir) => state.namingsIn(dir)))
    return this.#here([...ids].sort((a, b) => state.compare(a, b)).flatMap((id) => placementsBy(state.opOf(id), id)))
  }

  numbersOn(side: Side): number[] {
    return [...this.numbers].flatMap(([ino, its]) => (its === side ? ino : []))
  }

  get areBothTaken(): boolean {
    return new Set(this.numbers.values()).size > 1
  }

  #here(placements: Placement[]): Placement[] {
    return placements.filter(({ parent }) => this.numbers.has(parent))
  }

  /** A name from before the horizon is in the directory that existed then. The other one has replaced that. */
  #elder(): Side {
    const isOld = (ino: number): boolean => !placementsOf(this.#state, ino).some(({ isCreation }) => isCreation)
    return this.numbersOn('moved').some(isOld) ? 'moved' : 'left'
  }
}
