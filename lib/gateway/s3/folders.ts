/**
 * Caches the entries of folders in S3's order: bytewise, with a trailing slash on the name of a folder. The drive's
 * index orders names by their hashes, so a folder is read in full once, and the cache then follows its changes.
 */
import { slicer } from '../../clock.js'
import { knob } from '../../knobs.js'
import { TEMPORARY } from '../../vfs/temporary-names.js'
import type { PathApi } from '../../vfs/path-api.js'
import type { Inode } from '../../tree/inode.js'
import { firstIndex } from '../../util/search.js'

/** Names are latin1. */
export interface Folder {
  readonly names: readonly string[]
  readonly inos: Map<string, number>
}

/** Limits the cached names of all folders together, at about 100 bytes each. The largest and the most recent one do not count. */
const MAX_NAMES = 300_000
/** The cache can expire soon, because clients ask for the next page immediately. */
const KEPT_MS = 60_000
/** The number of names that are sorted in one turn of the event loop. */
const RUN_LENGTH = 16_384
const SLASH = 0x2f

/** With more changes than this, a folder is read again. */
const MAX_CHANGES = knob('s3-folders.MAX_CHANGES', 10_000)

interface Kept {
  folder: Promise<Folder>
  size: number
  /** The names that have changed since `folder` began to be read. */
  changed: Set<string>
}

export class Folders {
  /** Ordered from least to most recently used. */
  readonly #kept = new Map<number, Kept>()
  #names = 0
  #largest: Kept | undefined
  #drive: PathApi | undefined
  #unwatch = (): void => {}
  #timer: NodeJS.Timeout | undefined

  async of(drive: PathApi, dir: Inode): Promise<Folder> {
    if (drive !== this.#drive) this.#begin(drive)
    const kept = this.#kept.get(dir.ino) ?? { folder: this.#read(drive, dir), size: 0, changed: new Set() }
    this.#kept.delete(dir.ino)
    this.#kept.set(dir.ino, kept)
    this.#timer?.refresh()
    if (kept.changed.size > 0) kept.folder = kept.folder.then((before) => updated(drive, dir, before, kept.changed))
    const folder = await kept.folder.catch((error: unknown) => {
      this.#drop(dir.ino)
      throw error
    })
    if (this.#kept.get(dir.ino) !== kept) return folder
    this.#names += folder.names.length - kept.size
    kept.size = folder.names.length
    if (kept.size > (this.#largest?.size ?? 0)) this.#largest = kept
    for (const [ino, other] of this.#kept) {
      if (this.#names - (this.#largest?.size ?? 0) <= MAX_NAMES || other === kept) break
      if (other !== this.#largest) this.#drop(ino)
    }
    return folder
  }

  close(): void {
    this.#unwatch()
    clearTimeout(this.#timer)
    for (const ino of this.#kept.keys()) this.#drop(ino)
    this.#drive = undefined
  }

  #begin(drive: PathApi): void {
    this.close()
    this.#drive = drive
    const entryChanged = (ino: number, name: Buffer): void => {
      const changed = this.#kept.get(ino)?.changed.add(name.toString('latin1'))
      if (changed && changed.size > MAX_CHANGES.value) this.#drop(ino)
    }
    const merged = (...inos: number[]): void => inos.forEach((ino) => this.#drop(ino))
    this.#unwatch = drive.posix.watchers.add({ entryChanged, inodeChanged: () => {}, merged })
    this.#timer = setTimeout(() => this.close(), KEPT_MS).unref()
  }

  #drop(ino: number): void {
    const kept = this.#kept.get(ino)
    this.#kept.delete(ino)
    this.#names -= kept?.size ?? 0
    if (kept === this.#largest) this.#largest = undefined
  }

  async #read(drive: PathApi, dir: Inode): Promise<Folder> {
    const inos = new Map<string, number>()
    const runs: string[][] = [[]]
    const pause = slicer()
    let wait: Promise<void> | undefined
    let cookie = 0
    do {
      await wait
      wait = undefined
      drive.tree.list(dir, cookie, (bytes, ino, next) => {
        cookie = next
        const name = bytes.toString('latin1')
        if (!name.startsWith(TEMPORARY)) {
          inos.set(name, ino)
          if (runs.at(-1)!.push(name) === RUN_LENGTH) runs.push([])
        }
        return !(wait = pause())
      })
    } while (wait)
    for (const run of runs) {
      run.sort(byBytes)
      await pause()
    }
    const names = await merged(runs)
    return { names: inOrder(names, (name) => inodeOf(drive, inos.get(name))?.isDir ?? false), inos }
  }
}

/** Looks the changed names up again, and empties `changed`. Listings that are under way keep the former `names`. */
function updated(drive: PathApi, dir: Inode, { names, inos }: Folder, changed: Set<string>): Folder {
  const isFolder = (name: string): boolean => inodeOf(drive, inos.get(name))?.isDir ?? false
  const rest = { names: names.filter((name) => !changed.has(name)), inos }
  const added: { name: string; key: string }[] = []
  for (const name of changed) {
    const ino = name.startsWith(TEMPORARY) ? 0 : drive.tree.lookup(dir, Buffer.from(name, 'latin1'))
    if (ino === 0) inos.delete(name)
    else {
      inos.set(name, ino)
      added.push({ name, key: isFolder(name) ? `${name}/` : name })
    }
  }
  changed.clear()
  let from = 0
  const parts = added
    .sort((a, b) => byBytes(a.key, b.key))
    .map(({ name, key }) => [...rest.names.slice(from, (from = placeOf(rest, key, isFolder))), name])
  return { names: ([] as string[]).concat(...parts, rest.names.slice(from)), inos }
}

const byBytes = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

async function merged(runs: string[][]): Promise<string[]> {
  const pause = slicer()
  while (runs.length > 1) {
    const next: string[][] = []
    for (let i = 0; i < runs.length; i += 2) {
      const [a, b = []] = [runs[i], runs[i + 1]]
      const out: string[] = []
      for (let x = 0, y = 0; x < a.length || y < b.length;) {
        out.push(y >= b.length || (x < a.length && a[x] < b[y]) ? a[x++] : b[y++])
        if (out.length % 4096 === 0) await pause()
      }
      next.push(out)
    }
    runs = next
  }
  return runs[0]
}

/** The inode to show for a directory entry: its stand-in if one is shown, otherwise `ino` itself. */
export function inodeOf({ tree, posix }: PathApi, ino = 0): Inode | undefined {
  return tree.get(posix.standIns.to.shownFor(ino))
}

/** Whether `name` sorts between `folder` and `folder/`, as `a.b` does between `a` and `a/`. */
function isBeforeSlash(name: string, folder: string): boolean {
  return name.startsWith(folder) && name.charCodeAt(folder.length) < SLASH
}

/**
 * Moves the folders among the sorted `names` to where their trailing slash puts them. `isFolder` is called only where
 * it affects the order, because calling it for every name would dominate the cost.
 */
function inOrder(names: readonly string[], isFolder: (name: string) => boolean): string[] {
  const out: string[] = []
  const folders: string[] = []
  for (const [i, name] of names.entries()) {
    while (folders.length > 0 && !isBeforeSlash(name, folders.at(-1)!)) out.push(folders.pop()!)
    if (i + 1 < names.length && isBeforeSlash(names[i + 1], name) && isFolder(name)) folders.push(name)
    else out.push(name)
  }
  return [...out, ...folders.reverse()]
}

/** The index of the first name that does not sort before `key`. */
export function placeOf({ names }: Folder, key: string, isFolder: (name: string) => boolean): number {
  return firstIndex(names, (name) => (name < key && key.startsWith(name) && isFolder(name) ? `${name}/` : name) >= key)
}
