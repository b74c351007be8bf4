/**
 * Lets the move of a directory take along only what belongs to it (docs/internals/merging.md, "Namesake folders").
 *
 * A merge unites directories that get one name. If a device moves its directory without knowing that, the union is taken
 * apart first, with all its subdirectories. These rules apply only to ops with the mark `merge-4`.
 */
import type { Time } from '../../clock.js'
import { INO_HIGH, type RenameOp } from '../../log/ops.js'
import { endClashes, type Parted } from './clashes.js'
import { OwnAttributes } from './own-attributes.js'
import { markOf, placementsOf, wasRemoved } from './placements.js'
import { Sides, type Side } from './sides.js'
import type { Conflict, Entry, MergeInode, MergeState, Place } from './state.js'
import type { MergeSteps } from './steps.js'
import { keepUnionPrivacy } from './union-privacy.js'

/** The namesake of a moved directory waits under a conflict name until `place` is free. */
export interface Waiting {
  halves: Halves
  place: Place
  /** The unseen ops that have relied on the permissions of a union. */
  reliances: Set<number>
}

/** A united directory that has become two, of which `united` has all names at first. */
interface Halves {
  sides: Sides
  united: MergeInode
  dirs: Record<Side, MergeInode>
  /** The union was listed as a conflict copy. */
  conflict: Conflict | undefined
  attributes: OwnAttributes
}

interface Target {
  dir: MergeInode
  name: Buffer
}

const BOTH: Side[] = ['moved', 'left']

export class MergeNamesakes {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** Before a rename: separates the directories that it moves from the namesakes that its device did not know. */
  separate(op: RenameOp, id: number): Waiting[] {
    const state = this.#state
    if (!state.isMerge4) return []
    const moved = op.exchange ? [op.ino, op.over] : [op.ino]
    const known = new Set([...moved, ...(op.rules?.aliases ?? [])])
    return moved.flatMap((ino) => {
      const dir = state.linked(ino)
      if (!dir?.isDir) return []
      const numbers = [dir.ino, ...state.aliasesOf(dir.ino)]
      const sides = new Sides(state, new Map(numbers.map((one) => [one, known.has(one) ? 'moved' : 'left'])))
      if (!sides.areBothTaken) return []
      const place = state.placeOf(dir)!
      // A device that knew of the union has made the same move.
      const isThere = !op.exchange && place.parent === state.resolve(op.newParent) && place.name.equals(op.newName)
      return isThere ? [] : this.#separate(dir, sides, place, id, op.time)
    })
  }

  /** After the rename: gives a namesake the name that the move has freed. */
  settle({ halves, place, reliances }: Waiting, id: number, time: Time): void {
    const state = this.#state
    for (const op of reliances) keepUnionPrivacy(state, state.opOf(op))
    const [dir, parent] = [halves.dirs.left, state.get(place.parent)!]
    if (dir.nlink === 0) return
    if (!state.at(parent, place.name)) {
      const aside = state.placeOf(dir)!
      this.#move({ ...aside, ino: dir.ino }, parent, { dir: parent, name: place.name }, time)
      state.setConflict(dir.ino, halves.conflict ?? null)
    }
    this.#removeIfAbandoned(halves, 'left', id, time)
  }

  #separate(united: MergeInode, sides: Sides, place: Place, id: number, time: Time): Waiting {
    const state = this.#state
    const parent = state.get(place.parent)!
    const aside = this.#steps.names.conflictName(parent, place.name, Math.floor(id / INO_HIGH), time)
    const top = this.#halve(united, sides, time)
    const places = { moved: { dir: parent, name: place.name }, left: { dir: parent, name: aside } }
    this.#place(top, place, places, time)
    state.setConflict(top.dirs.left.ino, { of: top.dirs.moved.ino, op: id })
    const all = [top]
    for (const halves of all) for (const below of this.#distribute(halves, time)) all.push(below)
    for (const halves of all.slice(1).reverse())
      for (const side of BOTH) this.#removeIfAbandoned(halves, side, id, time)
    const reliances = all.flatMap(({ dirs }) => BOTH.flatMap((side) => state.unseenReliances(dirs[side].ino)))
    return { halves: top, place, reliances: new Set(reliances) }
  }

  /** Makes an alias a directory again, which has no name yet. */
  #halve(united: MergeInode, sides: Sides, time: Time): Halves {
    const state = this.#state
    const kept = sides.numbers.get(united.ino)!
    const attributes = new OwnAttributes(state, sides, united)
    const [ino, ...aliases] = attributes.numbersOn(kept === 'moved' ? 'left' : 'moved')
    state.redirect(ino, 0)
    for (const alias of aliases) state.redirect(alias, ino)
    for (const alias of sides.numbersOn(kept).slice(1)) state.redirect(alias, united.ino)
    const dir = state.add(ino, time)
    dir.mode = united.mode
    const conflict = state.conflictOf(united.ino)
    if (conflict) state.setConflict(ino, conflict)
    const dirs = kept === 'moved' ? { moved: united, left: dir } : { moved: dir, left: united }
    return { sides, united, dirs, conflict, attributes }
  }

  /** Gives the halves their names and attributes. `former` is the name of the union. */
  #place({ united, dirs, attributes }: Halves, former: Place, places: Record<Side, Target>, time: Time): void {
    const state = this.#state
    const [kept, added] = dirs.moved === united ? BOTH : BOTH.toReversed()
    this.#move({ ...former, ino: united.ino }, state.get(former.parent)!, places[kept], time)
    const { dir, name } = places[added]
    // Its own device must have seen the mark, or could not remove it.
    const mark = former.op < 0 ? former.op : markOf(placementsOf(state, dirs[added].ino).at(-1))
    state.name(dirs[added], dir, name, mark, time)
    state.stamp(dir, time)
    for (const side of BOTH) attributes.restore(dirs[side], side, time)
  }

  /** Moves the names of one side into the new directory. Returns the subdirectories that had to be halved. */
  #distribute({ sides, united, dirs }: Halves, time: Time): Halves[] {
    const state = this.#state
    const halved: Halves[] = []
    const parted = state.entriesOf(united).map((entry): Parted => {
      const { name } = entry
      const inode = state.get(entry.ino)!
      const below = inode.isDir ? sides.below(inode.ino, entry.op) : undefined
      const side = sides.of(entry.ino, entry.op)
      if (below?.areBothTaken) {
        const halves = this.#halve(inode, below, time)
        const places = { moved: { dir: dirs.moved, name }, left: { dir: dirs.left, name } }
        this.#place(halves, { ...entry, parent: united.ino }, places, time)
        halved.push(halves)
      } else this.#move(entry, united, { dir: dirs[side], name }, time)
      return { ...entry, side }
    })
    endClashes(state, this.#steps, { sides, united, dirs, parted }, time)
    return halved
  }

  #move(entry: Entry, from: MergeInode, { dir: to, name }: Target, time: Time): void {
    const state = this.#state
    if (from === to && name.equals(entry.name)) return
    state.take(from, entry.name)
    state.put(to, name, entry.ino, entry.op, null)
    state.moved(state.get(entry.ino)!, from, to, time)
    for (const dir of [from, to]) state.stamp(dir, time)
  }

  /** Repeats the removal of a directory, which the names of its namesake had prevented. */
  #removeIfAbandoned({ sides, dirs }: Halves, side: Side, id: number, time: Time): void {
    const state = this.#state
    const dir = dirs[side]
    if (!sides.numbersOn(side).every((ino) => wasRemoved(state, ino)) || !state.isEmptyDir(dir.ino)) return
    const { parent, name } = state.placeOf(dir)!
    state.unname(state.get(parent)!, name, dir, id, time)
    state.stamp(state.get(parent)!, time)
  }
}
