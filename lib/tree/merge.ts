/**
 * The conflict rules (docs/merging.md): what an op of another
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
 * Further rules apply to ops that have a basis (lib/log/basis.ts), and only to these: merge-writes.ts, merge-saves.ts,
 * merge-choices.ts and merge-logs.ts. The result for an op without a basis must never change, because released versions
 * apply it, too.
 */
import type { DfsErrorCode } from '../errors.js'
import type { Time } from '../clock.js'
import type { ChunkRef, ContentOp, CreateOp, LinkOp, RenameOp, SeenContent, UnlinkOp } from '../log/ops.js'
import type { AppendedRun } from './appended.js'
import { conflictName } from './conflict-name.js'
import { authorOf, HAS_XATTRS, INO_HIGH, NEVER_LINKED, WAS_APPENDED_TO, ROOT_INO, S_IFDIR, S_IFMT, S_IFREG, type Inode } from './inode.js'
import { MergeChoices } from './merge-choices.js'
import { MergeLogs } from './merge-logs.js'
import { MergeSaves } from './merge-saves.js'
import {
  COPY_INO, copyOf, type Appendix, type MergeSteps, type StateTest, type View,
} from './merge-steps.js'
import { MergeWrites, type Write } from './merge-writes.js'
import type { Extent, Rows } from './rows.js'
import { changed, stamp, type Outcome, type Tree, type TreeSealer } from './tree.js'
import type { Named } from './undo-record.js'
import { NO_ORDER } from './merge-order.js'
import { Port } from '../util/port.js'

export { COPY_INO, copyOf, type View }

/** Directories that are brought back on the way to the root. */
const MAX_RESURRECTED = 4096


/** What a lost wish is refused with: nobody waits for the answer. */
const GONE: DfsErrorCode = 'ENOENT'
const LOST: DfsErrorCode = 'EBUSY'

export class Merge {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #sealer: TreeSealer
  readonly #writes: MergeWrites
  readonly #saves: MergeSaves
  readonly #choices: MergeChoices
  readonly #logs: MergeLogs
  #lastKey: { dir: number; name: Buffer; key: Buffer } | null = null
  readonly order = new Port(NO_ORDER)

  constructor(tree: Tree, sealer: TreeSealer) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#sealer = sealer
    const steps: MergeSteps = {
      unsettled: () => this.order.to.unsettled,
      compare: (a, b) => this.order.to.compare(a, b),
      at: this.#at.bind(this),
      put: this.#put.bind(this),
      name: this.#name.bind(this),
      unname: this.#unname.bind(this),
      dir: this.#dir.bind(this),
      resurrect: this.#resurrect.bind(this),
      conflictName: this.#conflictName.bind(this),
      duplicate: this.#duplicate.bind(this),
      copy: this.#copy.bind(this),
      copyVersion: (inode, version, id, time) => {
        if (this.versionOf(inode, version)) this.#lateCopy(copyOf(version), id, time, true, inode.ino)
      },
      discard: this.#discard.bind(this),
      dropEqual: this.#drop.bind(this),
      rewind: (inode, test) => this.versionOf(inode, inode.version, undefined, test),
      lay: this.#lay.bind(this),
    }
    this.#writes = new MergeWrites(tree.rows, steps)
    this.#saves = new MergeSaves(tree, steps)
    this.#choices = new MergeChoices(tree, steps)
    this.#logs = new MergeLogs(tree.rows, steps)
  }

  create(op: CreateOp, id: number, view: View): Outcome {
    const parent = this.#dir(op.parent, id, op.time)
    if (!parent) return GONE
    // Made here without a name, and linked: the log says it as a create. It begins anew.
    const own = this.#rows.get(op.ino)
    if (own) {
      if (own.nlink > 0) return 'EEXIST'
      this.#rows.removeOrphan(own.ino)
      this.#rows.remove(own)
    }
    const isDir = (op.mode & S_IFMT) === S_IFDIR
    let { name } = op
    const there = this.#at(parent, name)
    if (there) {
      const other = this.#rows.get(there.ino)!
      if (isDir && other.isDir && there.op >= 0) {
        // Two made the same directory: it is one.
        this.#rows.setAlias(op.ino, other.ino)
        return ''
      }
      if (other.isDir) name = this.#conflictName(parent, name, Math.floor(id / INO_HIGH), op.time)
      else this.#displace(parent, name, other, op.ino, id)
      if (op.basis && other.isFile) this.#logs.handOver(other, op.ino)
    }
    const inode = this.#tree.fresh(op)
    inode.nlink = isDir ? 2 : 1
    inode.parent = parent.ino
    // Free, or given way.
    this.#put(parent, name, inode.ino, id, null)
    if (name !== op.name) this.#rows.setConflict(inode.ino, { of: there!.ino, op: id })
    this.#rows.touchNames(parent, isDir ? 1 : 0)
    stamp(parent, op.time)
    if (there && !isDir) this.#drop(inode, id, op.time)
    this.#saves.replaced(op, id, view)
    return ''
  }

  link(op: LinkOp, id: number, view: View): Outcome {
    const inode = this.#rows.get(op.ino) ?? this.#lateCopy(op.ino, id, op.time, false)
    if (!inode) return GONE
    if (inode.isDir) return 'EPERM'
    const parent = this.#dir(op.parent, id, op.time)
    if (!parent) return GONE
    let { name } = op
    const there = this.#at(parent, name)
    if (there?.ino === inode.ino) return ''
    if (there) {
      const other = this.#rows.get(there.ino)!
      if (other.isDir) name = this.#conflictName(parent, name, Math.floor(id / INO_HIGH), op.time)
      else this.#displace(parent, name, other, inode.ino, id)
    }
    this.#name(inode, parent, name, -id, op.time)
    stamp(parent, op.time)
    if (there) this.#drop(inode, id, op.time)
    this.#saves.replaced(op, id, view)
    return ''
  }

  unlink(op: UnlinkOp, id: number, view: View): Outcome {
    const move = this.#saves.unfinishedExchange(op, view)
    const isMoved = move !== undefined && this.#rename(move, id, view) === ''
    const isReplaced = this.#saves.replaced(op, id, view)
    const finished = this.#choices.finishedJournal(op, view)
    if (finished) this.#removeCopy(finished, id, op.time)
    const outcome = this.#choices.isOverruled(op, op.ino, id) ? LOST : this.#unlink(op, id, view)
    this.#choices.keep(op.basis?.keeps ?? [], id, view, op.time)
    // A refusal would undo the other changes, which count even where the removal has no effect.
    return op.basis?.keeps || isMoved || isReplaced || finished ? '' : outcome
  }

  /** Whether an op that removes `inode`, which it knew as `ino`, has seen all of its content. */
  #mayRemove(inode: Inode, ino: number, { basis }: UnlinkOp | RenameOp, view: View): boolean {
    if (!this.#seesContent(inode, view)) return false
    if (basis?.isLinked && inode.ino === ino) return false
    return !basis?.file || inode.ino !== ino || !inode.isFile || this.#writes.holds(inode, basis.file, view)
  }

  #unlink(op: UnlinkOp, id: number, view: View): Outcome {
    const inode = this.#rows.get(this.#saves.meant(op, op.ino, op.parent, op.name))
    let parent = this.#rows.get(op.parent)
    if (!inode || inode.nlink === 0 || !parent) return GONE
    let { name } = op
    let there = this.#at(parent, name)
    if (there?.ino !== inode.ino) {
      // Its name was given to another meanwhile, and it stands beside that.
      const place = this.#rows.conflicts.has(inode.ino) ? this.#rows.findName(inode.parent, inode.ino) : undefined
      if (!place || (op.basis && !inode.isDir && inode.nlink > 1)) return GONE
      parent = this.#rows.get(place.parent)!
      name = this.#sealer.openName(place.key, place.name)
      there = { name: place.name, ino: inode.ino, op: 0 }
    }
    const beside = op.basis && inode.ino !== op.ino ? undefined : this.#standsBeside(inode, op, view)
    if (beside) return this.#removeCopy(beside, id, op.time)
    if (inode.isDir) {
      if (!op.dir) return 'EISDIR'
      if (!this.#rows.isEmptyDir(inode.ino)) return 'ENOTEMPTY'
    } else {
      if (op.dir) return 'ENOTDIR'
      // A write that it did not see wins.
      if (inode.nlink === 1 && (beside === null || !this.#mayRemove(inode, op.ino, op, view))) return LOST
    }
    // A merge may have given the file the very name that its device moved it to. That is no move against the removal.
    const isDisplaced = op.basis && !op.basis.keeps && this.#rows.conflicts.get(inode.ino)?.op === Math.abs(there.op)
    if (!isDisplaced && !view.sees(Math.abs(there.op))) return LOST
    this.#unname(parent, name, inode, id, op.time)
    stamp(parent, op.time)
    return ''
  }

  rename(op: RenameOp, id: number, view: View): Outcome {
    const outcome = this.#rename(op, id, view)
    if (outcome !== '') return outcome
    this.#saves.replaced(op, id, view)
    this.#choices.keep(op.basis?.keeps ?? [], id, view, op.time)
    return ''
  }

  #rename(op: RenameOp, id: number, view: View): Outcome {
    const ino = op.exchange ? op.ino : this.#saves.meant(op, op.ino, op.parent, op.name)
    const inode = this.#rows.get(ino) ?? (op.exchange ? undefined : this.#lateCopy(op.ino, id, op.time, false))
    const goal = this.#rows.get(op.newParent)
    if (!inode || !goal) return GONE
    if (!goal.isDir) return 'ENOTDIR'
    // In the log and without effect, until something older makes it possible.
    if (inode.isDir && this.#tree.isWithin(goal, inode)) return 'EINVAL'
    if (op.exchange) return this.#exchange(op, id, inode, goal)
    const to = this.#dir(op.newParent, id, op.time)
    if (!to) return GONE
    // What was brought back may be one with a directory below this one, or with this one itself.
    if (inode.isDir && this.#tree.isWithin(to, inode)) return 'EINVAL'
    const from = this.#rows.get(op.parent)
    let source = from && this.#at(from, op.name)?.ino === inode.ino ? { dir: from, name: op.name } : undefined
    if (!source && inode.nlink > 0 && (inode.isDir || inode.nlink === 1)) {
      // Moved by another meanwhile: the later move is where it ends.
      const place = this.#rows.findName(inode.parent, inode.ino)
      if (place) source = { dir: this.#rows.get(place.parent)!, name: this.#sealer.openName(place.key, place.name) }
    }
    let name = op.newName
    let isBeside = false
    const there = this.#at(to, name)
    if (there?.ino === inode.ino) return ''
    if (there) {
      const other = this.#rows.get(there.ino)!
      const over = this.#saves.meant(op, op.over, to.ino, name)
      const meant = over !== 0 && this.#rows.resolve(over) === other.ino && other.isDir === inode.isDir &&
        view.sees(Math.abs(there.op)) && !this.#choices.isOverruled(op, over, id)
      const beside = meant && over === op.over ? this.#standsBeside(other, op, view) : undefined
      if (beside) this.#removeCopy(beside, id, op.time)
      const mayGo = () => other.isDir
        ? this.#rows.isEmptyDir(other.ino)
        : other.nlink > 1 || this.#mayRemove(other, op.over, op, view)
      if (meant && beside === undefined && mayGo()) {
        this.#unname(to, name, other, id, op.time)
      } else {
        isBeside = true
        if (other.isDir) name = this.#conflictName(to, name, Math.floor(id / INO_HIGH), op.time)
        else this.#displace(to, name, other, inode.ino, id)
      }
    }
    if (source) {
      this.#rows.removeDentry(source.dir.ino, this.#key(source.dir, source.name))
      this.#put(to, name, inode.ino, -id, null)
      this.#tree.moved(inode, source.dir, to, op.time)
      stamp(source.dir, op.time)
    } else {
      this.#name(inode, to, name, -id, op.time)
    }
    this.#rows.setConflict(inode.ino, name === op.newName ? null : { of: there!.ino, op: id })
    stamp(to, op.time)
    // Where it was made, nothing was put beside it, and nothing compared.
    if (isBeside && !inode.isDir) this.#drop(inode, id, op.time)
    return ''
  }

  content(op: ContentOp, id: number, chunkNumber: (ref: ChunkRef) => number, view: View): Outcome {
    for (const p of op.pieces) if (p.off + p.len > op.size) return 'EINVAL'
    const inode = this.#rows.get(op.ino) ?? (op.unnamed ? undefined : this.#lateCopy(op.ino, id, op.ctime, true))
    if (!inode) return GONE
    if (!inode.isFile) return 'EINVAL'
    // Who took its last name had seen what it holds: that need not be kept.
    const wasGone = inode.nlink === 0
    const write: Write = { op, id, view, chunkNumber, isSuperseded: wasGone }
    if (op.basis && !op.unnamed) {
      const log = op.appends && this.#logs.successorOf(inode, view)
      // Both get the lines: a program may still have the file open.
      if (log) return this.#tree.content(op, id, chunkNumber) || this.#append(log, { ...write, isSuperseded: false })
      this.#saves.edited(inode, op, id, view)
    }
    if (inode.nlink === 0 && !op.unnamed) this.#resurrect(inode, id, op.ctime)
    if (op.appends) return this.#append(inode, write)
    if (op.basis?.keeps) this.#choices.beforeOverwrite(inode, id, view, op.ctime)
    const file = op.basis?.file
    const unseen = file ? this.#writes.prepare(inode, file, write) : this.#prepare(inode, write)
    const outcome = this.#tree.content(op, id, chunkNumber)
    // What was appended meanwhile follows what is written.
    this.#appendAgain(inode, unseen, id)
    return this.#written(inode, outcome, id, op.ctime)
  }

  #append(inode: Inode, write: Write): Outcome {
    const { op, id, view, chunkNumber } = write
    const to = this.#appendedTo(inode, op, view)
    // Another device has reapplied the same append, or its first entry has come after all.
    if (op.again && this.#rows.appended.of(to.ino).some((r) => !view.sees(r.op) && this.order.to.originOf(r.op) === op.again)) return ''
    if (op.basis && op.size > 0) {
      this.#logs.join(to, id, view, op.ctime)
      this.#writes.separateFromRaw(to, write)
    }
    const isLoose = !view.sees(this.#rows.appended.root(to.ino) ?? to.version)
    const outcome = this.#tree.content(to.ino === op.ino ? op : { ...op, ino: to.ino }, id, chunkNumber, isLoose)
    return this.#written(to, outcome, id, op.ctime)
  }

  /** As MergeWrites.prepare, for a write without a basis. */
  #prepare(inode: Inode, { op, id, view, isSuperseded }: Write): Appendix[] {
    const root = this.#rows.appended.root(inode.ino)
    const isConflict = (root === undefined ? op.base !== inode.version : !view.sees(root)) || this.#isAnother(inode, op, view)
    return isConflict ? this.#fork(inode, op, id, view, isSuperseded) : this.#takeUnseen(inode, view)
  }

  #written(inode: Inode, outcome: Outcome, id: number, time: Time): Outcome {
    if (outcome === '' && inode.nlink > 0) this.#drop(inode, id, time)
    return outcome
  }

  /**
   * A copy that this order does not make, for what was done to it: beside the
   * file that it was a copy of, as that was then. What was written to it must not
   * go to the file itself: who removes that, or writes over it, believes this here.
   * Where it is not known what it was, it begins empty. `isNamed`: it gets a name.
   */
  #lateCopy(
    ino: number, id: number, time: Time, isNamed: boolean, of = this.order.to.writtenBy(ino - COPY_INO)
  ): Inode | undefined {
    // So the content of an inode at a version is the same in every order, and a removal that has seen the version
    // removes exactly what it saw.
    const version = ino - COPY_INO
    if (ino % INO_HIGH < COPY_INO) return undefined
    const original = of === 0 ? undefined : this.#rows.get(of)
    const before = original?.isFile ? this.versionOf(original, version) : undefined
    const like = before ? original! : this.#rows.get(ROOT_INO)!
    const copy = this.#rows.add(ino)
    copy.mode = before ? like.mode : S_IFREG | 0o600
    copy.uid = like.uid
    copy.gid = like.gid
    copy.atime = copy.mtime = time.sec
    copy.atimeNs = copy.mtimeNs = time.nsec
    if (before) {
      // What it is like, and where, hangs on the original: its row is in the undo record, so that what changes that does not pass this by.
      this.#rows.touch(like)
      copy.size = before.size
      copy.version = version
      copy.flags |= like.flags & WAS_APPENDED_TO
      for (const e of before.extents) this.#rows.addExtent(copy, e.off, e.len, e.chunk, e.coff)
      for (const { op, ...run } of before.runs) this.#rows.appended.set(ino, op, run)
    }
    const place = before && original!.nlink > 0 ? this.#rows.findName(original!.parent, original!.ino) : undefined
    const dir = place && this.#rows.get(place.parent)
    if (!isNamed || !place || !dir) {
      this.#rows.addOrphan(ino, before ? this.#rows.orphan(of) : undefined)
      return copy
    }
    this.#name(copy, dir, this.#conflictName(dir, this.#sealer.openName(place.key, place.name), authorOf(copy), time), id, time)
    this.#rows.setConflict(ino, { of: original!.ino, op: id })
    return copy
  }

  /**
   * A removal names the version that its device saw in the file. With a chain the order may be another one since, and the file has what stood
   * beside it: then the copy goes that holds the version, and the file stays. null: it is not known where the version is. undefined: it is
   * in the file.
   */
  #standsBeside(inode: Inode, seen: SeenContent, view: View): Inode | null | undefined {
    const { version } = seen
    if (version === undefined || !inode.isFile || inode.nlink > 1 || !view.sees(inode.version)) return undefined
    if (inode.flags & WAS_APPENDED_TO ? !this.#isAnother(inode, seen, view) : inode.version === version) return undefined
    const copy = this.#rows.conflicts.get(copyOf(version))?.of === inode.ino ? this.#rows.get(copyOf(version)) : undefined
    return copy && copy.nlink > 0 && copy.version === version ? copy : null
  }

  /** Whether a file to which lines were appended has what stood beside it where an op was made that has seen all of it. */
  #isAnother(inode: Inode, { beside = [] }: SeenContent, view: View): boolean {
    if (!this.order.to.isReordered || !(inode.flags & WAS_APPENDED_TO)) return false
    return this.copiesOf(inode.ino).some((ino) => view.sees(ino - COPY_INO) && !beside.includes(ino))
  }

  /** Copies beside a file of what was written to it. */
  copiesOf(file: number): number[] {
    const all = this.#rows.conflictsOf(file)
    return all ? [...all].filter((ino) => ino % INO_HIGH >= COPY_INO && this.#rows.get(ino)!.nlink > 0) : []
  }

  #removeCopy(copy: Inode, id: number, time: Time): Outcome {
    const place = this.#rows.findName(copy.parent, copy.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!dir) return GONE
    this.#unname(dir, this.#sealer.openName(place.key, place.name), copy, id, time)
    stamp(dir, time)
    return ''
  }

  // --- names --------------------------------------------------------------

  #exchange(op: RenameOp, id: number, inode: Inode, to: Inode): Outcome {
    const from = this.#rows.get(op.parent)
    const over = this.#rows.get(op.over)
    if (!from || !over || from.nlink === 0 || to.nlink === 0) return GONE
    if (this.#at(from, op.name)?.ino !== inode.ino || this.#at(to, op.newName)?.ino !== over.ino || inode === over) return LOST
    if (over.isDir && this.#tree.isWithin(from, over)) return 'EINVAL'
    this.#put(from, op.name, over.ino, -id)
    this.#put(to, op.newName, inode.ino, -id)
    this.#tree.moved(inode, from, to, op.time)
    this.#tree.moved(over, to, from, op.time)
    stamp(from, op.time)
    stamp(to, op.time)
    return ''
  }

  /** An op asks for the same name several times. */
  #key(dir: Inode, name: Buffer): Buffer {
    const last = this.#lastKey
    if (last?.dir === dir.ino && last.name === name) return last.key
    const key = Buffer.from(this.#sealer.nameKey(this.#tree.globalId(dir), name))
    this.#lastKey = { dir: dir.ino, name, key }
    return key
  }

  #at(dir: Inode, name: Buffer): Named | undefined {
    return this.#rows.named(dir.ino, this.#key(dir, name))
  }

  /** `old`: what is there; null: nothing. */
  #put(dir: Inode, name: Buffer, ino: number, mark: number, old?: Named | null): void {
    const key = this.#key(dir, name)
    this.#rows.setDentry(dir.ino, key, this.#sealer.sealName(key, name), ino, mark, old)
  }

  /** The directory of this number, brought back if it is gone. */
  #dir(ino: number, id: number, time: Time): Inode | undefined {
    const dir = this.#rows.get(ino)
    if (!dir?.isDir) return undefined
    if (dir.nlink > 0) return dir
    this.#resurrect(dir, id, time)
    // It may stand for another now.
    return this.#rows.get(ino)
  }

  /** One name more for an inode, which may have none. */
  #name(inode: Inode, dir: Inode, name: Buffer, mark: number, time: Time): void {
    this.#put(dir, name, inode.ino, mark, null)
    this.#rows.touch(inode)
    this.#rows.touchNames(dir, inode.isDir ? 1 : 0)
    inode.parent = dir.ino
    if (inode.isDir) {
      inode.nlink = 2
      this.#rows.removeOrphan(inode.ino)
    } else if (inode.nlink++ === 0) {
      inode.flags &= ~NEVER_LINKED
      this.#rows.removeOrphan(inode.ino)
    }
    changed(inode, time)
  }

  #unname(dir: Inode, name: Buffer, inode: Inode, id: number, time: Time): void {
    const key = this.#key(dir, name)
    this.#rows.removeDentry(dir.ino, key)
    this.#rows.touchNames(dir, inode.isDir ? -1 : 0)
    this.#tree.dropName(inode, time, this.#tree.grave(dir.ino, key, name, id))
  }

  /** What lost its last name gets it back, or one like it. */
  #resurrect(inode: Inode, id: number, time: Time, depth = 0): void {
    const grave = this.#rows.orphan(inode.ino)
    let dir = grave && grave.name.length > 0 && depth < MAX_RESURRECTED ? this.#rows.get(grave.parent) : undefined
    let name = dir ? this.#sealer.openName(grave!.key, grave!.name) : Buffer.from('recovered')
    if (!dir?.isDir || (inode.isDir && this.#tree.isWithin(dir, inode))) dir = this.#rows.get(ROOT_INO)!
    if (dir.nlink === 0) {
      this.#resurrect(dir, id, time, depth + 1)
      dir = this.#rows.get(dir.ino)!
    }
    const there = this.#at(dir, name)
    let beside = false
    if (there) {
      const other = this.#rows.get(there.ino)!
      if (inode.isDir && other.isDir) {
        // Made again meanwhile: what comes goes there.
        this.#rows.removeOrphan(inode.ino)
        this.#rows.remove(inode)
        this.#rows.setAlias(inode.ino, other.ino)
        return
      }
      if (other.isDir) {
        name = this.#conflictName(dir, name, authorOf(inode), time)
        beside = true
      } else {
        this.#displace(dir, name, other, inode.ino, id)
      }
    }
    this.#name(inode, dir, name, -id, time)
    if (beside) this.#rows.setConflict(inode.ino, { of: there!.ino, op: id })
  }

  /** The file under `name` makes room and stands beside it. */
  #displace(dir: Inode, name: Buffer, other: Inode, winner: number, id: number): void {
    const aside = this.#conflictName(dir, name, authorOf(other), { sec: other.mtime, nsec: 0 })
    this.#rows.removeDentry(dir.ino, this.#key(dir, name))
    this.#put(dir, aside, other.ino, -id, null)
    this.#rows.touchNames(dir, 0)
    this.#rows.touch(other)
    other.parent = dir.ino
    this.#rows.setConflict(other.ino, { of: winner, op: id })
  }

  /** `name (conflict, DEVICE, DATE).ext`, free in `dir`. */
  #conflictName(dir: Inode, name: Buffer, author: number, time: Time): Buffer {
    return conflictName(name, this.#rows.author(author), time.sec, (free) => this.#at(dir, free) !== undefined)
  }

  // --- content ------------------------------------------------------------

  /**
   * `op` was written to another version than the one that is there. The later
   * keeps the name: what is there goes into a copy, and the file becomes what the
   * op was written to.
   */
  #fork(inode: Inode, op: ContentOp, id: number, by: View, wasGone: boolean): Appendix[] {
    const isAppended = inode.flags & WAS_APPENDED_TO && !this.#isAnother(inode, op, by)
    const { before, goesOn, runs } = isAppended ? this.#appendedBefore(inode, op, by) : this.#before(inode, op)
    // What was appended by who had not seen what goes aside stays with the file.
    if (before) this.#take(inode, (r) => runs.has(r.op))
    if (!wasGone && (before || !this.#seesContent(inode, by))) this.#copy(inode, id)
    // The version is beyond what is remembered: it was changed in place ever since.
    if (!before) return []
    this.#rows.touch(inode)
    this.#rows.dropExtents(inode, 0, Infinity)
    for (const e of before.extents) this.#rows.addExtent(inode, e.off, e.len, e.chunk, e.coff)
    const view = inode.pending ?? inode
    view.size = before.size
    if (goesOn) this.#discard(goesOn, id, op.ctime)
    return [...runs.values()].filter((r) => !by.sees(r.op))
  }

  /** What `op` was written upon; `goesOn`: the copy that has it. */
  #before(inode: Inode, op: ContentOp): Before {
    const held = this.#rows.conflicts.get(copyOf(op.base))
    const copy = held?.of === inode.ino ? this.#rows.get(copyOf(op.base)) : undefined
    const goesOn = copy !== undefined && copy.nlink > 0 && copy.version === op.base ? copy : undefined
    const before = goesOn ? { size: goesOn.size, extents: this.#rows.allExtents(goesOn.ino) } : this.versionOf(inode, op.base)
    return { before, goesOn, runs: new Map() }
  }

  /** The same of a file that is appended to. */
  #appendedBefore(inode: Inode, op: ContentOp, by: View): Before {
    const then = this.versionOf(inode, op.base, by)
    if (!then) return { before: undefined, goesOn: undefined, runs: new Map() }
    const goesOn = this.#copyOf(inode, by, (root) => root === then.root)
    const all = new Map<number, Appendix>()
    for (const r of then.runs) all.set(r.op, { op: r.op, len: r.len, extents: within(then.extents, r) })
    for (const r of [...then.since, ...(goesOn ? this.#runsOf(goesOn) : [])]) all.set(r.op, r)
    const from = then.runs[0]?.off ?? then.size
    const before: Then = { size: from, extents: within(then.extents, { off: 0, len: from }) }
    for (const r of [...all.values()].sort((a, b) => this.order.to.compare(a.op, b.op))) {
      if (!by.sees(r.op)) continue
      for (const e of r.extents) before.extents.push({ ...e, off: e.off + before.size })
      before.size += r.len
    }
    return { before, goesOn, runs: all }
  }

  /** Puts the file's content as it is into a file of its own beside it. */
  #copy(inode: Inode, id: number, ino = copyOf(inode.version)): void {
    const view = inode.pending ?? inode
    const place = this.#rows.findName(inode.parent, inode.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!place || !dir || this.#rows.get(ino) || view.size === 0) return
    const name = this.#conflictName(dir, this.#sealer.openName(place.key, place.name), authorOf(inode), { sec: view.mtime, nsec: 0 })
    const copy = this.#duplicate(inode, ino)
    copy.size = view.size
    copy.version = inode.version
    copy.nlink = 1
    copy.parent = dir.ino
    copy.flags |= inode.flags & WAS_APPENDED_TO
    for (const e of this.#rows.allExtents(inode.ino)) this.#rows.addExtent(copy, e.off, e.len, e.chunk, e.coff)
    for (const { op, ...run } of this.#rows.appended.of(inode.ino)) this.#rows.appended.set(ino, op, run)
    this.#put(dir, name, ino, id, null)
    this.#rows.touchNames(dir, 0)
    this.#rows.setConflict(ino, { of: inode.ino, op: id })
  }

  /** A new inode with the attributes of `inode`, without content or name. */
  #duplicate(inode: Inode, ino: number): Inode {
    const view = inode.pending ?? inode
    const copy = this.#rows.add(ino)
    copy.mode = inode.mode
    copy.uid = inode.uid
    copy.gid = inode.gid
    copy.atime = copy.mtime = view.mtime
    copy.atimeNs = copy.mtimeNs = view.mtimeNs
    copy.ctime = view.ctime
    copy.ctimeNs = view.ctimeNs
    if (inode.flags & HAS_XATTRS) for (const n of this.#tree.xattrNames(inode)) this.#tree.putXattr(copy, n, this.#tree.getXattr(inode, n)!)
    return copy
  }

  /**
   * A copy that is no longer needed loses its name. It stays known as a copy: where a
   * program may yet write to it, it gets the name back at once (lib/vfs/conflict-copies.ts).
   */
  #discard(copy: Inode, id: number, time: Time): void {
    const place = this.#rows.findName(copy.parent, copy.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!place || !dir || copy.nlink !== 1) return
    const known = this.#rows.conflicts.get(copy.ino)
    this.#unname(dir, this.#sealer.openName(place.key, place.name), copy, id, time)
    if (known) this.#rows.setConflict(copy.ino, known)
  }

  /** Equal content makes no copy: neither of this file nor this file itself. */
  #drop(inode: Inode, id: number, time: Time): void {
    for (const ino of [...(this.#rows.conflictsOf(inode.ino) ?? [])]) {
      const copy = this.#rows.get(ino)
      if (copy && copy.nlink > 0 && this.#isSame(copy, inode)) this.#discard(copy, id, time)
    }
    if (this.equalsOriginal(inode)) this.#discard(inode, id, time)
  }

  /** Whether it is a copy beside a file that holds the same. */
  equalsOriginal(inode: Inode): boolean {
    const of = this.#rows.conflicts.get(inode.ino)?.of
    const original = of === undefined ? undefined : this.#rows.get(of)
    return original !== undefined && original.nlink > 0 && this.#isSame(inode, original)
  }

  #isSame(a: Inode, b: Inode): boolean {
    if (a === b || (a.mode & S_IFMT) !== (b.mode & S_IFMT)) return false
    if (a.isLink) return this.#tree.readlink(a).equals(this.#tree.readlink(b))
    return a.isFile && (a.pending ?? a).size === (b.pending ?? b).size && a.bytes === b.bytes && isEqual(this.#rows.allExtents(a.ino), this.#rows.allExtents(b.ino))
  }

  /**
   * The file as an earlier version had it, from the undo records; undefined: they do not reach back so far. With `by`: from before anything was written that this had
   * not seen, and `since` is what was appended after that by who had not seen it either.
   * With `test`: the latest state that passes it.
   */
  versionOf(inode: Inode, version: number, by?: View, test?: StateTest): Earlier | undefined {
    const extents = new Map<number, Extent>()
    for (const e of this.#rows.allExtents(inode.ino)) extents.set(e.off, e)
    const runs = new Map<number, AppendedRun>()
    for (const run of this.#rows.appended.of(inode.ino)) runs.set(run.op, run)
    let size = (inode.pending ?? inode).size
    const since: Appendix[] = []
    let root = 0
    for (let at = inode.version, isReached = false; ;) {
      isReached ||= at === version
      const [first] = runs.values()
      root = first?.root ?? at
      const isSeen = !by || (first ? by.sees(first.root) : at === version || by.sees(at))
      if (test ? test(root, (op) => runs.has(op)) : isReached && isSeen) break
      const run = runs.get(at)
      if (run && by && (run.isLoose || by.sees(at))) since.push({ op: at, len: run.len, extents: within([...extents.values()], run) })
      const record = at === 0 ? undefined : this.order.to.recordOf(at)
      if (!record) return undefined
      const from = at
      for (let i = record.length - 1; i >= 0; i--) {
        const im = record[i]!
        if (im.t === 'extent' && im.ino === inode.ino) {
          if (im.old) extents.set(im.off, { off: im.off, ...im.old })
          else extents.delete(im.off)
        } else if (im.t === 'run' && im.ino === inode.ino) {
          if (im.old) runs.set(im.op, { op: im.op, ...im.old })
          else runs.delete(im.op)
        } else if (im.t === 'inode' && im.ino === inode.ino && im.row) {
          size = im.row[6]!
          at = im.row[8]!
        }
      }
      if (at === from) return undefined
    }
    return { size, extents: [...extents.values()].sort(byOffset), runs: [...runs.values()].sort(byOffset), root, since }
  }

  // --- what was appended ----------------------------------------------------

  /** Whether all that the file holds was there for the device of an op. */
  #seesContent(inode: Inode, by: View): boolean {
    const root = this.#rows.appended.root(inode.ino)
    return by.sees(inode.version) && (root === undefined || (by.sees(root) && this.#rows.appended.lastOps(inode.ino).every((op) => by.sees(op))))
  }

  /** Where an append goes: to the file, whatever was written to it meanwhile; but if what it was appended to stands aside by now, there. */
  #appendedTo(inode: Inode, op: ContentOp, by: View): Inode {
    const { appended } = this.#rows
    if (by.sees(appended.root(inode.ino) ?? inode.version)) return inode
    // A final append has no run any more, and every device has seen the root that it belongs to.
    const isFinal = op.basis !== undefined && this.order.to.unsettled.isFinal(op.base)
    const isIt = (root: number, copy: Inode) =>
      isFinal || op.base === root || op.base === copy.version || appended.has(copy.ino, op.base)
    return this.#copyOf(inode, by, isIt) ?? inode
  }

  /** A copy beside a file that holds what the file was to a device which had not heard of the copy. `isIt`: by the version that was appended to. */
  #copyOf(inode: Inode, by: View, isIt: (root: number, copy: Inode) => boolean): Inode | undefined {
    for (const ino of this.#rows.conflictsOf(inode.ino) ?? []) {
      const copy = ino % INO_HIGH >= COPY_INO && !by.sees(this.#rows.conflicts.get(ino)!.op) ? this.#rows.get(ino) : undefined
      if (!copy || copy.nlink === 0) continue
      const root = this.#rows.appended.root(ino) ?? copy.version
      if (by.sees(root) && isIt(root, copy)) return copy
    }
    return undefined
  }

  #runsOf(inode: Inode): Appendix[] {
    const runs = this.#rows.appended.of(inode.ino)
    const extents = runs.length > 0 ? this.#rows.allExtents(inode.ino) : []
    return runs.map((r) => ({ op: r.op, len: r.len, extents: within(extents, r) }))
  }

  /** Takes out of the file what others had appended, unseen by the device of an op. */
  #takeUnseen(inode: Inode, by: View): Appendix[] {
    if (this.#rows.appended.lastOps(inode.ino).every((op) => by.sees(op))) return []
    return this.#take(inode, (r) => !by.sees(r.op))
  }

  /** Takes runs out of the file; those that follow close up. */
  #take(inode: Inode, isTaken: (r: AppendedRun) => boolean): Appendix[] {
    const { appended } = this.#rows
    const runs = appended.of(inode.ino)
    const first = runs.findIndex(isTaken)
    if (first < 0) return []
    const from = runs[first]!.off
    const extents = this.#rows.allExtents(inode.ino)
    const moved = runs.slice(first).map((r) => ({ r, bytes: { op: r.op, len: r.len, extents: within(extents, r) } }))
    this.#rows.touch(inode)
    this.#rows.dropExtents(inode, from, Infinity)
    ;(inode.pending ?? inode).size = from
    for (const { r } of moved) appended.set(inode.ino, r.op, null)
    for (const { r, bytes } of moved) if (!isTaken(r)) this.#lay(inode, bytes, r.root, r.isLoose)
    return moved.filter(({ r }) => isTaken(r)).map(({ bytes }) => bytes)
  }

  /** Behind a write that had not seen them. */
  #appendAgain(inode: Inode, runs: Appendix[], root: number): void {
    for (const r of runs.sort((a, b) => this.order.to.compare(a.op, b.op))) this.#lay(inode, r, root, true)
  }

  /** At the end of the file. */
  #lay(inode: Inode, { op, len, extents }: Appendix, root: number, isLoose: boolean): void {
    const view = inode.pending ?? inode
    const off = view.size
    for (const e of extents) this.#rows.addExtent(inode, off + e.off, e.len, e.chunk, e.coff)
    view.size = off + len
    this.#rows.appended.set(inode.ino, op, { off, len, root, isLoose })
  }
}

/** A file as it was. */
interface Then { size: number; extents: Extent[] }
/** With what of it was appended to the version `root`, and what was elsewhere since. */
interface Earlier extends Then { runs: AppendedRun[]; root: number; since: Appendix[] }
/** `runs`, by their ops: what was appended to it, by whomever, or to what has come since without having seen that. */
interface Before { before: Then | undefined; goesOn: Inode | undefined; runs: Map<number, Appendix> }

/** The part of a file's extents that lies in a run, as from 0 on. */
function within(extents: readonly Extent[], { off, len }: { off: number; len: number }): Extent[] {
  const out: Extent[] = []
  for (const e of extents) {
    const from = Math.max(e.off, off)
    const to = Math.min(e.off + e.len, off + len)
    if (from < to) out.push({ off: from - off, len: to - from, chunk: e.chunk, coff: e.coff + from - e.off })
  }
  return out
}

function byOffset(a: { off: number }, b: { off: number }): number { return a.off - b.off }

function isEqual(a: Extent[], b: Extent[]): boolean {
  return a.length === b.length && a.every((e, i) => e.off === b[i]!.off && e.len === b[i]!.len && e.chunk === b[i]!.chunk && e.coff === b[i]!.coff)
}
