/**
 * What is in each folder, in S3's order: by bytes, where a folder counts with a closing slash. The index of the drive has names by their
 * hashes, so a folder is read as a whole once, and kept for the next page until something in it changes.
 */
import { slicer } from '../../clock.js'
import { TEMPORARY } from '../../vfs/temporary-names.js'
import type { PathApi } from '../../vfs/path-api.js'
import type { Inode } from '../../tree/inode.js'
import { firstIndex } from '../../util/search.js'

/** Names as latin1. */
export interface Folder {
  readonly names: readonly string[]
  readonly inos: ReadonlyMap<string, number>
}

/** Names of all folders together, but for the last one: some 100 bytes each. */
const MAX_NAMES = 300_000
/** Clients ask for the next page at once. */
const KEPT_MS = 60_000
/** Sorted in one go of the loop. */
const RUN_LENGTH = 16_384
const SLASH = 0x2f

export class Folders {
  /** The one that was asked for last comes last. */
  readonly #kept = new Map<number, Promise<Folder>>()
  #names = 0
  #drive: PathApi | undefined
  #unwatch = (): void => {}
  #timer: NodeJS.Timeout | undefined

  async of(drive: PathApi, dir: Inode): Promise<Folder> {
    if (drive !== this.#drive) this.#begin(drive)
    const known = this.#kept.get(dir.ino)
    this.#kept.delete(dir.ino)
    const reading = known ?? this.#read(drive, dir)
    this.#kept.set(dir.ino, reading)
    this.#timer?.refresh()
    const folder = await reading
    if (!known) this.#names += folder.names.length
    for (const [ino, other] of this.#kept) {
      if (this.#names <= MAX_NAMES || ino === dir.ino) break
      this.#drop(ino, other)
    }
    return folder
  }

  close(): void {
    this.#unwatch()
    clearTimeout(this.#timer)
    this.#kept.clear()
    this.#names = 0
    this.#drive = undefined
  }

  #begin(drive: PathApi): void {
    this.close()
    this.#drive = drive
    const changed = (ino: number): void => {
      const kept = this.#kept.get(ino)
      if (kept) this.#drop(ino, kept)
    }
    this.#unwatch = drive.posix.watchers.add({ entryChanged: changed, inodeChanged: () => {}, merged: changed })
    this.#timer = setTimeout(() => this.close(), KEPT_MS).unref()
  }

  #drop(ino: number, folder: Promise<Folder>): void {
    this.#kept.delete(ino)
    void folder.then(
      ({ names }) => {
        this.#names -= names.length
      },
      () => {},
    )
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

/** What shows under a number that a name has. */
export function inodeOf({ tree, posix }: PathApi, ino = 0): Inode | undefined {
  return tree.get(posix.standIns?.shownFor(ino) ?? ino)
}

/** Whether the slash of a folder matters: `a.b` is before `a/`. */
function isBeforeSlash(name: string, folder: string): boolean {
  return name.startsWith(folder) && name.charCodeAt(folder.length) < SLASH
}

/** Sorted names, with those of folders where they belong. Few have to be asked about: it would take longer than all else. */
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

/** Where the first name stands that is not before `key`. */
export function placeOf({ names }: Folder, key: string, isFolder: (name: string) => boolean): number {
  return firstIndex(names, (name) => (name < key && key.startsWith(name) && isFolder(name) ? `${name}/` : name) >= key)
}
