/**
 * A resync merges nothing (docs/internals/membership.md, "Resync"). Where both sides have touched a file, a name or a
 * database, that of the other devices stays as it is, and this device's goes beside it. This module finds those contests.
 * rebase.ts reproduces everything else, and diverged-folders.ts does the same for whole folders.
 */
import { foldersUpFrom, isGitDirectory } from '../git/directories.js'
import { Places } from '../offline-work/places.js'
import { JOURNALS, SHARED_MEMORY, splitSuffix, withSuffix, type Suffix } from '../tree/companions.js'
import { authorOf, ROOT_INO, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { readingBits } from '../tree/permissions.js'
import { ROTATION_SUFFIX } from '../tree/merge/saves.js'
import { folderName, listingByNames, TreeUnits } from '../tree/tree-units.js'
import { GuardedTable } from '../vfs/views/guarded-table.js'
import { displacedDatabases } from './displaced-databases.js'
import { hasUnseenChanges, namesBelow, type DivergedFoldersHost } from './diverged-folders.js'
import { earlierCopyWith } from './former-journals.js'
import { fileAt, mainName, membersOf, unitAt, type Members } from './members.js'
import { namesOf, type ReappliedNames } from './reapply-names.js'
import type { Place } from './unshared-changes.js'

/** This device's version of a file or database. */
export interface Copy {
  files: Members
  /** Its name in the former tree. */
  from: Place
  /** The others' version and its name, unless they have removed it. */
  theirs: Inode | undefined
  beside: Place | undefined
  /** Its journals that had reached the others, and lie beside a version for which they were not written. */
  strays: number[]
}

/** The others' side of a former file. Its inode and its path lead to different files if they have moved or replaced it. */
interface Counterpart {
  /** The same file in the present tree, unless they have removed it. */
  own: Inode | undefined
  /** `own` is the file that this device's has replaced in a save. */
  isOriginal: boolean
  /** The file at its path, with its journals. */
  rivals: Members
  /** `own`, with its journals. */
  moved: Members
  /** Another folder has taken the path of its folder. */
  isInOtherFolder: boolean
  /** They have put another file at its path. */
  isReplaced: boolean
  /** The name beside which a conflict copy belongs. */
  beside: Place | undefined
}

export interface ContestsHost extends DivergedFoldersHost {
  readonly places: ReappliedNames
  /** Whether this device has made `was` from the content that `now` has. */
  continues(was: Inode, now: Inode): boolean
  /** Whether this device has only added lines, which can follow any version of their file. */
  isOnlyAppendedTo(was: Inode): boolean
}

export class Contests {
  /** The present inodes that keep their names and contents. */
  readonly theirs = new Set<number>()
  /** The former files that go into `copies`. */
  readonly ours = new Set<number>()
  readonly copies: Copy[] = []
  /** The files that this device has moved or restricted, each with the file by which the others have replaced it. */
  readonly replaced: [was: Inode, now: Inode][] = []
  readonly #host: ContestsHost
  readonly #cans: Record<'old' | 'now', Places>
  /** The present files that have lost a name here, and that the others have moved. */
  readonly #movedThere = new Set<number>()
  /** By former name, the files that have lost it here, and that the others have restricted. */
  readonly #restricted = new Map<string, Inode>()
  /** By former name, the present files that this device has removed. */
  readonly #removed = new Map<string, Inode>()
  /** Present folders below which the others have changed nothing. */
  readonly #unchanged = new Set<number>()
  /** By main file, the databases that only this device has, at a name that the others' files may have to leave. */
  readonly #newDatabases = new Map<number, Copy>()
  readonly #units: TreeUnits
  readonly #atPath = new Map<number, Inode | undefined>()

  constructor(host: ContestsHost) {
    this.#host = host
    this.#cans = { old: new Places(host.old.tree), now: new Places(host.now) }
    this.#atPath.set(ROOT_INO, host.now.get(ROOT_INO))
    this.#units = new TreeUnits(host.old.tree, listingByNames)
  }

  /** Call it first, because the moves of folders decide where the files are. */
  findFolders(): void {
    const { old, now: tree, changes } = this.#host
    // A folder is removed after its entries. Going backwards searches each removed tree only once.
    for (const [ino, { isNamed }] of [...changes.touched].reverse()) {
      const [was, now] = [this.#linked(ino), isNamed && old.now(ino)]
      if (!now || !now.isDir || this.theirs.has(now.ino) || !this.#isFolderContested(was, now)) continue
      this.#keep([now])
      if (!was && (this.#isNamedThere(now) || isGitDirectory(tree, now))) this.#keepRemovedBelow(now)
    }
  }

  /** The removal of a folder does not apply, so neither does that of its contents. */
  #keepRemovedBelow(folder: Inode): void {
    const { old, now } = this.#host
    for (const { inode } of namesBelow(now, folder)) if (!old.former(inode.ino)?.nlink) this.#keep([inode])
  }

  /** Call it before anything is reapplied. */
  findFiles(): void {
    const { old, changes } = this.#host
    for (const ino of [...changes.touched.keys()]) this.#restoreMovedFolder(ino)
    for (const ino of changes.touched.keys()) this.#noteReplacements(ino)
    for (const { files, from } of displacedDatabases(old)) {
      for (const { ino } of files.values()) this.ours.add(ino)
      this.copies.push({ files, from, beside: undefined, theirs: undefined, strays: [] })
    }
    for (const [ino, { isNamed, isCreated, chosenOver, origin }] of changes.touched) {
      const [was, now] = [this.#linked(ino), old.now(ino)]
      const contested = now && isNamed && !now.isDir ? this.#contestedFiles(was, now, origin) : []
      // A move that does not apply replaces nothing.
      const names = contested.length > 0 ? namesOf(old.tree, was) : []
      this.#keep([...contested, ...names.flatMap((name) => this.#removed.get(keyOf(name)) ?? [])])
      if (was && !now && !isCreated && chosenOver !== undefined) this.#keepBoth(was, old.now(chosenOver))
      this.#examine(was)
    }
    // All writes to these may have reached the others, who may have changed the database meanwhile.
    for (const ino of new GuardedTable(old.db).all()) this.#examine(this.#linked(ino))
  }

  /** Call it after the moves and removals. The files of a new database whose name is still in use must stay together. */
  findBlockedDatabases(): void {
    const { now, directoryNow } = this.#host
    for (const copy of this.#newDatabases.values()) {
      const isBlocked = membersOf(now, directoryNow(copy.from.parent), copy.from.name).size > 0
      if (!isBlocked || this.ours.has(copy.files.get('')!.ino)) continue
      for (const { ino } of copy.files.values()) this.ours.add(ino)
      this.copies.push(copy)
    }
  }

  /** A folder that this device has moved and the others have removed comes back, with the files that are stored here. */
  #restoreMovedFolder(ino: number): void {
    const { old, changes } = this.#host
    const [was, { isLinked, isCreated }] = [this.#linked(ino), changes.touched.get(ino)!]
    if (!was?.isDir || !isLinked || isCreated || old.now(ino) || old.hasUnprovenLogs) return
    changes.recreate(ino)
    for (const { inode } of namesBelow(old.tree, was))
      if (!old.now(inode.ino) && old.isStored(inode.ino)) changes.recreate(inode.ino)
  }

  /** Notes the files that one side has replaced, while the other has moved or restricted them. */
  #noteReplacements(ino: number): void {
    const { old, changes, places, directoryNow } = this.#host
    const { origin, isCreated, fields } = changes.touched.get(ino)!
    const [was, now] = [old.tree.get(ino), old.now(ino)]
    const place = origin ?? (isCreated || !fields.has('mode') ? undefined : namesOf(old.tree, was).at(0))
    if (origin && now && !was?.nlink) this.#removed.set(keyOf(origin), now)
    if (!place || this.#units.of(place.parent).top) return
    if (now?.isFile && origin && !this.#cans.now.isTrashed(now)) {
      const isRestricted = was && was.mode & ~now.mode & readingBits(now.mode) && !fields.has('mode')
      if (isRestricted) this.#restricted.set(keyOf(place), now)
      if (this.#isNamedThere(now)) this.#movedThere.add(now.ino)
    } else if (!now && was?.isFile && was.nlink > 0 && !(origin && fileAt(old.tree, origin))) {
      const successor = places.lookup(directoryNow(place.parent)?.ino ?? 0, place.name)
      if (successor?.isFile && this.#isNamedThere(successor)) this.replaced.push([was, successor])
    }
  }

  /** The others have removed the version that this device has chosen, unless they have it in `other`. */
  #keepBoth(chosen: Inode, other: Inode | undefined): void {
    const { old, changes } = this.#host
    if (other && old.isEqual(chosen, other)) return
    changes.recreate(chosen.ino)
    if (other) this.#keep([other])
  }

  #linked(ino: number): Inode | undefined {
    const was = this.#host.old.tree.get(ino)
    return was?.nlink ? was : undefined
  }

  /** This device has moved the folder `now`, or removed it if there is no `was`. */
  #isFolderContested(was: Inode | undefined, now: Inode): boolean {
    const { old, places } = this.#host
    if (this.#isNamedThere(now)) return true
    // The others' work follows a folder, but not into the trash, and not if its path would show other files.
    const [{ parent, name }] = places.of(now.ino)
    const formerParent = old.former(parent)
    const isReplaced = formerParent && ![0, was?.ino].includes(old.tree.lookup(formerParent, name))
    if (was && !isReplaced && !this.#cans.old.isTrashed(was)) return false
    if (!this.#unchanged.has(parent) && hasUnseenChanges(this.#host, now)) return true
    this.#unchanged.add(now.ino)
    return false
  }

  /** The same for any other inode. Returns all files of a database. */
  #contestedFiles(was: Inode | undefined, now: Inode, origin: Place | undefined): Inode[] {
    const { old, now: tree, places, wasSeen } = this.#host
    const [place] = places.of(now.ino)
    // A finished journal goes wherever others have moved it: it would undo later changes of its database.
    const wasJournal = !origin || splitSuffix(origin.name).suffix !== ''
    if (!was && wasJournal && !tree.companions.isOrdinary(now, place.parent, place.name)) {
      const copy = earlierCopyWith(old, tree, now)
      return !wasSeen(now.version) || (copy && this.#isNamedThere(copy)) ? [now] : []
    }
    const isRotated = now.flags & WAS_APPENDED_TO && namesOf(old.tree, was).some((to) => isRotation(place, to))
    const hasNoNews = isRotated || (was && old.isEqual(was, now))
    const files = now.isFile ? [...unitAt(tree, place).values()] : [now]
    const isTouched = (one: Inode): boolean =>
      one.ino === now.ino && hasNoNews ? this.#isNamedThere(one) : this.#isTouchedThere(one)
    return files.some(isTouched) ? files : []
  }

  /** Decides on the contents of a former file, or of the database to which it belongs. */
  #examine(file: Inode | undefined): void {
    const { old } = this.#host
    const place = file?.isFile && !this.ours.has(file.ino) ? namesOf(old.tree, file).at(0) : undefined
    if (!file || !place) return
    const from = { parent: place.parent, name: mainName(old.tree, place) }
    const files = membersOf(old.tree, old.tree.get(from.parent), from.name)
    // A repair also reads a damaged index, in which a name may not lead to its file.
    if (!files.has('')) files.set('', file)
    for (const suffix of JOURNALS) if (this.ours.has(files.get(suffix)?.ino ?? 0)) files.delete(suffix)
    const other = this.#counterpartOf(files.get('')!, from)
    const strays = this.#straysIn(files, other.rivals)
    if (strays.length === 0 && ![...files.values()].some((was) => this.#isEdited(was))) return

    const { own, rivals, moved, beside } = other
    const fits = !other.isOriginal && [...files.values()].every((was) => this.#fits(was))
    const isDatabase = [files, rivals, moved].some((members) => JOURNALS.some((suffix) => members.has(suffix)))
    const isContested = isDatabase
      ? this.#isDatabaseContested(files, other, fits)
      : this.#isFileContested(files.get('')!, other, fits)
    const copy = { files, from, beside, theirs: own ?? rivals.get(''), strays }
    if (!isContested) {
      if (isDatabase && this.#needsFreeName(files, rivals)) this.#newDatabases.set(files.get('')!.ino, copy)
      return
    }
    this.#keep([...rivals.values(), ...moved.values()])
    // The copy goes to another folder, so it does not stand in for the file that it has replaced.
    if (other.isInOtherFolder)
      this.#keep([...files].flatMap(([suffix, was]) => this.#replacedBy(was, from, suffix) ?? []))
    // Shared memory means nothing to another machine.
    const memory = isDatabase && fileAt(old.tree, { ...from, name: withSuffix(from.name, SHARED_MEMORY) })
    for (const { ino } of [...files.values(), ...(memory ? [memory] : [])]) this.ours.add(ino)
    this.copies.push(copy)
  }

  #counterpartOf(main: Inode, from: Place): Counterpart {
    const { old, now: tree, places, directoryNow } = this.#host
    const dir = this.#folderAt(from.parent)
    const rivals = membersOf(tree, dir, from.name)
    const original = old.now(main.ino) ? undefined : this.#originalOf(main, from, rivals.has(''))
    const own = original ?? old.now(main.ino)
    const ownPlaces = own ? places.of(own.ino) : []
    const isVisible = ({ parent }: Place): boolean => this.#cans.now.foldersInTrash(parent).length === 0
    const ownPlace = ownPlaces.find(isVisible) ?? ownPlaces.at(0)
    const moved = ownPlace ? membersOf(tree, tree.get(ownPlace.parent), ownPlace.name) : rivals
    const rival = rivals.get('')
    const isInOtherFolder = dir?.ino !== directoryNow(from.parent)?.ino
    const isReplaced = rival !== undefined && rival.ino !== own?.ino && (isInOtherFolder || this.#isTouchedThere(rival))
    // Beside a document that this device knew as a different one, resolving the conflict would delete that document.
    const isDifferent = own && rival && rival.ino !== own.ino && old.former(rival.ino)?.nlink
    const isAtPath = rival && !isDifferent && (isReplaced || !own || rival.ino === own.ino)
    const beside = isAtPath ? { parent: dir!.ino, name: from.name } : ownPlace
    return { own, isOriginal: original !== undefined, rivals, moved, isInOtherFolder, isReplaced, beside }
  }

  /**
   * The others' file of which the new file `main` is a version, if they have moved or restricted it. A file that may be a
   * different document keeps its name, unless that `isTaken`. It stays as private as any file that it has replaced.
   */
  #originalOf(main: Inode, from: Place, isTaken: boolean): Inode | undefined {
    const { now, isSave } = this.#host.changes.predecessorOf(main.ino) ?? {}
    const isMoved = now !== undefined && this.#movedThere.has(now.ino)
    return isMoved && (isSave || isTaken) ? now : this.#restricted.get(keyOf(from))
  }

  #replacedBy(was: Inode, { parent, name }: Place, suffix: Suffix): Inode | undefined {
    const removed = this.#removed.get(keyOf({ parent, name: withSuffix(name, suffix) }))
    return this.#host.changes.predecessorOf(was.ino)?.now ?? removed
  }

  /** `fits`: this device's contents can go into the others' files. Removes foreign journals from `files`. */
  #isDatabaseContested(files: Members, { own, rivals, moved, isReplaced }: Counterpart, fits: boolean): boolean {
    const isMispaired = this.#dropForeignJournals(files).some((suffix) => rivals.has(suffix))
    if (!fits || isMispaired) return true
    const touched = this.#host.changes.touched.get(files.get('')!.ino)
    const isRemoved = !own && !touched?.isCreated
    const isTouched = (one: Inode): boolean => this.theirs.has(one.ino) || this.#isTouchedThere(one)
    // A move by a third device is not reapplied, so the journals would get the names of a database that stays elsewhere.
    const isElsewhere = own && own.ino !== rivals.get('')?.ino && !touched?.isNamed
    const hasChanged = isReplaced || isRemoved || isElsewhere || [...rivals.values(), ...moved.values()].some(isTouched)
    return hasChanged && !this.#areEqual(files, rivals)
  }

  /** Whether this is a new database, and other files have its name. */
  #needsFreeName(files: Members, rivals: Members): boolean {
    const isNew = (was: Inode): boolean => was.nlink === 1 && !this.#host.old.now(was.ino)
    return rivals.size > 0 && [...files.values()].every(isNew) && !this.#areEqual(files, rivals)
  }

  #isFileContested(was: Inode, { own, rivals, isReplaced, isInOtherFolder }: Counterpart, fits: boolean): boolean {
    const { old, isOnlyAppendedTo } = this.#host
    const rival = rivals.get('')
    // In its own folder, a new file simply gets a free name.
    if (!own) return isReplaced && isInOtherFolder && !old.isEqual(was, rival!)
    const isMoved = rival?.ino !== own.ino && (isReplaced || this.#isNamedThere(own))
    return !fits || (isMoved && !isOnlyAppendedTo(was))
  }

  #keep(inodes: readonly Inode[]): void {
    for (const { ino } of inodes) {
      this.theirs.add(ino)
      this.#host.places.stays(ino)
    }
  }

  #isEdited(was: Inode): boolean {
    const { old, changes } = this.#host
    const [now, touched] = [old.now(was.ino), changes.touched.get(was.ino)]
    if (now) return changes.isChangedHere(was) && !old.isEqual(was, now)
    return changes.isChangedHere(was) || touched?.isCreated === true
  }

  /** Whether this device's content can go into the others' file without destroying any of theirs. */
  #fits(was: Inode): boolean {
    const { old, changes, continues, isOnlyAppendedTo } = this.#host
    const now = old.now(was.ino)
    return !now || !changes.touched.has(was.ino) || !this.#isEdited(was) || isOnlyAppendedTo(was) || continues(was, now)
  }

  #isTouchedThere(now: Inode): boolean {
    return !this.#host.wasSeen(now.version) || this.#isNamedThere(now)
  }

  #isNamedThere(now: Inode): boolean {
    return this.#host.places.of(now.ino).some(({ op }) => !this.#host.wasSeen(op))
  }

  /**
   * The present folder for a former one. If the others have put another folder at its path, it is that one, except in a git
   * directory or a whole folder, whose files must stay together.
   */
  #folderAt(ino: number): Inode | undefined {
    const { old, changes, places, directoryNow } = this.#host
    const unknown: Inode[] = []
    for (const folder of foldersUpFrom(old.tree, ino)) {
      if (this.#atPath.has(folder.ino)) break
      unknown.push(folder)
    }
    for (const folder of unknown.reverse()) {
      const isMoved = changes.touched.get(folder.ino)?.isNamed && !this.theirs.has(old.now(folder.ino)?.ino ?? 0)
      const above = isMoved ? undefined : this.#atPath.get(folder.parent)
      const there = above && !this.#units.of(folder.ino).top && places.lookup(above.ino, folderName(old.tree, folder))
      this.#atPath.set(folder.ino, there && there.isDir ? there : directoryNow(folder.ino))
    }
    return this.#atPath.has(ino) ? this.#atPath.get(ino) : directoryNow(ino)
  }

  /** Leaves out the journals that a merge here has put beside this device's version of the main file. */
  #dropForeignJournals(files: Members): Suffix[] {
    const { old, changes } = this.#host
    const main = files.get('')!
    if (!changes.isChangedHere(main) || !old.isOwn(authorOf(main))) return []
    const isForeign = (journal: Inode): boolean =>
      !changes.isChangedHere(journal) && !old.isOwn(authorOf(journal)) && !isPaired(old, main, journal)
    const foreign = JOURNALS.filter((suffix) => files.get(suffix)?.size && isForeign(files.get(suffix)!))
    for (const suffix of foreign) files.delete(suffix)
    return foreign
  }

  #straysIn(ours: Members, theirs: Members): number[] {
    const { old, now: tree, wasSeen } = this.#host
    const main = theirs.get('')
    return JOURNALS.flatMap((suffix) => {
      const [was, now] = [ours.get(suffix), theirs.get(suffix)]
      const isOurs = was && now && old.isOwn(authorOf(was)) && old.now(was.ino)?.ino === now.ino && wasSeen(now.version)
      return isOurs && main && !wasSeen(main.version) && tree.rows.pairs.verdict(main, now) === 'foreign' ? now.ino : []
    })
  }

  #areEqual(ours: Members, theirs: Members): boolean {
    const isEqual = ([suffix, was]: [Suffix, Inode]): boolean =>
      theirs.has(suffix) && this.#host.old.isEqual(was, theirs.get(suffix)!)
    return ours.size === theirs.size && [...ours].every(isEqual)
  }
}

/** A journal without a record belongs to the database beside it, unless either is in a conflict that is not final. */
function isPaired(old: ContestsHost['old'], main: Inode, journal: Inode): boolean {
  const { rows } = old.tree
  const verdict = rows.pairs.verdict(main, journal)
  if (verdict !== 'unknown') return verdict === 'paired'
  const copies = [main, journal].flatMap(({ ino }) => [ino, ...(rows.conflictsOf(ino) ?? [])])
  return copies.every((ino) => !rows.conflicts.has(ino) || old.isFinal(rows.conflicts.get(ino)!.op))
}

const keyOf = ({ parent, name }: Place): string => `${parent}/${name.toString('latin1')}`

function isRotation({ name: from }: Place, { name: to }: Place): boolean {
  return to.subarray(0, from.length).equals(from) && ROTATION_SUFFIX.test(to.toString('latin1', from.length))
}

/** What the others have moved into a trash counts as removed if this device has put work into it. */
export function leaveTrashedAlone({ old, now, changes, wasSeen }: DivergedFoldersHost): void {
  const [before, after] = [new Places(old.tree), new Places(now)]
  const isMovedThere = (inode: Inode): boolean => !wasSeen(after.at(after.of(inode))?.op ?? 0)
  const isTrashedThere = (inode: Inode): boolean =>
    after.isTrashed(inode) && [inode, ...foldersUpFrom(now, inode.parent)].some(isMovedThere)
  for (const [ino, { isCreated, isLinked }] of changes.touched) {
    const was = old.tree.get(ino)
    const isWritten = was && (isCreated || (was.isFile && changes.isChangedHere(was)))
    const names = isWritten || isLinked ? namesOf(old.tree, was) : []
    const files = isWritten ? names.flatMap((place) => [was, ...unitAt(old.tree, place).values()]) : []
    for (const own of [...files, ...names.flatMap(({ parent }) => [...foldersUpFrom(old.tree, parent)])]) {
      const theirs = old.now(own.ino)
      if (theirs && isTrashedThere(theirs) && !before.isTrashed(own)) old.untouchable.add(theirs.ino)
    }
  }
}
