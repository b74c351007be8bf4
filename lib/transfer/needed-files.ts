/** Recognizes the local files without which a drive cannot be opened, read or restored. A move leaves them alone. */
import { lstatSync, readlinkSync, type Stats } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import { MARKER } from '../store/backends/confined-folder.js'
import { orElse } from '../util/processes.js'
import type { Pair } from './pairs.js'

/** As in the kernel. */
const MAX_SYMLINKS = 40
const STORE_NAMES = ['keys', 'index.db', 'segments']

/** Says what dfs keeps in a folder with these names, if anything. This holds for every drive, and under every path. */
export function driveDataIn(names: readonly Buffer[]): string | undefined {
  const all = new Set(names.map(String))
  if (all.has(MARKER)) return 'it holds a back end, backup or mailbox of dfs'
  return STORE_NAMES.every((name) => all.has(name)) ? 'it is the store of a drive' : undefined
}

/** The files and folders at some absolute paths, and the symlinks that lead to them. */
export class NeededFiles {
  readonly #inodes = new Set<string>()

  constructor(paths: readonly string[]) {
    for (const { stats } of paths.flatMap(entriesAlong)) this.#inodes.add(`${stats.dev}:${stats.ino}`)
  }

  /** Also true for the contents of such a folder. */
  has({ stats, parent }: Pair): boolean {
    return this.#inodes.has(`${stats.dev}:${stats.ino}`) || (parent !== undefined && this.has(parent))
  }
}

/** The symlinks that an absolute path leads through, and its end if that exists. No folder above them is a symlink. */
export function entriesAlong(path: string): { path: string; stats: Stats }[] {
  const names = path.split('/')
  const entries = []
  for (let at = '/'; names.length > 0 && entries.length <= MAX_SYMLINKS;) {
    at = join(at, names.shift()!)
    const stats = orElse(undefined, () => lstatSync(at))
    if (!stats) break
    if (stats.isSymbolicLink() || names.length === 0) entries.push({ path: at, stats })
    const target = stats.isSymbolicLink() ? orElse(undefined, () => readlinkSync(at)) : undefined
    if (target === undefined) continue
    names.unshift(...target.split('/'))
    at = isAbsolute(target) ? '/' : dirname(at)
  }
  return entries
}
