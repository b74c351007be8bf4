/**
 * The conflict rules (docs/internals/merging.md): what an op of another
 * device, or an own one that is applied anew behind others, does to a tree that
 * its device had not seen. Decided by the order and by what each op saw, alone,
 * hence the same everywhere.
 *
 * An op that comes here was accepted where it was made. So nothing that holds
 * data is turned away: a directory that is gone comes back for what was made in
 * it, a name that is taken gives way or is varied, content that was written to a
 * version that is no longer the last one stands beside it. What is only a wish
 * (a removal, a move) may come to nothing.
 *
 * Further rules apply to ops that have a basis (lib/log/basis.ts), and only to these: merge/writes.ts, merge/saves.ts,
 * merge/choices.ts, merge/logs.ts and merge/removals.ts. The result for an op that a released version can write must
 * never change, because that version applies it, too.
 */
import type { DfsErrorCode } from '../errors.js'
import type { Time } from '../clock.js'
import { S_IFDIR, S_IFMT } from '../log/fields.js'
import { INO_HIGH, type BasedOp, type ChunkRef, type ContentOp, type CreateOp, type LinkOp, type RenameOp, type SeenContent, type UnlinkOp } from '../log/ops.js'
import { ACL_ACCESS } from './acl.js'
import { MergeChoices } from './merge/choices.js'
import { MergeCopies } from './merge/copies.js'
import { inheritPermissions, restrictReplaced } from './merge/inherited-permissions.js'
import { MergeJoinedLogs } from './merge/joined-logs.js'
import { passOnNamesakes, restoreLeftFiles } from './merge/left-files.js'
import { isJoined, withoutHeld } from './merge/lines.js'
import { linkedCopies, listCopies, listIfMarked } from './merge/listing.js'
import { MergeLogs } from './merge/logs.js'
import { MergeMoves, type Move } from './merge/moves.js'
import { MergeNames } from './merge/names.js'
import { MergeNamesakes } from './merge/namesakes.js'
import { COPY_INO, copyOf } from './merge/numbers.js'
import { admitContents, leaveDirectory, uniteDirectories } from './merge/privacy.js'
import { MergeRemovals } from './merge/removals.js'
import { MergeSaves } from './merge/saves.js'
import { WAS_APPENDED_TO, type Appendix, type MergeInode as Inode, type MergeState, type Outcome, type View } from './merge/state.js'
import type { MergeSteps } from './merge/steps.js'
import { restoreTwin } from './merge/twins.js'
import { keepUnionPrivacy } from './merge/union-privacy.js'
import { MergeVersions } from './merge/versions.js'
import { MergeWrites, type Write } from './merge/writes.js'

export { COPY_INO, copyOf, type View }

/** What a lost wish is refused with: nobody waits for the answer. */
const GONE: DfsErrorCode = 'ENOENT'
const LOST: DfsErrorCode = 'EBUSY'

export class Merge {
  readonly #state: MergeState
  readonly #steps: MergeSteps
  readonly #writes: MergeWrites
  readonly #saves: MergeSaves
  readonly #choices: MergeChoices
  readonly #logs: MergeLogs
  readonly #joinedLogs: MergeJoinedLogs
  readonly #removals: MergeRemovals
  readonly #moves: MergeMoves
  readonly #names: MergeNames
  readonly #namesakes: MergeNamesakes
  private readonly copies: MergeCopies
  private readonly versions: MergeVersions

  constructor(state: MergeState) {
    this.#state = state
    const names = this.#names = new MergeNames(state)
    const copies = this.copies = new MergeCopies(state, names)
    const versions = this.versions = new MergeVersions(state, copies)
    const steps = this.#steps = { names, copies, versions }
    this.#writes = new MergeWrites(state, steps)
    this.#saves = new MergeSaves(state, steps)
    this.#choices = new MergeChoices(state, steps)
    this.#logs = new MergeLogs(state, steps)
    this.#joinedLogs = new MergeJoinedLogs(state, steps)
    this.#removals = new MergeRemovals(state)
    this.#moves = new MergeMoves(state)
    this.#namesakes = new MergeNamesakes(state, steps)
  }

  /** The caller undoes the changes of an op that is refused. */
  apply(op: BasedOp, id: number, chunkNumber: (ref: ChunkRef) => number, view: View): Outcome {
    const linked = linkedCopies(this.#state, op)
    const overridden = this.#moves.overridden(op, view)
    const left = op.type === 'rename' || op.type === 'link' ? this.#joinedLogs.separate(op, view) : []
    // Other files that get the written lines become as private as this one.
    if (op.type === 'content') keepUnionPrivacy(this.#state, op)
    const outcome = this.#apply(op, id, chunkNumber, view)
    if (outcome !== '') return outcome
    if (op.rules?.predecessor) inheritPermissions(this.#state, op, view)
    keepUnionPrivacy(this.#state, op)
    const time = op.type === 'content' ? op.ctime : op.time
    for (const logs of left) this.#joinedLogs.settle(logs, id, time)
    if (op.type === 'rename') restoreLeftFiles(this.#state, this.#steps, op, id)
    listCopies(this.#state, op, id, linked)
    for (const move of this.#moves.toRepeat(op, view, overridden)) this.#repeat(move, id, view, time)
    if (op.type === 'rename') passOnNamesakes(this.#state, op)
    if (op.type === 'unlink') restoreTwin(this.#state, this.#names, op, id, view)
    if (op.type === 'unlink') restoreLeftFiles(this.#state, this.#steps, op, id)
    return ''
  }

  /** The name is marked with the original move, so that its device can still remove it. */
  #repeat({ id: original, op, inode }: Move, id: number, view: View, time: Time): void {
    this.#rename({ ...op, over: 0, basis: undefined, time }, id, view)
    const dir = this.#state.linked(op.newParent)
    if (dir && this.#state.at(dir, op.newName)?.ino === inode.ino) this.#state.put(dir, op.newName, inode.ino, -original)
  }

  #apply(op: BasedOp, id: number, chunkNumber: (ref: ChunkRef) => number, view: View): Outcome {
    switch (op.type) {
      case 'create': return this.create(op, id)
      case 'link': return this.link(op, id)
      case 'unlink': return this.unlink(op, id, view)
      case 'rename': return this.rename(op, id, view)
      case 'content': return this.content(op, id, chunkNumber, view)
    }
  }

  create(op: CreateOp, id: number): Outcome {
    const parent = this.#names.dir(op.parent, id, op.time)
    if (!parent) return GONE
    if (this.#state.linked(op.ino)) return 'EEXIST'
    const isDir = (op.mode & S_IFMT) === S_IFDIR
    let { name } = op
    const there = this.#state.at(parent, name)
    if (there) {
      const other = this.#state.get(there.ino)!
      const acl = op.xattrs?.find(([xattr]) => xattr.equals(ACL_ACCESS))?.[1]
      if (isDir && other.isDir && there.op >= 0 && uniteDirectories(this.#state, other, { ...op, acl }, name)) {
        // Two made the same directory: it is one.
        this.#state.setAlias(op.ino, other.ino)
        return ''
      }
      if (other.isDir) name = this.#names.conflictName(parent, name, Math.floor(id / INO_HIGH), op.time)
      else this.#names.displace(parent, name, other, op.ino, id)
      if (op.basis && other.isFile) this.#logs.handOver(other, op.ino)
    }
    const inode = this.#state.fresh(op)
    inode.nlink = isDir ? 2 : 1
    inode.parent = parent.ino
    // Free, or given way.
    this.#state.put(parent, name, inode.ino, id, null)
    if (name !== op.name) this.#state.setConflict(inode.ino, { of: there!.ino, op: id })
    this.#state.touchNames(parent, isDir ? 1 : 0)
    this.#state.stamp(parent, op.time)
    if (there && !isDir) this.copies.drop(inode, id, op.time)
    this.#saves.replaced(op, id)
    return ''
  }

  link(op: LinkOp, id: number): Outcome {
    const inode = this.#state.get(op.ino) ?? this.copies.late(op.ino, id, op.time, false)
    if (!inode) return GONE
    if (inode.isDir) return 'EPERM'
    const parent = this.#names.dir(op.parent, id, op.time)
    if (!parent) return GONE
    let { name } = op
    const there = this.#state.at(parent, name)
    if (there?.ino === inode.ino) return ''
    if (there) {
      const other = this.#state.get(there.ino)!
      if (other.isDir) name = this.#names.conflictName(parent, name, Math.floor(id / INO_HIGH), op.time)
      else this.#names.displace(parent, name, other, inode.ino, id)
    }
    this.#state.name(inode, parent, name, -id, op.time)
    this.#state.stamp(parent, op.time)
    if (there) this.copies.drop(inode, id, op.time)
    this.#saves.replaced(op, id)
    return ''
  }

  unlink(op: UnlinkOp, id: number, view: View): Outcome {
    const move = this.#saves.unfinishedExchange(op, view)
    const isMoved = move !== undefined && this.#rename(move, id, view) === ''
    const isReplaced = this.#saves.replaced(op, id)
    const finished = this.#removals.finishedJournal(op, view)
    if (finished) this.copies.removeCopy(finished, id, op.time)
    const outcome = this.#choices.isOverruled(op, op.ino) ? LOST : this.#unlink(op, id, view)
    this.#choices.keep(op, id, view)
    // A refusal would undo the other changes, which count even where the removal has no effect.
    return op.basis?.keeps || isMoved || isReplaced || finished ? '' : outcome
  }

  /** Whether an op that removes `inode`, which it knew as `ino`, has seen all of its content. */
  #mayRemove(inode: Inode, ino: number, { basis }: UnlinkOp | RenameOp, view: View): boolean {
    if (!this.versions.seesContent(inode, view)) return false
    if (basis?.isLinked && inode.ino === ino) return false
    return !basis?.file || inode.ino !== ino || !inode.isFile || this.#writes.holds(inode, basis.file, view)
  }

  #unlink(op: UnlinkOp, id: number, view: View): Outcome {
    const inode = this.#state.linked(this.#saves.meant(op, op.ino, op.parent, op.name))
    let parent = this.#state.get(op.parent)
    if (!inode || !parent) return GONE
    let { name } = op
    let there = this.#state.at(parent, name)
    if (there?.ino !== inode.ino) {
      // Its name was given to another meanwhile, and it stands beside that.
      const place = this.#state.placeOf(inode)
      if (!place || (op.basis && !inode.isDir && inode.nlink > 1)) return GONE
      if (!this.#state.conflictOf(inode.ino) && !this.#removals.follows(op, inode, place.op, view)) return GONE
      parent = this.#state.get(place.parent)!
      name = place.name
      there = { ino: inode.ino, op: 0 }
    }
    const beside = op.basis && inode.ino !== op.ino ? undefined : this.#standsBeside(inode, op, view)
    if (beside) return this.copies.removeCopy(beside, id, op.time)
    if (inode.isDir) {
      if (!op.dir) return 'EISDIR'
      if (!this.#state.isEmptyDir(inode.ino)) return 'ENOTEMPTY'
    } else {
      if (op.dir) return 'ENOTDIR'
      if (op.rules?.isJoined && inode.nlink === 1 && !isJoined(this.#state, inode)) return LOST
      // A write that it did not see wins.
      if (inode.nlink === 1 && (beside === null || !this.#mayRemove(inode, op.ino, op, view))) return LOST
    }
    if (this.#removals.missesMove(op, inode, view)) return LOST
    // A merge may have given the file the very name that its device moved it to. That is no move against the removal.
    const isDisplaced = op.basis && !op.basis.keeps && this.#state.conflictOf(inode.ino)?.op === Math.abs(there.op)
    if (!isDisplaced && !view.sees(Math.abs(there.op)) && !this.#removals.follows(op, inode, there.op, view)) return LOST
    this.#state.unname(parent, name, inode, id, op.time)
    this.#state.stamp(parent, op.time)
    return ''
  }

  rename(op: RenameOp, id: number, view: View): Outcome {
    const namesakes = this.#namesakes.separate(op, id)
    const outcome = this.#rename(op, id, view)
    if (outcome !== '') return outcome
    for (const namesake of namesakes) this.#namesakes.settle(namesake, id, op.time)
    this.#saves.replaced(op, id)
    this.#choices.keep(op, id, view)
    return ''
  }

  #rename(op: RenameOp, id: number, view: View): Outcome {
    const ino = op.exchange ? op.ino : this.#saves.meant(op, op.ino, op.parent, op.name)
    const inode = this.#state.get(ino) ?? (op.exchange ? undefined : this.copies.late(op.ino, id, op.time, false))
    const goal = this.#state.get(op.newParent)
    if (!inode || !goal || this.#removals.staysRemoved(op, inode, view)) return GONE
    if (!goal.isDir) return 'ENOTDIR'
    // In the log and without effect, until something older makes it possible.
    if (inode.isDir && this.#state.isWithin(goal, inode)) return 'EINVAL'
    if (op.exchange) return this.#exchange(op, id, inode, goal)
    const to = this.#names.dir(op.newParent, id, op.time)
    if (!to) return GONE
    // What was brought back may be one with a directory below this one, or with this one itself.
    if (inode.isDir && this.#state.isWithin(to, inode)) return 'EINVAL'
    const from = this.#state.get(op.parent)
    let source = from && this.#state.at(from, op.name)?.ino === inode.ino ? { dir: from, name: op.name } : undefined
    if (!source && inode.nlink > 0 && (inode.isDir || inode.nlink === 1)) {
      // Moved by another meanwhile: the later move is where it ends.
      const place = this.#state.placeOf(inode)
      // Another hard link that its device knew stays where it is.
      if (place && !(op.rules?.movesLink && view.sees(Math.abs(place.op)))) source = { dir: this.#state.get(place.parent)!, name: place.name }
      if (source && source.dir !== from) leaveDirectory(this.#state, inode, source.dir, to)
    }
    let name = op.newName
    let isBeside = false
    const there = this.#state.at(to, name)
    if (there?.ino === inode.ino) return ''
    if (there) {
      const other = this.#state.get(there.ino)!
      const over = this.#saves.meant(op, op.over, to.ino, name)
      const meant = over !== 0 && this.#state.resolve(over) === other.ino && other.isDir === inode.isDir &&
        view.sees(Math.abs(there.op)) && !this.#choices.isOverruled(op, over)
      const beside = meant && over === op.over ? this.#standsBeside(other, op, view) : undefined
      if (beside) this.copies.removeCopy(beside, id, op.time)
      const mayGo = () => other.isDir
        ? this.#state.isEmptyDir(other.ino)
        : other.nlink > 1 || (this.#mayRemove(other, op.over, op, view) && !this.#removals.hasLostLinkToWrite(other))
      if (meant && beside === undefined && mayGo()) {
        this.#state.unname(to, name, other, id, op.time)
      } else {
        isBeside = true
        if (other.isDir) name = this.#names.conflictName(to, name, Math.floor(id / INO_HIGH), op.time)
        else this.#names.displace(to, name, other, inode.ino, id)
      }
    }
    if (source) {
      this.#state.take(source.dir, source.name)
      this.#state.put(to, name, inode.ino, -id, null)
      this.#state.moved(inode, source.dir, to, op.time)
      this.#state.stamp(source.dir, op.time)
    } else {
      this.#state.name(inode, to, name, -id, op.time)
    }
    this.#state.setConflict(inode.ino, name === op.newName ? null : { of: there!.ino, op: id })
    this.#state.stamp(to, op.time)
    // Where it was made, nothing was put beside it, and nothing compared.
    if (isBeside && !inode.isDir) this.copies.drop(inode, id, op.time)
    return ''
  }

  content(op: ContentOp, id: number, chunkNumber: (ref: ChunkRef) => number, view: View): Outcome {
    for (const p of op.pieces) if (p.off + p.len > op.size) return 'EINVAL'
    const inode = this.#state.get(op.ino) ?? (op.unnamed ? undefined : this.copies.late(op.ino, id, op.ctime, true))
    if (!inode) return GONE
    if (!inode.isFile) return 'EINVAL'
    // Who took its last name had seen what it holds: that need not be kept.
    const wasGone = inode.nlink === 0
    const write: Write = { op, id, view, chunkNumber, isSuperseded: wasGone }
    if (this.#state.isMerge4) restrictReplaced(this.#state, inode)
    if (op.basis && !op.unnamed) {
      const log = op.appends && this.#logs.successorOf(inode, op.basis, view)
      // Both get the lines: a program may still have the file open.
      if (log && admitContents(this.#state, log, inode)) {
        const rest = this.#logs.withoutTaken(log, op, view)
        const own = this.#state.isMerge4 ? withoutHeld(this.#state, inode, op, id, view) : op
        return (own && this.#state.write(own, id, chunkNumber)) || (rest ? this.#append(log, { ...write, op: rest, isSuperseded: false }) : '')
      }
      this.#saves.edited(inode, op, id, view)
    }
    if (inode.nlink === 0 && !op.unnamed) {
      this.#names.resurrect(inode, id, op.ctime)
      if (op.rules) listIfMarked(this.#state, inode, { of: 0, op: id })
    }
    if (op.appends) return this.#append(inode, write)
    if (op.basis?.keeps) this.#choices.beforeOverwrite(inode, id, view, op.ctime)
    const file = op.basis?.file
    const unseen = file ? this.#writes.prepare(inode, file, write) : this.#prepare(inode, write)
    const outcome = this.#state.write(op, id, chunkNumber)
    // What was appended meanwhile follows what is written.
    this.versions.appendAgain(inode, unseen, id)
    return this.#written(inode, outcome, id, op)
  }

  #append(inode: Inode, write: Write): Outcome {
    const { op, id, view, chunkNumber } = write
    const to = this.versions.appendedTo(inode, op, view)
    // Another device has reapplied the same append, or its first entry has come after all.
    if (op.again && !this.#state.isMerge4 && this.#state.unseenAppends(to).length > 0 && this.#state.runs(to).some((r) => !view.sees(r.op) && this.#state.originOf(r.op) === op.again)) return ''
    if (op.basis && op.size > 0) {
      this.#logs.join(to, id, view, op.ctime)
      this.#writes.separateFromRaw(to, write)
    }
    const rest = this.#state.isMerge4 ? withoutHeld(this.#state, to, op, id, view) : op
    if (!rest) return ''
    const isLoose = this.#state.unseenRoot(to) !== undefined
    const outcome = this.#state.write(to.ino === op.ino ? rest : { ...rest, ino: to.ino }, id, chunkNumber, isLoose)
    return this.#written(to, outcome, id, op)
  }

  /** As MergeWrites.prepare, for a write without a basis. */
  #prepare(inode: Inode, { op, id, view, isSuperseded }: Write): Appendix[] {
    const root = this.#state.runs(inode).at(0)?.root
    const isConflict = (root === undefined ? op.base !== inode.version : !view.sees(root)) || this.versions.isAnother(inode, op, view)
    return isConflict ? this.versions.fork(inode, op, id, view, isSuperseded) : this.versions.takeUnseen(inode, view)
  }

  #written(inode: Inode, outcome: Outcome, id: number, op: ContentOp): Outcome {
    if (outcome === '' && inode.nlink > 0) this.copies.drop(inode, id, op.ctime, op.pieces[0]?.off)
    return outcome
  }

  /**
   * A removal names the version that its device saw in the file. With a chain the order may be another one since, and the file has what stood
   * beside it: then the copy goes that holds the version, and the file stays. null: it is not known where the version is. undefined: it is
   * in the file.
   */
  #standsBeside(inode: Inode, seen: SeenContent, view: View): Inode | null | undefined {
    const { version } = seen
    if (version === undefined || !inode.isFile || inode.nlink > 1 || !view.sees(inode.version)) return undefined
    if (inode.flags & WAS_APPENDED_TO ? !this.versions.isAnother(inode, seen, view) : inode.version === version) return undefined
    const copy = this.#state.conflictOf(copyOf(version))?.of === inode.ino ? this.#state.get(copyOf(version)) : undefined
    return copy && copy.nlink > 0 && copy.version === version ? copy : null
  }

  #exchange(op: RenameOp, id: number, inode: Inode, to: Inode): Outcome {
    const from = this.#state.get(op.parent)
    const over = this.#state.get(op.over)
    if (!from || !over || from.nlink === 0 || to.nlink === 0) return GONE
    if (this.#state.at(from, op.name)?.ino !== inode.ino || this.#state.at(to, op.newName)?.ino !== over.ino || inode === over) return LOST
    if (over.isDir && this.#state.isWithin(from, over)) return 'EINVAL'
    this.#state.put(from, op.name, over.ino, -id)
    this.#state.put(to, op.newName, inode.ino, -id)
    this.#state.moved(inode, from, to, op.time)
    this.#state.moved(over, to, from, op.time)
    this.#state.stamp(from, op.time)
    this.#state.stamp(to, op.time)
    return ''
  }

  // --- what was appended ----------------------------------------------------
}
