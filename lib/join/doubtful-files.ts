/**
 * Keeps the files that a resync cannot account for (shared-prefix.ts). Other devices have probably changed or removed
 * them, but their author may also have lost them in a restore. They are copied into a folder of their own, so that they
 * are neither lost nor back in the place from which somebody has removed them.
 *
 * The same goes for the files of a device that has lost its membership without anybody having chosen to remove it, and
 * with the setting `late-files` for those of any removed device.
 */
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { conflictName } from '../tree/conflict-name.js'
import { ROOT_INO, S_IFDIR, type Inode } from '../tree/inode.js'
import { originalOf } from '../tree/writer/original.js'
import type { TreeWriter } from '../tree/writer/tree-writer.js'
import type { FormerIndex } from './former-index.js'

export interface DoubtfulFilesHost {
  old: FormerIndex
  replica: Replica
  /** The ops are by a removed device. It may have changed permissions, so only the drive's owner can open the folder. */
  areRejected?: boolean
  writer: TreeWriter
  isCopied(was: Inode): boolean
  /** `op` has written the file, or has created it if it has no content. */
  copy(was: Inode, parent: number, name: Buffer, op: number): void
}

type Row = [parent: number, key: Buffer, name: Buffer, ino: number, op: number]
const NAMES = 'SELECT dentry.parent, key, name, ino, iif(version, version, abs(op)) FROM dentry JOIN inode USING (ino)'

type FolderMaker = Pick<DoubtfulFilesHost, 'old' | 'replica' | 'areRejected' | 'writer'>
type Searcher = Pick<DoubtfulFilesHost, 'old' | 'replica' | 'areRejected' | 'isCopied'>

export function keepDoubtfulFiles(host: DoubtfulFilesHost, isDoubtful: (op: number) => boolean): void {
  const dirs = new Map<number, number>()
  for (const { was, parent, name, op } of doubtfulFiles(host, isDoubtful))
    host.copy(was, folderFor(host, parent, dirs), name, op)
}

/** The former files with a doubtful version that the new tree lacks. A cache may have only the parts that the drive lacks. */
export function* doubtfulFiles(
  host: Searcher,
  isDoubtful: (op: number) => boolean,
): Generator<{ was: Inode; parent: number; name: Buffer; op: number }> {
  const { old } = host
  const rows: Row[] = []
  const beneath = host.areRejected ? doubtfulBeneathAppends(old, isDoubtful) : new Map<number, number>()
  for (const [parent, key, name, ino, last] of nameRows(old)) {
    const op = isDoubtful(last) ? last : beneath.get(ino)
    if (op !== undefined) rows.push([parent, key, name, ino, op])
  }
  for (const [parent, key, name, ino, op] of rows) {
    const was = old.tree.get(ino)!
    if (isOnlyHere(host, was)) yield { was, parent, name: old.tree.openName(key, name), op }
  }
}

/** Every name of the former tree, with the op that has written its file, or has named it if it has no content. */
export function nameRows({ db }: FormerIndex): IteratorObject<Row> {
  return Iterator.from(db.sql.prepare(NAMES).raw(true).iterate() as Iterable<Row>)
}

/** A resync reapplies only the lines that this device has appended to a file. Returns a doubtful op for each inode. */
function doubtfulBeneathAppends({ db }: FormerIndex, isDoubtful: (op: number) => boolean): Map<number, number> {
  const found = new Map<number, number>()
  for (const [ino, ...ops] of db.sql.prepare('SELECT ino, op, root FROM appended').raw(true).all() as number[][]) {
    const op = ops.find(isDoubtful)
    if (op !== undefined) found.set(ino, op)
  }
  return found
}

function isOnlyHere(host: Searcher, was: Inode): boolean {
  const { old, replica } = host
  if (!(was.isLink || (was.isFile && was.size > 0)) || host.isCopied(was)) return false
  const now = replica.tree.get(old.number(was.ino) ?? 0)
  if (now && now.nlink > 0 && old.isEqual(was, now)) return false
  const chunks = old.tree.rows.allExtents(was.ino).map(({ chunk }) => old.chunks.get(chunk)!)
  const absent = chunks.filter(({ seg }) => seg === ELSEWHERE)
  if (absent.length === 0) return true
  const table = replica.tree.rows.chunks
  const isInDrive = ({ h }: { h: Buffer }): boolean => Boolean(table.identity(table.findByHash(h))?.refs)
  return absent.length < chunks.length && absent.every(isInDrive)
}

/** Finds or creates the counterpart of a former folder. It has the same permissions, which protect the files in it. */
export function folderFor(host: FolderMaker, ino: number, dirs: Map<number, number>): number {
  const { tree } = host.old
  const missing = new Map<number, Buffer>()
  let above = ino
  while (!dirs.has(above) && !missing.has(above)) {
    const place = above === ROOT_INO ? undefined : tree.rows.findName(tree.get(above)!.parent, above)
    if (!place) break
    missing.set(above, tree.openName(place.key, place.name))
    above = place.parent
  }
  if (!dirs.has(above)) dirs.set(above, makeFolder(host, above, ROOT_INO, undefined))
  let folder = dirs.get(above)!
  for (const [was, name] of [...missing].reverse()) dirs.set(was, (folder = makeFolder(host, was, folder, name)))
  return folder
}

/** Without `given`, it makes the top folder. */
function makeFolder(host: FolderMaker, ino: number, parent: number, given: Buffer | undefined): number {
  const { old, replica } = host
  const { tree, clock, deviceName } = replica
  const was = old.tree.get(ino)!
  const time = clock.now()
  const at = (name: Buffer): Inode | undefined => tree.get(tree.lookup(tree.get(parent)!, name))
  const isTaken = (name: Buffer): boolean => at(name)?.isDir === false
  const name =
    given && !isTaken(given) ? given : conflictName(given ?? Buffer.from('recovered'), deviceName, time.sec, isTaken)
  const original =
    host.areRejected && !given
      ? { ...originalOf(tree, tree.get(ROOT_INO)!, []), mode: S_IFDIR | 0o700, xattrs: [] }
      : originalOf(old.tree, was, [])
  if (!at(name)) host.writer.create(original, { parent, name }, { dropsPrivileges: host.areRejected === true })
  return at(name)?.ino ?? parent
}
