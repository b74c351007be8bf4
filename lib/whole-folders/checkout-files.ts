/** Says which files belong to the version of a git checkout, and writes a version into the work tree. */
import { hash } from 'node:crypto'
import { OPERATIONS } from '../git/checkout.js'
import { inodeBelow } from '../git/directories.js'
import type { Files } from '../file/files.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { S_IFMT, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { hasSameContent } from '../tree/seen-file.js'
import { SystemFolder, TEMPORARY } from '../tree/system-folder.js'
import { fileUnit } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf, filesBelow } from '../tree/walk.js'
import { kindOf } from '../tree/whole-folders.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import type { Place, TreeWriter } from '../tree/writer/tree-writer.js'
import { must, type EntryFilter } from './folder-copy.js'
import { WorkTrees, type WorkTreesHost } from '../git/work-trees.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'

const DOT_GIT = Buffer.from('.git')
/** The entries of a git directory that describe its checkout, apart from `HEAD` and the index. */
const OPERATION_STATE = [...OPERATIONS, 'MERGE_MSG', 'MERGE_MODE', 'AUTO_MERGE', 'REBASE_HEAD', 'sequencer']
const STATE = [...OPERATION_STATE, 'index', 'HEAD']

/** A work tree, and the git directory that has its `HEAD` and index. */
export interface CheckoutFolders {
  readonly top: Inode
  readonly gitDir: Inode
}

/** Tells what programs have done since the versions were saved. It stays as it is. */
export interface LaterWork {
  hasName(place: Place): boolean
  hasFile(ino: number): boolean
  /** Whether a program has written contents that no version has. */
  isUnsaved(file: Inode): boolean
}

export const NO_LATER_WORK: LaterWork = { hasName: () => false, hasFile: () => false, isUnsaved: () => false }

/** A version has the working files, and a folder `.git` with nothing but the state of the checkout. */
export function checkoutEntries(
  tree: Tree,
  { top, gitDir }: CheckoutFolders,
  tracked: ReadonlySet<number>,
): EntryFilter {
  return (dir, name, inode) => {
    if (dir === gitDir.ino) return STATE.includes(name.toString('latin1')) ? inode : undefined
    if (dir === top.ino && name.equals(DOT_GIT)) return tree.get(gitDir.ino)
    return isOwnUnit(tree, name, inode, tracked) ? undefined : inode
  }
}

/** Other checkouts and whole folders inside a work tree have their own conflicts, unless git tracks the latter. */
export function isOwnUnit(tree: Tree, name: Buffer, inode: Inode, tracked: ReadonlySet<number>): boolean {
  if (name.includes(TEMPORARY) || inode.ino === new SystemFolder(tree).ino) return true
  return (
    inode.isDir &&
    (inodeBelow(tree, inode, '.git') !== undefined || (kindOf(tree, inode) !== undefined && !tracked.has(inode.ino)))
  )
}

/** The whole folders of a work tree that its index has files in. None if that cannot be read. */
export async function trackedUnits(host: WorkTreesHost, { top, gitDir }: CheckoutFolders): Promise<Set<number>> {
  const [units, pause] = [new Set<number>(), slicer()]
  const paths = await new WorkTrees(host).trackedFolders(gitDir).catch((error: unknown) => {
    if (!isDfsError(error)) throw error
    return []
  })
  for (const path of paths) {
    const folder = inodeBelow(host.tree, top, path)
    if (folder?.isDir && kindOf(host.tree, folder)) units.add(folder.ino)
    await pause()
  }
  return units
}

/** The whole folders of a work tree that one of these copies of it has too, and that no program here has open. */
export async function savedUnits(
  { tree, files }: Omit<RestoreHost, 'writer'>,
  top: Inode,
  copies: readonly Inode[],
): Promise<Set<number>> {
  const [units, pause] = [new Set<number>(), slicer()]
  const isOpen = (folder: Inode): boolean =>
    [...files.opened()].some(({ inode }) => inode.nlink > 0 && tree.isWithin(tree.get(inode.parent)!, folder))
  const pairs = copies.map((copy) => [copy.ino, top.ino])
  for (const [copy, present] of pairs) {
    for (const { name, ino } of entriesOf(tree, copy)) {
      const folder = tree.get(ino)?.isDir && tree.get(present) && tree.get(tree.lookup(tree.get(present)!, name))
      if (folder && folder.isDir) pairs.push([ino, folder.ino])
      if (folder && folder.isDir && kindOf(tree, tree.get(ino)!) && !isOpen(folder)) units.add(folder.ino)
      await pause()
    }
  }
  return units
}

/** Returns a test whether any of the versions has the contents of a file. A version shares the extents of its originals. */
export async function savedContents(tree: Tree, versions: readonly Inode[]): Promise<(file: Inode) => boolean> {
  const keyOf = ({ ino, size }: Inode): string => hash('sha256', JSON.stringify([size, tree.rows.allExtents(ino)]))
  const piecesOf = ({ ino }: Inode): string[] =>
    tree.rows.allExtents(ino).map(({ chunk, coff, len }) => [chunk, coff, len].join())
  const [keys, pieces] = [new Set<string>(), new Set<string>()]
  for (const version of versions) {
    for await (const file of filesBelow(tree, version)) {
      keys.add(keyOf(file))
      for (const piece of piecesOf(file)) pieces.add(piece)
    }
  }
  // A merge joins the lines that two devices have appended.
  const isJoined = (file: Inode): boolean =>
    (file.flags & WAS_APPENDED_TO) !== 0 && piecesOf(file).every((piece) => pieces.has(piece))
  return (file) => keys.has(keyOf(file)) || isJoined(file)
}

export interface RestoreHost {
  readonly tree: Tree
  readonly files: Pick<Files, 'find' | 'opened'>
  readonly writer: TreeWriter
}

type Steps = Generator<undefined, undefined>

/** Makes a checkout equal to a version in place, so that editors, shells and local folders keep their folders. */
export class CheckoutRestore {
  constructor(
    private readonly host: RestoreHost,
    private readonly later: LaterWork,
    /** The result of `savedUnits`. */
    private readonly units: ReadonlySet<number>,
  ) {}

  /** It yields wherever other work may run. Throws if an op is refused, as with ENOSPC. */
  *steps(version: Inode, { top, gitDir }: CheckoutFolders): Steps {
    const { tree } = this.host
    const state = inodeBelow(tree, version, '.git')
    const [head, savedHead] = [gitDir, state].map((dir) => dir && inodeBelow(tree, dir, 'HEAD'))
    if (!state || !head || !savedHead || this.#isLater(head, { parent: gitDir.ino, name: Buffer.from('HEAD') })) return
    // An index that git has written since then describes the other branch.
    const forState = hasSameContent(tree, head, savedHead)
      ? this
      : new CheckoutRestore(this.host, NO_LATER_WORK, this.units)
    // Git must never find the index of one version with the HEAD of another, so nothing runs in between.
    for (const name of STATE) Array.from(forState.#entry(state.ino, { parent: gitDir.ino, name: Buffer.from(name) }))
    yield* this.#folder(version.ino, top.ino)
  }

  /** `from` is 0 to empty the folder. */
  *#folder(from: number, to: number): Steps {
    const { tree } = this.host
    for (const { name } of entriesOf(tree, to)) yield* this.#workingEntry(from, { parent: to, name })
    for (const { name } of from === 0 ? [] : entriesOf(tree, from))
      if (!this.#at({ parent: to, name })) yield* this.#workingEntry(from, { parent: to, name })
  }

  *#workingEntry(from: number, place: Place): Steps {
    yield
    const { tree } = this.host
    const present = this.#at(place)
    if (place.name.equals(DOT_GIT) || (present && isOwnUnit(tree, place.name, present, this.units))) return
    // A database and its journals are not written one by one.
    const plain = isConflictName(place.name) ? plainName(place.name) : place.name
    if (present?.isFile && fileUnit(tree, place.parent, plain).kind === 'database') return
    if (present?.isFile && this.later.isUnsaved(present)) return
    if (present?.isFile && plain !== place.name && this.#isDisplacedOriginal(from, present, { ...place, name: plain }))
      return
    yield* this.#entry(from, place)
  }

  /** Whether a conflict copy has the file of this version, which cannot get its name back because of later work. */
  #isDisplacedOriginal(from: number, copy: Inode, place: Place): boolean {
    const [wanted, present] = [this.#at({ parent: from, name: place.name }), this.#at(place)]
    if (!wanted?.isFile || !hasSameContent(this.host.tree, copy, wanted)) return false
    const stays = this.#isLater(present, place) || (present?.isFile === true && this.later.isUnsaved(present))
    return stays && !(present && hasSameContent(this.host.tree, present, wanted))
  }

  *#entry(from: number, place: Place): Steps {
    const { tree, writer } = this.host
    const wanted = this.#at({ parent: from, name: place.name })
    let present = this.#at(place)
    if (!tree.get(place.parent)?.nlink || this.#isLater(present, place)) return
    if (present && wanted && this.#canBecome(present, wanted)) {
      if (present.isDir) return yield* this.#folder(wanted.ino, present.ino)
      if (present.isFile && !hasSameContent(tree, present, wanted)) must(writer.write(present, contentOf(tree, wanted)))
      return void must(writer.setAttributes(present.ino, originalOf(tree, wanted, [])))
    }
    if (present?.isDir) {
      yield* this.#folder(0, present.ino)
      present = this.#at(place)
    }
    // A folder stays if it has later work.
    if (present && writer.remove(present, place) !== '') return
    if (!wanted) return
    const original = { ...originalOf(tree, wanted, []), linkKey: undefined }
    const ino = must(writer.copy(original, place, wanted.isFile ? contentOf(tree, wanted) : undefined))
    if (wanted.isDir) yield* this.#folder(wanted.ino, ino)
  }

  /** A write to a file with hard links would change it under its other names too. */
  #canBecome(present: Inode, wanted: Inode): boolean {
    const { tree } = this.host
    if ((present.mode & S_IFMT) !== (wanted.mode & S_IFMT)) return false
    if (present.isLink) return tree.readlink(present).equals(tree.readlink(wanted))
    return !present.isFile || present.nlink === 1 || hasSameContent(tree, present, wanted)
  }

  #isLater(present: Inode | undefined, place: Place): boolean {
    if (this.later.hasName(place)) return true
    if (!present || present.isDir) return false
    const file = this.host.files.find(present.ino)
    return this.later.hasFile(present.ino) || Boolean(file?.isDirty || file?.writers)
  }

  #at({ parent, name }: Place): Inode | undefined {
    const { tree } = this.host
    const dir = tree.get(parent)
    return dir && tree.get(tree.lookup(dir, name))
  }
}
