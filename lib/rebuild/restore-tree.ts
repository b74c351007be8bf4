/**
 * Makes a tree that has lost rows usable, so that each loss gives an error where it would have given a wrong result:
 *
 *   a file's inode      its name stays, and every access fails
 *   a folder's inode    a new one that only the owner can open
 *   a name              the file is listed as `damaged-name-...`, beside an entry that fails
 *   extents or chunks   those parts refer to a chunk that no device has
 *   extended attributes the file is closed to all but its owner, because one of them may have been an ACL
 */
import { randomBytes } from 'node:crypto'
import { MAX_CHUNK_BYTES } from '../limits.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { LOST_NAMES_INO, type LostRows } from '../store/index/lost-rows.js'
import { globalIdOf, HAS_XATTRS, INO_HIGH, ROOT_INO, S_IFDIR, S_IFLNK, S_IFMT } from '../tree/inode.js'
import { REPACK_REFERENCES } from '../tree/repack-table.js'
import { HISTORY_REFERENCES } from '../tree/retired.js'
import { treeSealer } from '../tree/sealer.js'
import type { TreeSealer } from '../tree/tree.js'
import type { DamagedIndex } from './damaged-index.js'

export const TREE_TABLES = ['inode', 'dentry', 'extent', 'chunk', 'chunk_inline', 'xattr', 'symlink']
const IS_DIR = `mode & ${S_IFMT} = ${S_IFDIR}`
const OWNER_ONLY = 'mode & ~63'
const REFERENCES = `SELECT chunk FROM extent UNION ALL SELECT chunk FROM history_extent WHERE len > 0 UNION ALL ${REPACK_REFERENCES}`

export type AffectedInodes = Pick<LostRows, 'missing' | 'incomplete' | 'closed' | 'renamed'>

export function restoreTree(index: DamagedIndex): AffectedInodes {
  index.run(`DELETE FROM inode WHERE mode & ${S_IFMT} = ${S_IFLNK} AND ino NOT IN (SELECT ino FROM symlink)`)
  const closed = [...restoreFolders(index), ...closeWithoutXattrs(index)]
  const renamed = restoreNames(index)
  for (const table of ['extent', 'xattr', 'symlink', 'orphan', 'conflict', 'appended'])
    index.run(`DELETE FROM ${table} WHERE ino NOT IN (SELECT ino FROM inode)`)
  const incomplete = restoreContents(index)
  recountLinks(index)
  return {
    missing: index.column('SELECT DISTINCT ino FROM dentry WHERE ino NOT IN (SELECT ino FROM inode)'),
    incomplete,
    closed,
    renamed,
  }
}

function restoreFolders(index: DamagedIndex): number[] {
  const folders = index.column(`SELECT ${ROOT_INO} UNION SELECT parent FROM dentry EXCEPT SELECT ino FROM inode`)
  const ownerOf = (column: 'uid' | 'gid'): number =>
    index.value(`SELECT ${column} FROM inode WHERE ino = ${ROOT_INO}`) ??
    index.getMeta(`creator_${column}`) ??
    process[`get${column}`]!()
  const sec = Math.floor(Date.now() / 1000)
  const insert = index.sql.prepare(`INSERT INTO inode VALUES (@ino, ${S_IFDIR | 0o700}, 2, @uid, @gid, 0, 0,
    ifnull((SELECT parent FROM dentry WHERE ino = @ino), ${ROOT_INO}), 0, @sec, 0, @sec, 0, @sec, 0, ${HAS_XATTRS}, 0)`)
  for (const ino of folders) insert.run({ ino, uid: ownerOf('uid'), gid: ownerOf('gid'), sec })
  return folders
}

function closeWithoutXattrs(index: DamagedIndex): number[] {
  return index.column(`UPDATE inode SET mode = ${OWNER_ONLY}
    WHERE flags & ${HAS_XATTRS} AND mode & ${S_IFMT} != ${S_IFLNK} AND ${index.inGap('xattr', 'ino')} RETURNING ino`)
}

function restoreNames(index: DamagedIndex): number[] {
  if (!index.hasLost('dentry')) return []
  const sealer = treeSealer(index.keys)
  const folders = index.column(
    `SELECT ino FROM inode WHERE ${IS_DIR} AND nlink > 0 AND ${index.inGap('dentry', 'ino')}`,
  )
  const damaged = new Set(folders.filter((folder) => addName(index, sealer, folder, 'damaged-names', LOST_NAMES_INO)))
  const nameless = index.column(
    `SELECT ino FROM inode WHERE nlink > 0 AND ino != ${ROOT_INO} AND ino NOT IN (SELECT ino FROM dentry)`,
  )
  for (const ino of nameless) {
    const parent = index.value('SELECT parent FROM inode WHERE ino = ?', ino)!
    // Elsewhere, the file is no longer protected by the folders that were above it.
    if (!damaged.has(parent))
      index.run(`UPDATE inode SET parent = ${ROOT_INO}, mode = ${OWNER_ONLY} WHERE ino = ?`, ino)
    addName(index, sealer, damaged.has(parent) ? parent : ROOT_INO, `damaged-name-${ino.toString(16)}`, ino)
  }
  return nameless
}

/** Returns false if the id of the folder's log is lost, on which the keys of its names depend. */
function addName(index: DamagedIndex, sealer: TreeSealer, parent: number, text: string, ino: number): boolean {
  const log = index.value<Buffer>('SELECT id FROM incarnation WHERE idx = ?', Math.floor(parent / INO_HIGH))
  if (!log) return false
  const name = Buffer.from(text)
  const key = Buffer.from(sealer.nameKey(globalIdOf(log, parent), name))
  index.run('INSERT OR IGNORE INTO dentry VALUES (?, ?, ?, ?, 0)', parent, key, sealer.sealName(key, name), ino)
  return true
}

function restoreContents(index: DamagedIndex): number[] {
  const addMissing = index.sql.prepare(
    `INSERT INTO chunk(num, h48, len, refs, seg, off, id, h) VALUES (?, 0, ${MAX_CHUNK_BYTES}, 0, ${ELSEWHERE}, 0, ?, ?)`,
  )
  const missing = index.column(`${REFERENCES} UNION SELECT num FROM chunk_inline EXCEPT SELECT num FROM chunk`)
  const short = index.column('SELECT ino FROM inode i WHERE bytes > (SELECT total(len) FROM extent WHERE ino = i.ino)')
  if (short.length > 0) missing.push(Math.max(missing.at(-1) ?? 0, index.value('SELECT max(num) FROM chunk') ?? 0) + 1)
  for (const num of missing) addMissing.run(num, randomBytes(32), randomBytes(32))
  for (const ino of short) fillHoles(index, ino, missing.at(-1)!)
  const emptied = index.column(
    `UPDATE chunk SET seg = ${ELSEWHERE} WHERE seg = 0 AND num NOT IN (SELECT num FROM chunk_inline) RETURNING num`,
  )
  return index.column(
    `SELECT DISTINCT ino FROM extent JOIN inode USING (ino)
    WHERE nlink > 0 AND chunk IN (SELECT value FROM json_each(?))`,
    JSON.stringify([...missing, ...emptied]),
  )
}

/** A lost extent looks like a hole, so no hole of the file may read as zeros. */
function fillHoles(index: DamagedIndex, ino: number, chunk: number): void {
  const extents = index.sql.prepare('SELECT off, len FROM extent WHERE ino = ? ORDER BY off').all(ino) as {
    off: number
    len: number
  }[]
  const insert = index.sql.prepare('INSERT INTO extent VALUES (?, ?, ?, ?, 0)')
  let at = 0
  for (const { off, len } of [...extents, { off: index.value('SELECT size FROM inode WHERE ino = ?', ino)!, len: 0 }]) {
    for (; at < off; at += MAX_CHUNK_BYTES) insert.run(ino, at, Math.min(MAX_CHUNK_BYTES, off - at), chunk)
    at = off + len
  }
  index.run('UPDATE inode SET bytes = size WHERE ino = ?', ino)
}

export function recountLinks(index: Pick<DamagedIndex, 'sql'>): void {
  index.sql.exec(`
    UPDATE inode SET nlink = n FROM (SELECT ino AS named, count(*) AS n FROM dentry GROUP BY ino) WHERE ino = named AND NOT ${IS_DIR} AND nlink != n;
    UPDATE inode AS i SET nlink = 2 + (SELECT count(*) FROM dentry d JOIN inode USING (ino) WHERE d.parent = i.ino AND ${IS_DIR})
      WHERE ${IS_DIR} AND nlink > 0`)
}

/** Undo records refer to chunks too. While there are any, the counts stay as they are, which can only be too high. */
export function recountReferences(index: DamagedIndex): void {
  index.run("INSERT OR IGNORE INTO orphan SELECT ino, 0, x'', x'', 0 FROM inode WHERE nlink = 0")
  const recount = (column: string, references: string): void => {
    index.run(`UPDATE chunk SET ${column} = 0 WHERE ${column} != 0`)
    index.run(
      `UPDATE chunk SET ${column} = n FROM (SELECT chunk AS used, count(*) AS n FROM (${references}) GROUP BY chunk) WHERE num = used`,
    )
  }
  if (index.value('SELECT 1 FROM placed') === undefined) recount('refs', REFERENCES)
  // The history finds its deleted files again when it starts.
  index.clear('retired')
  recount('past', HISTORY_REFERENCES)
}
