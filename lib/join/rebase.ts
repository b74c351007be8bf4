/**
 * What only this device had, done again upon the metadata of others: after it
 * has begun anew (lib/join/resync.ts) its former index is beside the new one.
 *
 * Not by its ops, which name what may be different by now, but by what they came
 * to: whatever they touched is compared in the two trees, and made as it was
 * here unless others have changed it since (names, removals, attributes), or
 * beside it if they have (content). Content that is only in the former tree is
 * always kept: a removal by others that did not see it comes to nothing.
 *
 * Changes state the present time, so that what they replace stays in the history for the whole retention.
 *
 * May be run again, after a crash in the middle of it, wherever the commits fell:
 * what it makes is noted in the index with it (`rescued`), so that nothing is made
 * twice, and what was made in part is made whole.
 */
import type { Time } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { reapplyAppends, type Append } from './reapply-appends.js'
import { isSame, namesOf, ReappliedNames } from './reapply-names.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { INO_HIGH, type FactualOp, type SetAttrOp } from '../log/ops.js'
import { Places } from '../offline-work/places.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import { COMPANIONS, withSuffix } from '../tree/companions.js'
import { hasEndedTransaction, isPartedJournal } from './former-journals.js'
import { closedLike, permissionsOf } from '../tree/inode-permissions.js'
import { closedBy, letsOwnerIn, readingBits } from '../tree/permissions.js'
import { closeVersion } from '../tree/close-version.js'
import { conflictName } from '../tree/conflict-name.js'
import { ROOT_INO, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { SNAPSHOT_XATTR, TEMPORARY } from '../tree/system-folder.js'
import type { Outcome, TreeSealer } from '../tree/tree.js'
import type { Exceptions } from '../tree/writer/attributes.js'
import { originalOf, type Original } from '../tree/writer/original.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import { differingNames, keepDifferingFiles } from './differing-files.js'
import { folderFor, keepDoubtfulFiles } from './doubtful-files.js'
import { lateWork } from './late-folders.js'
import { earliestOffset, keepDoubtfulLines } from './doubtful-lines.js'
import { FormerIndex } from './former-index.js'
import { keepGitObjects } from './git-objects.js'
import { keepGuarding } from './guarded-databases.js'
import { ReadableContent, type Content } from './readable-content.js'
import { UnsharedChanges, type Place } from './unshared-changes.js'
import { undoRejected } from './rejected-ops.js'
import { UnsharedHistory } from './unshared-history.js'
import { CommonVersions } from './common-versions.js'
import { INDEX } from '../git/checkout.js'
import { replacedVersions } from '../git/tip-notes.js'
import { folderName } from '../tree/tree-units.js'
import { versionNoteOp } from '../tree/whole-folders.js'
import { namesBelow, takeDivergedFolders, type DivergedFoldersHost } from './diverged-folders.js'
import { Contests, leaveTrashedAlone, type Copy } from './contests.js'
import { noteHidden, noteUnapplied } from './resync-notices.js'
import { VersionLimits } from './version-limits.js'
import { outdatedIndexes } from './git-indexes.js'
import { addNotes } from '../store/index/damage-notes.js'
import { lostRowsOf } from '../store/index/lost-rows.js'
import { isReplayed, keepRestrictions, mayCompare } from './lost-changes.js'
import { entriesOfCheckout, keepWorkTrees, takeDivergedCheckouts, type DivergedCheckout } from './diverged-checkouts.js'
import { listedCheckoutNote } from '../whole-folders/checkout-versions.js'
import { placeForCopies } from '../whole-folders/version-edits.js'

/** Added to an inode number, it notes the copy that a repair has made. */
const REPAIR_COPY = 2 ** 52
/** The same for the copy of a whole folder. */
const FOLDER_COPY = 2 ** 51
/** The same for the copy of a whole folder with its rejected changes. */
const LATE_COPY = REPAIR_COPY + FOLDER_COPY

/**
 * `old`: the index of before. `metadata`: started, of the new one. Commits; durable when the journal is.
 * Call `rescued` when nothing of `old` is needed any more. Gives the number of ops.
 */
export function rescue(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer): number {
  return new Rebase(old, replica, keys, sealer, device).run()
}

/** What was noted for another run goes, in the open transaction. */
export function rebased(db: Database): void { db.sql.exec('DROP TABLE IF EXISTS rescued') }

class Rebase {
  readonly #old: FormerIndex
  readonly #changes: UnsharedChanges
  readonly #history: UnsharedHistory
  readonly #common: CommonVersions
  readonly #m: Replica
  readonly #device: Buffer
  readonly #places: ReappliedNames
  /** Directories before, and where they are now. */
  readonly #dirs = new Map<number, number>()
  // After a crash, a file whose name was committed and whose content was not would otherwise pass for another device's,
  // and be created again beside it.
  /** What has been made for an inode of before, by earlier runs too; `isWhole`: with all that it had. */
  readonly #made = new Map<number, { ino: number; isWhole: boolean }>()
  readonly #noteMade
  /** The files that have got contents which not everybody could read. */
  readonly #guarded = new Set<number>()
  readonly #sides: DivergedFoldersHost
  readonly #contests: Contests
  readonly #keys: DriveKeys
  readonly #writer: TreeWriter
  #limits: VersionLimits | undefined
  #ops = 0

  constructor(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer) {
    this.#m = replica
    this.#device = device
    this.#keys = keys
    this.#writer = new TreeWriter({ tree: replica.tree, now: () => replica.clock.now(), newIno: () => replica.journal.newIno(), submit: (op) => this.#count(replica.engine.ownLog!.submitNow(op)) }, 'resync')
    this.#old = new FormerIndex(old, replica, keys, sealer, device)
    this.#changes = new UnsharedChanges(this.#old, replica)
    this.#history = new UnsharedHistory({ old: this.#old, replica, writer: this.#writer })
    this.#common = new CommonVersions({ old: this.#old, replica, changes: this.#changes, history: this.#history })
    this.#places = new ReappliedNames({ old: this.#old, replica, changes: this.#changes, submit: (op) => this.#submit(op) })
    this.#sides = { old: this.#old, now: this.#m.tree, changes: this.#changes, directoryNow: (ino: number) => this.#existingDir(ino), wasSeen: (op: number) => this.#wasSeen(op), isCopied: (was: Inode) => this.#made.has(was.ino + FOLDER_COPY) }
    this.#contests = new Contests({ ...this.#sides, places: this.#places, continues: (was, now) => this.#continues(was, now), isOnlyAppendedTo: (was) => this.#isOnlyAppendedTo(was) })
    const { sql } = replica.db
    sql.exec('CREATE TABLE IF NOT EXISTS rescued(was INTEGER PRIMARY KEY, ino INTEGER NOT NULL, whole INTEGER NOT NULL)')
    for (const [was, ino, whole] of sql.prepare('SELECT was, ino, whole FROM rescued').raw(true).all() as [number, number, number][]) this.#made.set(was, { ino, isWhole: whole === 1 })
    this.#noteMade = sql.prepare('INSERT OR REPLACE INTO rescued VALUES (?,?,?)')
  }

  run(): number {
    const lost = lostRowsOf(this.#old.db)
    const isComplete = lost !== undefined && isReplayed(this.#old, this.#m)
    if (!isComplete) this.#m.roster.endFormer(this.#old.log.incarnations.filter((_, i) => this.#old.log.deviceOf(i).equals(this.#device)))
    if (lost && !isComplete) {
      addNotes(this.#m.db.path, 'changes')
      keepRestrictions(this.#old, lost, this.#m, this.#writer)
    }
    if (lost && (isComplete || !mayCompare(lost))) return this.#keepUnsharedFiles()
    const differing = this.#old.db.getMeta('repair_from') ? differingNames({ old: this.#old, replica: this.#m }, this.#keys) : []
    const keepsAll = this.#m.settings.get('late-files') === 'keep'
    const { folders: late, repositories, objects } = lateWork(this.#old, this.#m.settings.knowsGit)
    for (const top of [...late.values().map((one) => one.top), ...repositories]) this.#copyLateFolder(top)
    if (keepsAll ? this.#old.hasRemovedLogs : this.#old.hasOverlookedLogs) keepDoubtfulFiles({
      old: this.#old, replica: this.#m, writer: this.#writer,
      areRejected: true, isCopied: (was) => this.#made.has(was.ino + LATE_COPY), copy: (was, parent, name, op) => this.#makeRejected(was, parent, name, op),
    }, keepsAll ? this.#old.isRejected : this.#old.isOverlooked)
    undoRejected(this.#old, objects)
    this.#changes.gather()
    this.#common.dropReapplied()
    this.#common.dropPassedOn()
    const sides = this.#sides
    this.#limits = new VersionLimits(sides)
    for (const [file, closed] of this.#limits.closings) this.#close(file, closed)
    leaveTrashedAlone(sides)
    this.#places.notePending()
    const contests = this.#contests
    contests.findFolders()
    const folders = takeDivergedFolders(sides, late)
    const checkouts = this.#m.settings.knowsGit ? takeDivergedCheckouts(sides) : []
    if (this.#m.settings.knowsGit) keepWorkTrees(sides)
    if (this.#m.settings.knowsGit) keepGitObjects(sides, folders)
    for (const { ino, parent } of this.#m.settings.knowsGit ? outdatedIndexes(sides) : []) this.#places.putAside(ino, { parent, name: Buffer.from(INDEX), op: 0 })
    contests.findFiles()
    const inos = new Set(this.#changes.touched.keys())
    const now = new Map<number, number>()
    for (const ino of inos) {
      const inode = this.#old.now(ino)
      if (inode) now.set(ino, inode.ino)
    }
    const removed: number[] = []
    const kept: number[] = []
    const missing: number[] = []
    for (const ino of inos) {
      const isLinked = (this.#old.tree.get(ino)?.nlink ?? 0) > 0
      if (!now.has(ino)) { if (isLinked && !contests.ours.has(ino)) missing.push(ino) } else if (isLinked) kept.push(ino)
      else if (this.#changes.isRemovedHere(ino)) removed.push(now.get(ino)!)
    }
    const pairOf = (ino: number): [Inode, Inode] => [this.#old.tree.get(ino)!, this.#m.tree.get(now.get(ino)!)!]
    const named = kept.filter((ino) => this.#changes.touched.get(ino)!.isNamed)
    const isFree = (ino: number) => !contests.theirs.has(ino)
    this.#places.remove(removed.filter(isFree))
    for (const ino of inos) if (this.#changes.touched.get(ino)!.isCreated && this.#old.tree.get(ino)?.isDir && this.#old.tree.get(ino)!.nlink > 0) this.#dir(ino)
    this.#places.move(named.filter((ino) => isFree(now.get(ino)!)).map((ino) => [now.get(ino)!, this.#placesOf(ino)]))
    // A directory that was removed here may stand for a new one of the same name.
    const used = new Set(this.#dirs.values())
    this.#places.remove(removed.filter((ino) => isFree(ino) && !used.has(ino)))
    const unmoved = named.filter((ino) => !this.#hasItsNames(...pairOf(ino)))
    const unapplied = [...unmoved.map((ino) => now.get(ino)!), ...removed.filter((ino) => !used.has(ino) && this.#m.tree.get(ino)?.nlink)]
    for (const [was, successor] of contests.replaced) {
      this.#keepPrivate(was, successor)
      if (this.#changes.touched.get(was.ino)!.origin) unapplied.push(successor.ino)
    }
    noteUnapplied(this.#m, unapplied)
    noteHidden(this.#m, this.#old, this.#changes)
    // The permissions of the folders come first, because they decide whether a file has to be closed.
    kept.sort((a, b) => Number(pairOf(b)[0].isDir) - Number(pairOf(a)[0].isDir))
    for (const ino of kept) this.#change(ino, this.#m.tree.get(now.get(ino)!)!)
    // The move may have been into a private folder. A trash is one too, but is not meant as a restriction.
    const cans = new Places(this.#old.tree)
    for (const ino of unmoved) if (pairOf(ino)[1].nlink > 0 && !cans.isTrashed(pairOf(ino)[0])) this.#keepPrivate(...pairOf(ino))
    // A copy is listed as one only if the file beside it is there first.
    const { conflicts } = this.#old.tree.rows
    missing.sort((a, b) => Number(conflicts.has(a)) - Number(conflicts.has(b)))
    contests.findBlockedDatabases()
    for (const ino of missing) if (!contests.ours.has(ino)) this.#bringBack(ino)
    for (const ino of missing) if (!contests.ours.has(ino)) this.#changeByPath(ino)
    for (const copy of contests.copies) this.#copy(copy)
    for (const folder of folders) if (late.get(folder.ino)?.hasEarlierWork !== false) this.#copyFolder(folder)
    for (const checkout of checkouts) this.#copyCheckout(checkout)
    for (const { file, parent, name } of this.#m.settings.knowsGit ? replacedVersions(this.#old.db, this.#old.tree) : []) {
      const dir = this.#dir(parent)
      this.#make(file, dir, this.#places.conflictName(dir, name))
    }
    keepGuarding(this.#old.db, this.#m.db, (ino) => (this.#m.tree.get(this.#made.get(ino)?.ino ?? 0) ?? this.#old.now(ino))?.ino)
    // A rejoin has saved all files in a snapshot.
    if (this.#old.hasUnprovenLogs && this.#m.db.getMeta('from_rejoin') !== 1) keepDoubtfulFiles({
      old: this.#old, replica: this.#m, writer: this.#writer,
      isCopied: (was) => this.#made.get(was.ino)?.isWhole === true, copy: (was, parent, name) => void this.#make(was, parent, name),
    }, (op) => this.#old.isUnproven(op))
    keepDifferingFiles({
      old: this.#old, replica: this.#m, writer: this.#writer,
      isCopied: (was) => this.#made.get(was.ino)?.isWhole === true, copy: (was, parent, name) => void this.#make(was, parent, name, was.ino + REPAIR_COPY),
    }, differing)
    this.#keepFolderTimes()
    this.#history.keep()
    this.#m.db.setMeta('forked_logs', Buffer.concat(this.#old.forkedLogs))
    this.#m.journal.commit()
    return this.#ops
  }

  /** Copies the intact files of a damaged index whose versions the drive does not have. */
  #keepUnsharedFiles(): number {
    keepDoubtfulFiles({
      old: this.#old, replica: this.#m, writer: this.#writer,
      isCopied: (was) => this.#made.get(was.ino)?.isWhole === true, copy: (was, parent, name) => void this.#make(was, parent, name),
    }, (op) => !this.#old.isThere(op))
    this.#m.journal.commit()
    return this.#ops
  }

  /** Adding entries has changed the times of the directories that were made again, or whose time a program had set. */
  #keepFolderTimes(): void {
    const timed = [...this.#changes.touched].flatMap(([ino, { fields }]) => (fields.has('mtime') ? [[ino, this.#old.now(ino)] as const] : []))
    for (const [ino, made] of [...this.#made, ...timed]) {
      const [was, now] = [this.#old.tree.get(ino), made && this.#m.tree.get(made.ino)]
      const differs = was?.isDir && now?.isDir && now.nlink > 0 && (was.mtime !== now.mtime || was.mtimeNs !== now.mtimeNs)
      if (differs) this.#writer.setTime(now.ino, this.#time(was))
    }
  }

  // --- names ------------------------------------------------------------------

  /** Whether an op of now was known here before, or is of this device since. */
  #wasSeen(op: number): boolean { return !this.#changes.displaced.has(op) && this.#old.wasSeen(op) }

  /** The names of a former inode, in the directories that exist now. */
  #placesOf(ino: number): Place[] {
    return namesOf(this.#old.tree, this.#old.tree.get(ino)).flatMap(({ parent, name }) => {
      const dir = this.#old.now(parent)?.ino ?? this.#dirs.get(parent)
      return dir === undefined ? [] : [{ parent: dir, name }]
    })
  }

  /** Whether `now` has the names of `was`, and besides only names that the others have added. */
  #hasItsNames(was: Inode, now: Inode): boolean {
    const wanted = this.#placesOf(was.ino)
    const names = namesOf(this.#m.tree, now).filter((name) => this.#wasSeen(name.op) || wanted.some((place) => isSame(place, name)))
    return names.length === wanted.length && wanted.length === namesOf(this.#old.tree, was).length && wanted.every((place) => names.some((name) => isSame(place, name)))
  }

  /** Where a directory of before is now; made again with those above it if it is not. */
  #dir(ino: number): number {
    const was = this.#old.tree.get(ino)
    const known = this.#dirs.get(was?.ino ?? ino)
    if (known !== undefined) return known
    // Should they turn in a circle.
    this.#dirs.set(was?.ino ?? ino, ROOT_INO)
    let to = ROOT_INO
    const now = this.#old.now(was?.ino ?? ino)
    if (now?.isDir) to = now.ino
    else if (was?.isDir && was.nlink > 0 && was.ino !== ROOT_INO) {
      const place = this.#old.tree.rows.findName(was.parent, was.ino)
      const parent = this.#dir(was.parent)
      const former = place && this.#old.tree.openName(place.key, place.name)
      // A removed device has made this copy. Without its rename, the work in it would stay under a hidden name.
      const isHidden = former?.includes(TEMPORARY) && this.#old.isRejected(this.#old.tree.rows.named(was.parent, place!.key)!.op)
      const name = isHidden ? this.#places.conflictName(parent, Buffer.from('recovered')) : former ?? Buffer.from('recovered')
      this.#places.vacate({ parent, name })
      const there = this.#made.has(was.ino) ? undefined : this.#places.lookup(parent, name)
      // Two snapshots with the same name must stay apart.
      to = there?.isDir && !this.#old.tree.getXattr(was, SNAPSHOT_XATTR) ? there.ino : this.#make(was, parent, name) ?? ROOT_INO
    }
    this.#dirs.set(was?.ino ?? ino, to)
    return to
  }

  /** The directory that `#dir` would use without creating one: the same inode, or else the directory at the same path. */
  #existingDir(ino: number): Inode | undefined {
    const { tree } = this.#old
    const path = new Map<number, Buffer>()
    let dir: Inode | undefined
    while (!(dir = this.#old.now(ino))) {
      const was = tree.get(ino)
      const place = was && tree.rows.findName(was.parent, was.ino)
      if (!place || path.has(ino) || tree.getXattr(was, SNAPSHOT_XATTR)) return undefined
      path.set(ino, tree.openName(place.key, place.name))
      ino = was.parent
    }
    for (const name of [...path.values()].reverse()) dir &&= this.#places.isLeaving({ parent: dir.ino, name }) ? undefined : this.#places.lookup(dir.ino, name)
    return dir
  }

  // --- inodes -----------------------------------------------------------------

  /** What others have too: attributes and content as they were here. */
  #change(ino: number, now: Inode): void {
    const was = this.#old.tree.get(ino)!
    const { fields, xattrs, appended, formerMode = 0 } = this.#changes.touched.get(ino)!
    const restricted = formerMode & ~now.mode & readingBits(now.mode)
    // Contents that this device has not seen must not be opened by its older idea of the permissions.
    const isUnseen = () => (now.isDir ? !this.#old.now(ino) : !this.#wasSeen(now.version))
    const theirs = fields.size + xattrs.size > 0 && isUnseen() ? permissionsOf(this.#m.tree, now) : undefined
    if (was.isFile && now.isFile && !this.#contests.ours.has(ino) && this.#changes.isChangedHere(was)) {
      if (this.#extends(was, now) && hasEndedTransaction(this.#old, was, this.#m.tree, now)) this.#write(was, now.ino)
      else if (this.#old.isEqual(was, now)) { if (this.#extends(was, now)) fields.add('mtime') } else if (this.#isOnlyAppendedTo(was)) this.#append(appended, was, now)
      else if (this.#extends(was, now) && !this.#changes.others.has(ino)) this.#write(was, now.ino, new ReadableContent(this.#old, this.#m).over(was, now, this.#changes.clonedChunks))
      else this.#write(was, now.ino)
    }
    if (fields.size > 0) {
      const op: SetAttrOp = { type: 'setattr', ino: now.ino, ctime: this.#m.clock.now() }
      if (fields.has('mode')) op.mode = was.mode & 0o7777
      if (fields.has('uid') && !(now.isDir && theirs && letsOwnerIn(was, theirs))) op.uid = was.uid
      if (fields.has('gid')) op.gid = was.gid
      if (fields.has('atime')) op.atime = { sec: was.atime, nsec: was.atimeNs }
      if (fields.has('mtime')) op.mtime = this.#time(was)
      this.#submit(op)
    }
    for (const name of xattrs.values()) this.#xattr(was, now, name)
    if (fields.size + xattrs.size > 0) this.#close(now, restricted | (theirs ? closedBy(permissionsOf(this.#m.tree, now), theirs) : 0))
    if (fields.size + xattrs.size > 0 && this.#guarded.has(now.ino)) this.#keepPrivate(was, now)
  }

  #isOnlyAppendedTo({ ino }: Inode): boolean {
    const { appended, isAppended } = this.#changes.touched.get(ino)!
    const isStored = ({ op }: Append) => op.chunks.every(({ h }) => this.#old.chunks.findByHash(h) !== 0)
    return isAppended && appended.length > 0 && !this.#changes.others.has(ino) && appended.every(isStored)
  }

  /** Whether this device's first write was based on `now`. The version of a file does not tell all that was appended to it. */
  #extends({ ino }: Inode, now: Inode): boolean {
    const { base, baseSize } = this.#changes.touched.get(ino)!
    if (base === undefined || (now.flags & WAS_APPENDED_TO && baseSize !== now.size)) return false
    return this.#old.isThere(base) && this.#old.number(base) === now.version && this.#old.wasSeen(now.version)
  }

  /** An earlier run may have written a part of it. */
  #continues(was: Inode, now: Inode): boolean {
    return this.#extends(was, now) || this.#common.mayReplace(was, now) || Math.floor(now.version / INO_HIGH) === this.#m.journal.incarnation
  }

  /** Reapplies the attributes of an inode that has no known counterpart to the folder, or the equal file, at its path. */
  #changeByPath(ino: number): void {
    const was = this.#old.tree.get(ino)!
    const { fields, xattrs } = this.#changes.touched.get(ino)!
    const place = namesOf(this.#old.tree, was).at(0)
    if (!place || fields.size + xattrs.size === 0 || this.#made.has(ino)) return
    const there = was.isDir ? this.#existingDir(ino) : this.#places.lookup(this.#existingDir(place.parent)?.ino ?? 0, place.name)
    if (there && (was.isDir ? there.isDir : this.#old.isEqual(was, there))) this.#change(ino, there)
  }

  /** Makes this device's file, or its database and journals under names that belong together. */
  #copy({ files, from, beside, theirs, strays }: Copy): void {
    const { tree, deviceName, clock } = this.#m
    const { parent, name: stem } = beside ?? { parent: this.#dir(from.parent), name: from.name }
    const isTaken = (name: Buffer) => (['', ...COMPANIONS] as const).some((suffix) => this.#places.lookup(parent, withSuffix(name, suffix)))
    // An earlier run may have chosen the name.
    const made = this.#made.get(files.get('')!.ino)
    const place = made && tree.rows.findName(parent, made.ino)
    const free = isTaken(stem) ? conflictName(stem, deviceName, clock.nowMs() / 1000, isTaken) : stem
    const name = place ? tree.openName(place.key, place.name) : free
    for (const [suffix, was] of files) {
      const called = suffix === '' ? this.#nameAlone(was, parent, name) : withSuffix(name, suffix)
      const copy = tree.get(this.#make(was, parent, called.length <= MAX_NAME_BYTES ? called : this.#places.conflictName(parent, withSuffix(stem, suffix))) ?? 0)
      // The others may have made the file private, or moved it into a private folder.
      if (copy && theirs) this.#close(copy, closedLike(tree, theirs, tree, copy))
    }
    this.#places.remove(strays)
  }

  /** Saves this device's version of a whole folder beside that of the others, or in its place if they have removed theirs. */
  #copyFolder(was: Inode): void {
    const { tree, clock } = this.#m
    const theirs = this.#old.now(was.ino)
    const top = this.#make(was, theirs?.parent ?? this.#dir(was.parent), theirs ? folderName(tree, theirs) : folderName(this.#old.tree, was), was.ino + FOLDER_COPY)
    if (top === undefined) return
    this.#fill(top, namesBelow(this.#old.tree, was), 0)
    if (theirs) closeVersion(this.#writer, tree, tree.get(top)!, theirs)
    this.#submit(versionNoteOp(top, clock))
  }

  #copyLateFolder(was: Inode): void {
    const exceptions = { dropsPrivileges: true }
    const parent = folderFor({ old: this.#old, replica: this.#m, writer: this.#writer, areRejected: true }, was.parent, new Map())
    const top = this.#make(was, parent, folderName(this.#old.tree, was), was.ino + LATE_COPY, exceptions)
    if (top !== undefined) this.#fill(top, namesBelow(this.#old.tree, was), LATE_COPY, exceptions)
  }

  #copyCheckout({ ours, theirs }: DivergedCheckout): void {
    const { tree, clock } = this.#m
    const { parent, name } = placeForCopies(tree, theirs.top)
    const top = this.#make(ours.top, parent, this.#places.conflictName(parent, name), ours.top.ino + FOLDER_COPY)
    if (top === undefined) return
    // Its folders may still be needed in the work tree, which has the repository and may have others.
    this.#fill(top, entriesOfCheckout(this.#old.tree, ours), FOLDER_COPY)
    closeVersion(this.#writer, tree, tree.get(top)!, theirs.top)
    this.#submit(versionNoteOp(top, clock, listedCheckoutNote(tree, theirs)))
  }

  /** Makes the former entries below the folder `top`. Each is noted under its number plus `offset`. */
  #fill(top: number, entries: Iterable<{ parent: number; name: Buffer; inode: Inode }>, offset: number, exceptions?: Exceptions): void {
    const copies = new Map<number, number>()
    for (const { parent: from, name, inode } of entries) {
      const parent = copies.get(from) ?? top
      const ino = this.#make(inode, parent, name, inode.ino + offset, exceptions)
      if (ino !== undefined && inode.isDir) copies.set(inode.ino, ino)
      else if (ino !== undefined && !this.#places.lookup(parent, name)) this.#writer.link(ino, { parent, name }, [])
    }
  }

  /** What others do not have, or have removed. */
  #bringBack(ino: number): void {
    const was = this.#old.tree.get(ino)!
    const { isCreated: isOnlyHere, isLinked } = this.#changes.touched.get(ino)!
    const isChanged = isOnlyHere || (was.isFile && this.#changes.isChangedHere(was))
    // Directories: where something is in them, or were made above.
    if (was.isDir || !(isChanged || isLinked)) return
    // A file that was only moved here has none of this device's content, and would come back unreadable.
    if (!isChanged && new ReadableContent(this.#old, this.#m).isPurged(was)) return
    let made: number | undefined
    for (const { parent, name, op } of namesOf(this.#old.tree, was)) {
      // Others have removed the names that they knew, not a link that was made here.
      if (!isChanged && this.#old.isThere(op)) continue
      const dir = this.#dir(parent)
      const there = this.#places.lookup(dir, name)
      if (made === undefined && there && this.#isStartOf(was, there)) {
        this.#append(this.#changes.touched.get(ino)!.appended, was, there)
        made = there.ino
      } else if (made === undefined) {
        if (there && isChanged && !this.#made.has(was.ino) && !this.#contests.theirs.has(there.ino) && this.#common.mayReplace(was, there) && !this.#old.isEqual(was, there)) this.#write(was, there.ino)
        made = there && !this.#made.has(was.ino) && this.#old.isEqual(was, there) ? there.ino : this.#make(was, dir, this.#nameAlone(was, dir, name))
        if (made === undefined) return
      } else if (there?.ino !== made) {
        this.#writer.link(made, { parent: dir, name: this.#places.freeName(dir, name) }, [])
      }
    }
    if (made !== undefined && was.nlink > 1) this.#keepPrivate(was, this.#m.tree.get(made)!)
  }

  /** The name for a file that is not made as the journal of a database. */
  #nameAlone(was: Inode, parent: number, name: Buffer): Buffer {
    return isPartedJournal(this.#old.tree, was) ? this.#places.nameWithoutDatabase(parent, name) : name
  }

  /** Whether `was` is a log that was new when this store was copied, and `there` may be the original's. */
  #isStartOf(was: Inode, there: Inode): boolean {
    const { isCreated, appended } = this.#changes.touched.get(was.ino)!
    const isSame = isCreated && this.#old.number(was.ino) === there.ino && there.isFile && (there.flags & WAS_APPENDED_TO) !== 0
    return isSame && this.#isOnlyAppendedTo(was) && this.#old.mayBeInOriginal(appended[0]!.id)
  }

  /** A new inode as `was`, with all that it has, under a free name; the one that another run has begun, if it is there. Undefined, and told, where it can not be. It is noted under `key`. */
  #make(was: Inode, parent: number, name: Buffer, key = was.ino, exceptions: Exceptions = {}): number | undefined {
    const made = this.#made.get(key)
    if (made?.isWhole) return made.ino
    // A thief must not be able to plant a setuid program.
    if (this.#old.isRejected(was.version)) exceptions = { ...exceptions, dropsPrivileges: true }
    const begun = made && this.#m.tree.get(made.ino)
    const touched = this.#changes.touched.get(was.ino)
    const copy = was.isFile ? new ReadableContent(this.#old, this.#m).of(was, touched?.isAppended ? touched.appended : []) : undefined
    // A part of the file must not pass for all of it.
    const called = copy?.isPart ? this.#places.conflictName(parent, name) : this.#places.freeName(parent, name)
    // The folders above may not have their permissions yet, so each file is closed on its own instead.
    const original = originalOf(this.#old.tree, was, [], { keepsMarks: true })
    const ino = begun && begun.nlink > 0 ? begun.ino : this.#create(original, parent, called, key, exceptions)
    if (ino === undefined) return undefined
    const inode = this.#m.tree.get(ino)!
    if (copy && !this.#old.isEqual(was, inode)) this.#write(was, ino, copy.content)
    else if (copy) this.#keepPrivate(was, inode)
    else if (was.isDir) this.#close(inode, this.#limits?.closedFor(was, inode) ?? 0)
    this.#writer.complete(ino, original, exceptions)
    this.#note(key, ino, true)
    return ino
  }

  /** A thief must not be able to plant a setuid program. */
  #makeRejected(was: Inode, parent: number, name: Buffer, op: number): void {
    this.#make(was, parent, name, -op, { dropsPrivileges: true })
  }

  #create(original: Original, parent: number, name: Buffer, key: number, exceptions: Exceptions): number | undefined {
    const ino = this.#m.journal.newIno()
    const createIn = (dir: number) => this.#writer.create(original, { parent: dir, name: this.#places.freeName(dir, name) }, exceptions, ino)
    // Before it: the op may be the last of its commit.
    this.#note(key, ino, false)
    let outcome = createIn(parent)
    if (!this.#m.tree.get(ino)) outcome = createIn(ROOT_INO)
    if (this.#m.tree.get(ino)) return ino
    this.#note(key, undefined)
    process.emitWarning(`cannot recreate a file or folder that existed only on this device (${outcome})`)
    return undefined
  }

  /** Notes what was made for a former inode or append; undefined: nothing after all. */
  #note(was: number, ino: number | undefined, isWhole = false): void {
    if (ino === undefined) {
      this.#made.delete(was)
      this.#m.db.sql.prepare('DELETE FROM rescued WHERE was = ?').run(was)
    } else {
      this.#made.set(was, { ino, isWhole })
      this.#noteMade.run(was, ino, isWhole ? 1 : 0)
    }
    this.#m.journal.touched()
  }

  /** Call it before `now` gets the contents of `was`. It may have other permissions, or lie below more open folders. */
  #keepPrivate(was: Inode, now: Inode): void {
    const closed = closedLike(this.#old.tree, was, this.#m.tree, now) | (this.#limits?.closedFor(was, now) ?? 0)
    if (closed !== 0) this.#guarded.add(now.ino)
    this.#close(now, closed)
  }

  #close(inode: Inode, closed: number): void { this.#writer.close(inode, closed) }

  #xattr(was: Inode, now: Inode, name: Buffer): void {
    const value = this.#old.tree.getXattr(was, name) ?? null
    const there = this.#m.tree.getXattr(now, name)
    if (value === null ? there === undefined : there?.equals(value)) return
    this.#submit({ type: 'xattr', ino: now.ino, name, value, ctime: this.#m.clock.now() })
  }

  #write(was: Inode, ino: number, { size, extents }: Content = { size: was.size, extents: this.#old.tree.rows.allExtents(was.ino) }): void {
    this.#keepPrivate(was, this.#m.tree.get(ino)!)
    const chunk = (num: number) => (num > 0 ? this.#old.chunk(num) : { ...this.#m.tree.rows.chunks.identity(-num)!, num: -num })
    this.#writer.write(this.#m.tree.get(ino)!, { size, extents, chunk, mtime: this.#time(was) })
  }

  #append(appends: readonly Append[], was: Inode, now: Inode): void {
    const { tree, log, journal } = this.#m
    this.#keepPrivate(was, now)
    reapplyAppends({
      old: this.#old.tree, now: tree, incarnationId: (i) => this.#old.log.incarnationId(i), chunk: (num) => this.#old.chunk(num), submit: (op) => void this.#submit(op),
      mayHaveCopies: [...this.#old.splits.values()].some(({ isExact }) => !isExact) || log.incarnations.some((id, inc) => inc !== journal.incarnation && this.#old.log.find(id) < 0),
      isShared: (origin) => this.#old.sharedOrigins.has(origin),
      isRecovered: (id) => this.#old.recoveryOf(id) !== undefined, withoutDoubtful: (lacking) => this.#withoutDoubtful(lacking, was, now),
      // Ops and inodes have numbers of the same range.
      isDone: (id) => this.#made.has(-id), note: (id, ino) => this.#note(-id, ino, true),
    }, appends, was, now)
  }

  #withoutDoubtful(lacking: Append[], was: Inode, now: Inode): Append[] {
    const appends = lacking.filter(({ id }) => this.#old.mayBeInOriginal(id))
    const from = appends.length > 0 ? earliestOffset(this.#old, this.#m, was, now, appends) : Infinity
    if (from >= now.size) return lacking
    keepDoubtfulLines({ old: this.#old, replica: this.#m, keys: this.#keys }, { was, now, appends, from })
    for (const { id } of appends) this.#note(-id, now.ino, true)
    return lacking.filter(({ id }) => !this.#old.mayBeInOriginal(id))
  }

  #time(inode: Inode): Time { return { sec: inode.mtime, nsec: inode.mtimeNs } }

  #submit(op: FactualOp): Outcome { return this.#writer.submit(op) }

  #count(outcome: Outcome): Outcome {
    if (outcome === '') this.#ops++
    return outcome
  }
}
