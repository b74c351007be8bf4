/** Finds names that do not open, and the paths that damaged pages of the index keep from being read. */
import type { FsckProblem } from '../api.js'
import { turn } from '../clock.js'
import { isDfsError, understood } from '../errors.js'
import type { Database } from '../store/index/database.js'
import { ROOT_INO } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { extentsOf } from '../tree/walk.js'
import { xattrsOf } from '../tree/writer/original.js'
import { LOST_NAMES_INO, type LostRows } from '../store/index/lost-rows.js'

const SLICE_ROWS = 1024
const MAX_PROBLEMS = 100_000
const CHANGES = [
  ['incomplete', 'some of its contents cannot be found'],
  ['renamed', 'its name is lost'],
  ['closed', 'its permissions or extended attributes are lost, so only its owner has access'],
] as const

/** Opens every name, and returns the folders that have one that is damaged. `check` is called before each slice. */
export async function foldersWithBadNames(
  db: Database,
  names: Pick<Tree, 'openName'>,
  check?: () => void,
): Promise<number[]> {
  const folders = new Set<number>()
  const dentries = db.sql
    .prepare('SELECT parent, key, name FROM dentry WHERE (parent, key) > (?, ?) ORDER BY parent, key LIMIT ?')
    .raw()
  for (let after: [number, Buffer] = [-1, Buffer.alloc(0)]; ; await turn()) {
    check?.()
    const rows = dentries.all(...after, SLICE_ROWS) as [number, Buffer, Buffer][]
    for (const [parent, key, name] of rows) {
      try {
        names.openName(key, name)
      } catch (error) {
        if (!isDfsError(error)) throw error
        folders.add(parent)
      }
      after = [parent, key]
    }
    if (rows.length < SLICE_ROWS) return [...folders]
  }
}

export function badNameIn(folder: number): string {
  return `folder ${folder} has a damaged name`
}

/** Reads the metadata of each file and folder. With `lost`, it also lists the paths that a rebuild has changed. */
export async function unreadablePaths(tree: Tree, lost?: LostRows): Promise<FsckProblem[]> {
  const problems: FsckProblem[] = []
  const report = (path: string, detail: string): void => {
    if (problems.length < MAX_PROBLEMS) problems.push({ kind: 'index', path: path || '/', detail, mended: false })
  }
  if (lost?.lacksOrder)
    problems.push({
      kind: 'index',
      detail: "the drive's ordering mode is lost; without it, the drive can only go on with causal order",
      mended: false,
    })
  const changes = CHANGES.map(([kind, detail]) => ({ inodes: new Set(lost?.[kind]), detail }))
  const reading = async (path: string, detail: string, read: () => Promise<void>): Promise<void> => {
    try {
      await read()
    } catch (error) {
      if (!understood(error)) throw error
      report(path, detail)
    }
  }
  const folders = new Map([[ROOT_INO, '']])
  const readEntry = async (ino: number, path: string): Promise<void> => {
    const inode = tree.get(ino)
    if (!inode) return
    for (const { inodes, detail } of changes) if (inodes.has(ino)) report(path, detail)
    if (inode.isDir) folders.set(inode.ino, folders.get(inode.ino) ?? path)
    if (inode.isLink) tree.readlink(inode)
    xattrsOf(tree, inode)
    if (inode.isFile)
      for await (const { chunk, seg } of extentsOf(tree, inode)) if (seg === 0) tree.rows.chunks.inlineData(chunk)
  }
  await reading('', 'its metadata is damaged', () => readEntry(ROOT_INO, ''))
  for (const [dir, folder] of folders) {
    await reading(folder, 'the list of its files is damaged', async () => {
      for (let from: Buffer = Buffer.alloc(0); ; await turn()) {
        const rows = tree.rows.listDentries(dir, from, SLICE_ROWS)
        for (const [key, name, ino] of rows) {
          const path = `${folder}/${tree.listedName(key, name).toString()}`
          if (ino === LOST_NAMES_INO) report(folder, 'the list of its files may be incomplete')
          else await reading(path, 'its metadata is damaged', () => readEntry(ino, path))
          from = Buffer.concat([key, Buffer.alloc(1)])
        }
        if (rows.length < SLICE_ROWS) return
      }
    })
  }
  return problems
}
