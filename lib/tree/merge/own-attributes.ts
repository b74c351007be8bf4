/**
 * Gives a directory that parts from its namesake the attributes that it would have without the union (namesakes.ts). It
 * starts from those of its creation, and repeats the changes that were meant for it.
 */
import type { Time } from '../../clock.js'
import { INO_HIGH, type SetAttrOp, type XattrOp } from '../../log/ops.js'
import { ACL_ACCESS } from '../acl.js'
import { ALL_READERS, closing, readingBits, type Permissions } from '../permissions.js'
import { aclDigest, mergePermissions } from './permission-changes.js'
import { placementsOf } from './placements.js'
import { uniteDirectories, withCeiling } from './privacy.js'
import type { Side, Sides } from './sides.js'
import type { Attributes, MergeInode, MergeState } from './state.js'

const ROOT_UID = 0
const NO_NAME = Buffer.alloc(0)

/** One of the united directories. It has no `creation` if that is before the horizon. */
interface Origin {
  ino: number
  side: Side
  creation: number | undefined
  attributes: Attributes | undefined
}

/** What decides to whom the bits of a mode apply. `acl` is a digest. */
interface Classes {
  uid: number
  gid: number
  acl: number
}

export class OwnAttributes {
  readonly #state: MergeState
  readonly #sides: Sides
  readonly #union: Permissions
  /** Oldest first. */
  readonly #origins: Origin[]
  readonly #changes: number[]

  /** Create it while the directories are still united. */
  constructor(state: MergeState, sides: Sides, united: MergeInode) {
    this.#state = state
    this.#sides = sides
    this.#union = state.permissionsOf(united)
    const numbers = [...sides.numbers.keys()]
    this.#changes = this.#sorted(numbers.flatMap((ino) => state.attributeChangesOf(ino)))
    const origins = [...sides.numbers].map(([ino, side]): Origin => {
      const creation = placementsOf(state, ino).find(({ isCreation }) => isCreation)?.id
      const op = creation === undefined ? undefined : state.opOf(creation)
      const attributes = op?.type === 'create' ? op : state.attributesBefore(ino, this.#concerning(united))
      return { ino, side, creation, attributes }
    })
    const created = origins.filter(({ creation }) => creation).sort((a, b) => state.compare(a.creation!, b.creation!))
    const old = origins.filter(({ creation }) => !creation)
    this.#origins = [...old.filter((one) => one.attributes), ...created, ...old.filter((one) => !one.attributes)]
  }

  /** The numbers of a side, beginning with the one that should be its directory. */
  numbersOn(side: Side): number[] {
    return this.#origins.flatMap((origin) => (origin.side === side ? origin.ino : []))
  }

  /** Call it when the numbers of `side` stand for `dir`, and that has a name. */
  restore(dir: MergeInode, side: Side, time: Time): void {
    const state = this.#state
    const origins = this.#origins.filter((origin) => origin.side === side)
    const first = origins.find(({ ino }) => ino === dir.ino)!
    const unknown = { ...this.#union, mode: closing(this.#union.mode, ALL_READERS), uid: ROOT_UID }
    state.setAttributes(dir, first.attributes ?? unknown)
    dir.flags = withCeiling(dir.flags, 0)

    const others = origins.filter((origin) => origin !== first)
    for (const { creation, attributes } of others) if (!creation && attributes) this.#unite(dir, attributes)
    const unions = new Map(others.flatMap(({ creation, attributes }) => (creation ? [[creation, attributes!]] : [])))
    let namesake = classesOf(this.#origins.find((origin) => origin.side !== side)?.attributes ?? this.#union)
    for (const id of this.#sorted([...unions.keys(), ...this.#changes])) {
      if (unions.has(id)) {
        this.#unite(dir, unions.get(id)!)
        continue
      }
      const op = state.opOf(id) as SetAttrOp | XattrOp
      const [isOwn, isForBoth] = [this.#sides.numbers.get(op.ino) === side, this.#knewUnion(id)]
      if (isOwn) this.#repeat(op, time)
      else if (isForBoth) this.#repeatFrom(namesake, dir, op, time)
      if (!isOwn || isForBoth) namesake = classesAfter(namesake, op)
    }
    if (this.#needsUnionMode(side))
      state.setMode(dir, closing(dir.mode, readingBits(this.#union.mode) & ~this.#union.mode))
  }

  #unite(dir: MergeInode, other: Attributes): void {
    const state = this.#state
    const acl = other.xattrs?.find(([name]) => name.equals(ACL_ACCESS))?.[1]
    if (uniteDirectories(state, dir, { ...other, acl }, NO_NAME)) return
    // Their files are mixed already, and no mode keeps an owner out.
    dir.uid = ROOT_UID
    state.setMode(dir, closing(dir.mode, ALL_READERS))
  }

  #repeat(op: SetAttrOp | XattrOp, ctime: Time): void {
    const state = this.#state
    const change = op.type === 'setattr' ? { ...op, atime: undefined, mtime: undefined, ctime } : { ...op, ctime }
    if (op.formerMode === undefined) state.changeAttributes(change)
    else mergePermissions(state, change, (merged) => state.changeAttributes(merged))
  }

  /** Repeats a change of the union, whose device saw the classes of the `namesake`. Under other classes, a mode admits other users. */
  #repeatFrom(namesake: Classes, dir: MergeInode, op: SetAttrOp | XattrOp, time: Time): void {
    const state = this.#state
    const before = dir.mode
    const change = { ...op, ino: dir.ino }
    if (change.type === 'setattr' && change.uid === namesake.uid) change.uid = undefined
    if (change.type === 'setattr' && change.gid === namesake.gid) change.gid = undefined
    this.#repeat(change, time)
    const [own, seen] = [classesOf(state.permissionsOf(dir)), classesAfter(namesake, op)]
    if (own.uid !== seen.uid || own.gid !== seen.gid || own.acl !== seen.acl)
      state.setMode(dir, closing(dir.mode, ALL_READERS & dir.mode & ~before))
  }

  /** Whether the device of an op had seen a directory of each side, so that the op is meant for both. */
  #knewUnion(id: number): boolean {
    const state = this.#state
    const view = state.viewOf(id)!
    const seen = this.#origins.filter(({ creation }) => creation === undefined || view.sees(creation))
    // A device that has replaced an old directory has seen both, but not as one.
    const isReplacer = ({ ino }: Origin): boolean =>
      state.namingsOf(ino).some((one) => view.sees(one) && state.opOf(one)?.type === 'unlink')
    return new Set(seen.filter((origin) => !isReplacer(origin)).map(({ side }) => side)).size > 1
  }

  /** A device may have relied on the mode of the union for a new file, or concurrent moves may have lowered it (privacy.ts). */
  #needsUnionMode(side: Side): boolean {
    const state = this.#state
    const numbers = this.#sides.numbersOn(side)
    const moves = numbers.flatMap((ino) => placementsOf(state, ino)).filter(({ isCreation }) => !isCreation)
    return (
      new Set(moves.map(({ id }) => Math.floor(id / INO_HIGH))).size > 1 ||
      numbers.some((ino) => state.namingsIn(ino).some((id) => this.#knewUnion(id)))
    )
  }

  /** The ops that have changed the attributes of the directories or have united them, among others. */
  #concerning(united: MergeInode): number[] {
    const state = this.#state
    const namings = [...this.#sides.numbers.keys()].flatMap((ino) => [...state.namingsOf(ino), ...state.namingsIn(ino)])
    // A write that restores a directory marks the name for which it does that.
    const marks = state.entriesOf(united).map(({ op }) => Math.abs(op))
    return this.#sorted([...this.#changes, ...namings, ...marks.filter((id) => id !== 0 && state.opOf(id))])
  }

  #sorted(ids: number[]): number[] {
    return [...new Set(ids)].sort((a, b) => this.#state.compare(a, b))
  }
}

function classesOf({ uid, gid, acl, xattrs }: Permissions & Pick<Attributes, 'xattrs'>): Classes {
  return { uid, gid, acl: aclDigest(acl ?? xattrs?.find(([name]) => name.equals(ACL_ACCESS))?.[1]) }
}

function classesAfter(classes: Classes, op: SetAttrOp | XattrOp): Classes {
  if (op.type === 'setattr') return { ...classes, uid: op.uid ?? classes.uid, gid: op.gid ?? classes.gid }
  return op.name.equals(ACL_ACCESS) ? { ...classes, acl: aclDigest(op.value ?? undefined) } : classes
}
