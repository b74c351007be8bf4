/** Finds out whether programs have gone on working in a mixture. */
import { slicer } from '../clock.js'
import { GitFolders, type GitFolder } from '../git/directories.js'
import { isObject } from '../git/pruned-objects.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { versionNoteOf } from '../tree/whole-folders.js'
import { MinorFiles } from '../tree/minor-files.js'

/** A conflict branch, or a reflog that is named like one (`conflictRef`). */
const CONFLICT_REF = /-conflict-[\w-]{1,40}-[0-9a-f]{5,16}$/

const logOf = (id: number): number => Math.floor(id / INO_HIGH)

/**
 * Whether the mixture has a name or contents that the saved versions do not account for. A version accounts for what it
 * has at the same path, and for all ops that its device had applied. Caches and locks do not count, and
 * neither does what dfs may have made in a git directory, or the folder `except`.
 */
export async function hasLaterWork(
  tree: Tree,
  mixture: Inode,
  versions: readonly Inode[],
  except?: Inode,
): Promise<boolean> {
  const nameOp = (dir: number, name: Buffer): number => Math.abs(tree.rows.named(dir, tree.keyOf(dir, name)!)?.op ?? 0)
  const notes = versions.map((version) => versionNoteOf(tree, version)?.includes ?? {})
  // The notes of release 1.2 do not say what a version includes.
  const starts = versions.flatMap((version) => {
    const ops = [...entriesOf(tree, version.ino)].map(({ name }) => nameOp(version.ino, name))
    const own = versionNoteOf(tree, version)?.includes ? [] : ops.filter((op) => logOf(op) === logOf(version.ino))
    return own.length > 0 ? own.reduce((a, b) => Math.min(a, b)) : []
  })
  const isSaved = (op: number, by = notes): boolean =>
    by.some((includes) => op % INO_HIGH < includes[tree.logIdOf(op).toString('hex')]) ||
    starts.some((start) => logOf(op) === logOf(start) && op < start)
  const [minor, pause] = [new MinorFiles(tree), slicer()]
  const folders = [{ dir: mixture.ino, copies: versions.map((copy, i) => ({ copy, includes: notes[i] })) }]
  for (const { dir, copies } of folders) {
    const gitFolder = new GitFolders(tree).of(dir)
    for (const { name, ino } of entriesOf(tree, dir)) {
      await pause()
      const [inode, role] = [tree.get(ino), minor.roleAt(dir, name)]
      if (!inode || ino === except?.ino || role === 'cache' || role === 'lock') continue
      const namesakes = copies.flatMap(({ copy: parent, includes }) => {
        const folder = tree.get(parent.ino)
        const copy = folder && tree.get(tree.lookup(folder, name) || tree.lookup(folder, plainName(name)))
        return copy?.isDir === inode.isDir ? { copy, includes } : []
      })
      if (inode.isDir) folders.push({ dir: ino, copies: namesakes })
      if (gitFolder && mayBeTidying(gitFolder, name, inode)) continue
      if (inode.pending) return true
      if (namesakes.some(({ copy }) => hasSameContents(tree, copy, inode))) continue
      const isWritten = inode.isFile && inode.version !== 0
      // A device may have written the file elsewhere, while another one moved it here.
      const holders = namesakes.map(({ includes }) => includes)
      if (isWritten && !isSaved(inode.version, holders)) return true
      if (!(isWritten && namesakes.length > 0) && !isSaved(nameOp(dir, name))) return true
    }
  }
  return false
}

/**
 * The ops and their reasons may be gone by now, so this goes by names. Besides making branches and copies, dfs brings back
 * objects and creates folders. A program could do the latter too, but an object is of use only once a ref or the index has
 * changed.
 */
function mayBeTidying({ path }: GitFolder, name: Buffer, inode: Inode): boolean {
  const text = name.toString('latin1')
  return inode.isDir || (inode.isFile && (isConflictName(name) || CONFLICT_REF.test(text) || isObject(path + text)))
}

function hasSameContents(tree: Tree, a: Inode, b: Inode): boolean {
  if (a.isLink || b.isLink) return a.isLink && b.isLink && tree.readlink(a).equals(tree.readlink(b))
  return a.isDir || (a.size === b.size && tree.rows.hasSameExtents(a, b, 0))
}
