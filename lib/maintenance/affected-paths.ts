/**
 * Which paths need a chunk that is damaged or missing. The index knows the chunks of a
 * file, not the files of a chunk: it is gone through once for all chunks that are asked
 * about, in slices, since nothing but trouble asks.
 */
import type { NamedFiles } from '../api.js'
import { turn } from '../clock.js'
import { knob } from '../knobs.js'
import type { Database } from '../store/index/database.js'
import { ROOT_INO } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'

/** Rows in one go of the loop. */
const SLICE_ROWS = knob('affected-paths.SLICE_ROWS', 1024)

export interface NamedParts {
  readonly db: Database
  readonly tree: Tree
}

/** The paths of files with content in each of these chunks: up to `limit` in all, or more where one file has several names. */
export async function pathsOfChunks({ db, tree }: NamedParts, nums: ReadonlySet<number>, limit = Infinity): Promise<Map<number, string[]>> {
  const chunksOf = new Map<number, Set<number>>()
  if (nums.size === 0) return new Map()
  const extents = db.sql.prepare('SELECT ino, off, chunk FROM extent WHERE (ino, off) > (?, ?) ORDER BY ino, off LIMIT ?').raw(true)
  for (let at: [number, number] = [-1, -1]; chunksOf.size < limit;) {
    const rows = extents.all(...at, SLICE_ROWS.value) as [number, number, number][]
    for (const [ino, , chunk] of rows) {
      if (!nums.has(chunk)) continue
      const known = chunksOf.get(ino)
      if (known) known.add(chunk)
      else chunksOf.set(ino, new Set([chunk]))
    }
    if (rows.length < SLICE_ROWS.value) break
    at = [rows[rows.length - 1]![0], rows[rows.length - 1]![1]]
    await turn()
  }
  const out = new Map<number, string[]>()
  for (const [ino, path] of await pathsOfInodes({ db, tree }, chunksOf)) {
    for (const num of chunksOf.get(ino)!) {
      const known = out.get(num)
      if (known) known.push(path)
      else out.set(num, [path])
    }
  }
  return out
}

/** Counts the files with content in these chunks, and gives the paths of up to `limit` of them. Removed files do not count. */
export async function filesOfChunks({ db, tree }: NamedParts, nums: { has(num: number): boolean; readonly size: number }, limit: number): Promise<NamedFiles> {
  if (nums.size === 0) return { files: 0, paths: [] }
  const listed = new Set<number>()
  let files = 0
  let last = -1
  const extents = db.sql.prepare('SELECT ino, off, chunk FROM extent WHERE (ino, off) > (?, ?) ORDER BY ino, off LIMIT ?').raw(true)
  for (let at: [number, number] = [-1, -1]; ;) {
    tree.rows.flush()
    const rows = extents.all(...at, SLICE_ROWS.value) as [number, number, number][]
    for (const [ino, , chunk] of rows) {
      if (ino === last || !nums.has(chunk)) continue
      last = ino
      if (tree.get(ino)?.nlink && ++files <= limit) listed.add(ino)
    }
    if (rows.length < SLICE_ROWS.value) break
    at = [rows[rows.length - 1]![0], rows[rows.length - 1]![1]]
    await turn()
  }
  return { files, paths: (await pathsOfInodes({ db, tree }, listed)).map(([, path]) => path).sort() }
}

/** Each name of these inodes. */
export async function pathsOfInodes({ db, tree }: NamedParts, inos: { has(ino: number): boolean; readonly size: number }): Promise<[ino: number, path: string][]> {
  if (inos.size === 0) return []
  const found: [ino: number, path: string][] = []
  const folders = new Map<number, string>()
  const dentries = db.sql.prepare('SELECT parent, key, name, ino FROM dentry WHERE (parent, key) > (?, ?) ORDER BY parent, key LIMIT ?').raw(true)
  for (let at: [number, Buffer] = [-1, Buffer.alloc(0)]; ;) {
    tree.rows.flush()
    const rows = dentries.all(...at, SLICE_ROWS.value) as [number, Buffer, Buffer, number][]
    for (const [parent, key, name, ino] of rows) {
      if (!inos.has(ino)) continue
      const dir = tree.get(parent)
      if (!dir) continue
      let folder = folders.get(dir.ino)
      if (folder === undefined) folders.set(dir.ino, folder = dir.ino === ROOT_INO ? '' : tree.dirPath(dir))
      found.push([ino, `${folder}/${tree.openName(key, name).toString()}`])
    }
    if (rows.length < SLICE_ROWS.value) return found
    at = [rows[rows.length - 1]![0], rows[rows.length - 1]![1]]
    await turn()
  }
}
