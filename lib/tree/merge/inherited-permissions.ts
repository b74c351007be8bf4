/**
 * Lets a change of permissions reach the concurrent versions of its file (docs/internals/merging.md, "Permissions"). A save by
 * rename gets the whole change, as if it had been written in place. Any other version gets only the owner, the group and
 * the restrictions. These rules apply only to ops with the mark `merge-4`.
 */
import type { FactualOp, SetAttrOp, XattrOp } from '../../log/ops.js'
import type { Rules, SeenPermissions } from '../../log/rules.js'
import { ACL_ACCESS } from '../acl.js'
import { closedBy, closing, readingBits, type Permissions } from '../permissions.js'
import { isCopyNumber, spareOf } from './numbers.js'
import { seenPermissions } from './permission-changes.js'
import { returnToOwner } from './privacy.js'
import type { MergeInode, MergeState, Outcome, View } from './state.js'

const SET_ID_BITS = 0o6000

interface Change {
  before: SeenPermissions
  after: Permissions
}

/** A file that an unseen op has put in the place of another. `isSave`: only saves lie between the two. */
interface Successor {
  file: MergeInode
  isSave: boolean
}

/** After an op that gives a successor its name or its permissions: it catches up with the changes that its device had not seen. */
export function inheritPermissions(state: MergeState, op: FactualOp, view: View): void {
  const { ino, successor, isSave, seen } = op.rules!.predecessor!
  const hasNews = state.hasOtherPermissions(ino, seen) || state.unseenSuccessions(ino).length > 0
  const file = state.get(successor)
  if (!file?.isFile) return
  const own = { before: seen, after: state.permissionsOf(file) }
  // A file that is created under its name may get its permissions only afterwards.
  const isStricter = (op.type === 'rename' || op.type === 'link') && isRestriction(own)
  const old = hasNews || isStricter ? state.get(ino) : undefined
  if (!old?.isFile) return
  if (isStricter) for (const rival of rivalsFrom(state, old, view)) restrict(state, rival, own)
  follow(state, { file, isSave }, { before: seen, after: state.permissionsOf(old) })
  for (const rival of unseenSuccessors(state, old)) {
    // The old file may stay as a backup.
    for (const one of [file, old]) restrict(state, one, { before: seen, after: state.permissionsOf(rival.file) })
  }
}

/** Before a write: the file becomes as private as the files that have taken its place. */
export function restrictReplaced(state: MergeState, file: MergeInode): void {
  const first = state.unseenSuccessions(file.ino).at(0)
  // After the first concurrent write, `spreadChange` finds the file.
  if (first === undefined || !state.viewOf(first)!.sees(file.version)) return
  const before = seenPermissions(state.permissionsOf(file))
  for (const rival of unseenSuccessors(state, file))
    restrict(state, file, { before, after: state.permissionsOf(rival.file) })
}

/** Lets `apply` change the permissions of a file, and passes the change on to its other versions. */
export function changeVersions(state: MergeState, op: SetAttrOp | XattrOp, view: View, apply: () => Outcome): Outcome {
  const [file, rules] = [state.get(op.ino), op.rules!]
  if (file?.isDir && op.type === 'setattr') returnToOwner(state, file, op.ino, op.uid)
  if (!file?.isFile) return apply()
  const before = { mode: op.formerMode!, uid: file.uid, gid: file.gid, acl: op.formerAcl ?? 0 }
  const outcome = apply()
  if (outcome !== '') return outcome
  spreadChange(state, file, before, rules, view)
  if (rules.predecessor) inheritPermissions(state, op, view)
  return ''
}

function spreadChange(state: MergeState, file: MergeInode, before: SeenPermissions, rules: Rules, view: View): void {
  const change = { before, after: state.permissionsOf(file) }
  // Another device may have resolved the conflict, so the op lists the copies too.
  const listed = (rules.copies ?? []).flatMap((ino) => state.get(ino) ?? [])
  for (const copy of [...listed, ...copiesOf(state, file)]) {
    if (listed.includes(copy)) restrict(state, copy, change)
    else follow(state, { file: copy, isSave: false }, change)
  }
  for (const successor of unseenSuccessors(state, file)) {
    follow(state, successor, change)
    for (const copy of copiesOf(state, successor.file)) follow(state, { file: copy, isSave: false }, change)
  }
  // An editor that gives its new file the former permissions restricts nothing.
  if (!isRestriction(change) || !isRestriction({ ...change, before: rules.predecessor?.seen ?? before })) return
  const old = state.get(state.predecessorOf(file.ino))
  for (const rival of old ? rivalsFrom(state, old, view) : []) if (rival !== file) restrict(state, rival, change)
}

/** The files that have `replaced` or an earlier version, or derive from one, without the knowledge of the op. */
function* rivalsFrom(state: MergeState, replaced: MergeInode, view: View): Generator<MergeInode> {
  const isUnseenCopy = ({ ino }: MergeInode): boolean => !view.sees(state.conflictOf(ino)?.op ?? 0)
  const versions = new Set([replaced])
  for (const old of versions) {
    const isWritten = state.unseenRoot(old) !== undefined || state.unseenAppends(old).length > 0
    if (isWritten || state.unseenNameChanges(old.ino).length > 0) yield old
    yield* [old, ...state.everyCopyOf(old.ino)].filter(isUnseenCopy)
    for (const successor of unseenSuccessors(state, old)) yield* [successor.file, ...copiesOf(state, successor.file)]
    const earlier = state.get(state.predecessorOf(old.ino))
    if (earlier) versions.add(earlier)
  }
}

/** Includes the successors of successors. */
function unseenSuccessors(state: MergeState, file: MergeInode): Successor[] {
  const found = new Map<number, Successor>([[file.ino, { file, isSave: true }]])
  for (const former of found.values()) {
    for (const op of state.unseenSuccessions(former.file.ino)) {
      const { successor, isSave } = state.rulesOf(op)!.predecessor!
      const next = state.get(successor)
      if (next?.isFile && !found.has(next.ino)) found.set(next.ino, { file: next, isSave: isSave && former.isSave })
    }
  }
  return [...found.values()].slice(1)
}

/** The inodes into which a merge has put a version of `file`: conflict copies, and the backup of an unseen save. */
function copiesOf(state: MergeState, file: MergeInode): MergeInode[] {
  const replacement = state.unseenReplacement(file.ino)
  const backup = replacement && state.linked(spareOf(replacement.id))
  const copiesFrom = ({ ino }: MergeInode): MergeInode[] =>
    state.everyCopyOf(ino).filter((one) => isCopyNumber(one.ino))
  const copies = new Set(copiesFrom(file))
  // Concurrent writes to a conflict copy make copies of the copy.
  if (state.isMerge4) for (const copy of copies) for (const further of copiesFrom(copy)) copies.add(further)
  return [...copies, ...(backup ? [backup] : [])]
}

function follow(state: MergeState, { file, isSave }: Successor, change: Change): void {
  const { before, after } = change
  const own = seenPermissions(state.permissionsOf(file))
  if (own.uid === before.uid && after.uid !== own.uid) setOwner(state, file, after.uid, file.gid)
  if (own.gid === before.gid && after.gid !== own.gid) setOwner(state, file, file.uid, after.gid)
  if (isSave) {
    if (own.acl === before.acl && seenPermissions(after).acl !== own.acl) setAcl(state, file, after.acl)
    const [added, removed] = [after.mode & ~before.mode & 0o777, before.mode & ~after.mode]
    const mode = (file.mode | added) & ~removed
    state.setMode(file, added === 0 ? mode : closing(mode, before.mode & ~own.mode))
  }
  restrict(state, file, change)
}

/** Shuts out of `file` whomever the change has shut out. */
function restrict(state: MergeState, file: MergeInode, change: Change): void {
  const { before, after } = change
  if (!isRestriction(change)) return
  const own = state.permissionsOf(file)
  const isAlike = keepsClasses(change) && keepsClasses({ before: seenPermissions(own), after })
  const closed = isAlike ? before.mode & ~after.mode : closedBy(own, after)
  state.setMode(file, closing(file.mode, closed))
}

function isRestriction(change: Change): boolean {
  const { before, after } = change
  const closed = keepsClasses(change) ? before.mode & ~after.mode : closedBy({ ...after, gid: -1 }, after)
  return (closed & readingBits(after.mode)) !== 0
}

/** Whether the bits of the mode apply to the same users before and after. */
function keepsClasses({ before, after }: Change): boolean {
  return before.gid === after.gid && before.acl === seenPermissions(after).acl
}

function setOwner(state: MergeState, file: MergeInode, uid: number, gid: number): void {
  state.touch(file)
  Object.assign(file, { uid, gid, mode: file.mode & ~SET_ID_BITS })
}

function setAcl(state: MergeState, file: MergeInode, acl: Buffer | undefined): void {
  const ctime = { sec: file.stored.ctime, nsec: file.stored.ctimeNs }
  state.changeAttributes({ type: 'xattr', ino: file.ino, name: ACL_ACCESS, value: acl ?? null, ctime })
}
