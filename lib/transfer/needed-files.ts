/** Recognizes the local files without which a drive cannot be opened, read or restored. A move leaves them alone. */
import { lstatSync, readlinkSync } from 'node:fs'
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
    for (const path of paths) orElse(undefined, () => this.#follow(path))
  }

  /** Also true for the contents of such a folder. */
  has({ stats, parent }: Pair): boolean {
    return this.#inodes.has(`${stats.dev}:${stats.ino}`) || (parent !== undefined && this.has(parent))
  }

  #follow(path: string): void {
    const names = path.split('/')
    for (let at = '/', symlinks = 0; names.length > 0 && symlinks <= MAX_SYMLINKS;) {
      at = join(at, names.shift()!)
      const stats = lstatSync(at)
      if (stats.isSymbolicLink() || names.length === 0) this.#inodes.add(`${stats.dev}:${stats.ino}`)
      if (!stats.isSymbolicLink()) continue
      const target = readlinkSync(at)
      names.unshift(...target.split('/'))
      at = isAbsolute(target) ? '/' : dirname(at)
      symlinks++
    }
  }
}
