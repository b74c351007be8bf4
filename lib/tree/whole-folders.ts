/** Finds whole folders in the tree, and describes the saved versions of them (docs/internals/units.md). */
import type { Clock } from '../clock.js'
import type { Op, XattrOp } from '../log/ops.js'
import { isConflictName } from './conflict-name.js'
import { INO_HIGH, ROOT_INO, type Inode } from './inode.js'
import { SystemFolder, TEMPORARY } from './system-folder.js'
import { folderName, folderUnit, TreeUnits } from './tree-units.js'
import type { Tree } from './tree.js'
import type { WholeFolderKind } from './whole-folder-kinds.js'

/** Holds a `VersionNote` as JSON, on a complete copy of one device's version. */
const VERSION_XATTR = Buffer.from('dfs.version')
/** A folder that gives way to one of its versions is put aside under a name with one of these marks. */
export const MIXED_MARK = 'mixed'
export const REPLACED_MARK = 'replaced'
const ASIDE_MARK = new RegExp(` \\((${MIXED_MARK}|${REPLACED_MARK})( \\d+)?\\)`)

export interface VersionNote {
  savedMs: number
  /** The `folderId` of the folder into which the changes were then merged. Empty if they were not. */
  mixed: string
  /** The key in hex of the device that has the other version. Empty if that version is the folder itself. */
  rival: string
  /** The ops that the version includes: by log id in hex, the counter of the first op that it lacks. */
  includes?: Record<string, number> | undefined
  /** A resolution has kept this version. */
  isChosen?: boolean | undefined
  /** Present if it was made only for a program that was using the folder `of`. It has a `digest` until that has ended. */
  provisional?: { of: string; digest?: string } | undefined
  /** Present for a version of a git checkout, whose work tree is `mixed`. */
  checkout?: CheckoutNote | undefined
}

export interface CheckoutNote {
  /** The `folderId` of its git directory. */
  gitDir: string
  /** The counter of the last op with which the version's device changed `HEAD`. */
  switched: number
  /** When a working file or `HEAD` was last changed. */
  changedMs: number
  /** With reftables, the ref that `HEAD` names, or an empty string. */
  branch?: string | undefined
  /** It is not one device's version, but the result of a merge with a device whose version has not arrived. */
  isMixture?: boolean | undefined
  /** That device has written the version into the work tree. */
  isRestored: boolean
  /** The keys in hex of the devices for whose missing versions it has saved a mixture first. */
  absentees?: string[] | undefined
}

export function versionNoteOp(ino: number, clock: Clock, fields: Partial<VersionNote> = {}): XattrOp {
  const note: VersionNote = { savedMs: Math.floor(clock.nowMs()), mixed: '', rival: '', ...fields }
  return { type: 'xattr', ino, name: VERSION_XATTR, value: Buffer.from(JSON.stringify(note)), ctime: clock.now() }
}

export function noteWrittenBy(op: Op): VersionNote | undefined {
  return op.type === 'xattr' && op.name.equals(VERSION_XATTR) ? noteIn(op.value) : undefined
}

export function versionNoteOf(tree: Tree, folder: Inode): VersionNote | undefined {
  return folder.isDir ? noteIn(tree.getXattr(folder, VERSION_XATTR)) : undefined
}

function noteIn(value: Buffer | null | undefined): VersionNote | undefined {
  if (!value) return undefined
  try {
    const { savedMs, mixed, rival, includes, isChosen, provisional, checkout } = JSON.parse(
      value.toString(),
    ) as VersionNote
    const isTime = typeof savedMs === 'number' && Math.abs(savedMs) < 8e15
    if (!isTime || typeof mixed !== 'string' || typeof rival !== 'string') return undefined
    if (checkout?.absentees !== undefined && !Array.isArray(checkout.absentees)) return undefined
    const numbers = checkout ? [checkout.switched, checkout.changedMs] : []
    if (checkout && (typeof checkout.gitDir !== 'string' || !numbers.every(Number.isSafeInteger))) return undefined
    return {
      savedMs,
      mixed,
      rival,
      includes: includes ?? undefined,
      isChosen: isChosen === true,
      provisional: typeof provisional?.of === 'string' ? provisional : undefined,
      checkout: checkout ?? undefined,
    }
  } catch {
    return undefined
  }
}

/** Whether a folder is a version that has displaced its mixture, and that nobody has chosen yet. */
export function isUndecided(tree: Tree, folder: Inode): boolean {
  const note = versionNoteOf(tree, folder)
  return note?.includes !== undefined && !note.isChosen && !note.checkout
}

/**
 * Whether a folder is or lies in a snapshot, in an unresolved version, in a mixture that has been put aside, or in a copy that dfs is still making. Tidying
 * leaves it alone.
 */
export function isInSavedVersion(tree: Tree, folder: Inode): boolean {
  if (new SystemFolder(tree).contains(folder)) return true
  for (let at: Inode | undefined = folder; at?.nlink && at.ino !== ROOT_INO; at = tree.get(at.parent)) {
    const name = folderName(tree, at)
    if (name.includes(TEMPORARY) || (isConflictName(name) && versionNoteOf(tree, at))) return true
    if (isPutAside(name) && kindOf(tree, at)) return true
  }
  return false
}

/** Means the same folder on every device. */
export function folderId(tree: Tree, { ino }: Inode): string {
  return `${tree.logIdOf(ino).toString('hex')}.${ino % INO_HIGH}`
}

export function folderWithId(tree: Tree, log: { find(id: Buffer): number }, id: string): Inode | undefined {
  const [, logId, counter] = /^([0-9a-f]{32})\.(\d{1,10})$/.exec(id) ?? []
  return logId ? tree.get(log.find(Buffer.from(logId, 'hex')) * INO_HIGH + Number(counter)) : undefined
}

export function isPutAside(name: Buffer): boolean {
  return ASIDE_MARK.test(name.toString('latin1'))
}

/** The position at which a name of the path `now` has got a mark, as in `db (mixed)`, if it otherwise equals `former`. Else -1. */
export function displacedAt(former: readonly Buffer[], now: readonly Buffer[]): number {
  const at = now.length === former.length ? now.findIndex((name, i) => !name.equals(former[i])) : -1
  const unmarked = (name: Buffer): string => name.toString('latin1').replace(/ \([^()]*\)(?=[^()]*$)/, '')
  return at >= 0 && unmarked(now[at]) === former[at].toString('latin1') ? at : -1
}

export function kindOf(tree: Tree, folder: Inode): WholeFolderKind | undefined {
  const unit = folderUnit(tree, folder)
  return unit.kind === 'whole' ? unit.what : undefined
}

/** The folders in which a file has a name. A removed file counts where it was last. */
export function parentsOf(tree: Tree, file: Inode): number[] {
  return file.nlink > 1 && !file.isDir ? tree.rows.namesOf(file).map(({ parent }) => parent) : [file.parent]
}

/** Whether a file has a name in or below a folder. */
export function liesIn(tree: Tree, file: Inode, folder: Inode): boolean {
  return file.nlink > 0 && parentsOf(tree, file).some((dir) => tree.isWithin(tree.get(dir)!, folder))
}

export class WholeFolders extends TreeUnits {
  readonly #systemFolder = new SystemFolder(this.tree)

  /** Like `around`, for all names of a file. */
  allAround(ino: number): Inode[] {
    const inode = this.tree.get(ino)
    return (inode?.isDir ? [ino] : inode ? parentsOf(this.tree, inode) : []).flatMap((dir) => this.around(dir) ?? [])
  }

  /** The whole folder that is or contains an inode, unless it is in a snapshot. */
  around(ino: number): Inode | undefined {
    const inode = this.tree.get(ino)
    const unit = inode && this.of(inode.isDir ? inode.ino : inode.parent)
    return unit?.kind === 'whole' && !this.#systemFolder.contains(unit.top.inode) ? unit.top.inode : undefined
  }
}
