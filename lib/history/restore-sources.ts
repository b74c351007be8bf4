/** The states that `dfs restore` can bring back: the drive at a past time, and a named snapshot. */
import { slicer, timeSlice, turn, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { History } from '../tree/history.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { ContentThen, Past } from '../tree/past.js'
import { SystemFolder } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { timeText } from '../util/parse-time.js'
import { RecentMap } from '../util/recent-map.js'
import { split, text } from '../vfs/path-api.js'
import { DocumentTrail } from './document-trail.js'
import { checkPastTime, listThen, lookupThen, stepsSince, type Reading } from './past-listing.js'
import { PermissionsThen, SnapshotPermissions } from './permissions-then.js'
import { currentContent, type Named, type Source } from './restorer.js'
import { stepsBefore } from './steps-before.js'
import { entriesOf } from '../tree/walk.js'
import { findVersion } from './version-ids.js'

const SLICE_MS = 20
const MAX_RENAMES = 100
const CACHED_FOLDERS = 64

export interface Place {
  dir: number
  name: Buffer
}

export interface StateSource extends Source {
  /** The inodes on the way from the root to `path`. Throws ENOENT or ENOTDIR. */
  resolve(path: Buffer): Promise<number[]>
  /** 0 if the folder has no such name. */
  lookup(dir: number, name: Buffer): Promise<number>
  /** Where a file that `resolve` has found was in this state. */
  placeOf(dir: number, entry: Named): Promise<Place>
  /** Whether a file has lost this name since, but is still at another one that it had in this state. */
  hasOtherName(dir: number, entry: Named): Promise<boolean>
}

export interface PastHost {
  tree: Tree
  timers: Timers
  history: History
  past: Past
}

/** A time, or the ID of a version. */
export type When = number | { version: string }

export class PastState implements StateSource {
  readonly permissions: PermissionsThen
  readonly #host: PastHost
  readonly #atMs: number
  /** If present, every path stands for this version of a file. Its journals and permissions are those of `#atMs`. */
  readonly #version: { id: string; ino: number } | undefined
  readonly #slicer: () => Promise<void> | undefined
  /** For a folder, the inodes that still have a name there that they had then. */
  readonly #stayed = new RecentMap<number, Set<number>>(CACHED_FOLDERS)

  private constructor(host: PastHost, atMs: number, version?: { id: string; ino: number }) {
    this.#version = version
    this.#host = host
    this.#atMs = atMs
    this.permissions = new PermissionsThen(host.tree, host.past, atMs)
    this.#slicer = slicer(SLICE_MS, host.timers)
  }

  /** Throws as `checkPastTime` and `findVersion` do. */
  static async of(host: PastHost, when: When): Promise<PastState> {
    const { history, past, timers } = host
    while (!past.sync(timeSlice(SLICE_MS, timers))) await turn()
    const found = typeof when === 'number' ? undefined : { ...findVersion(host, when.version), id: when.version }
    const atMs = Math.floor(found ? Math.max(found.sinceMs, history.fromMs) : (when as number))
    checkPastTime(history, atMs, past.untilMs)
    return new PastState(host, atMs, found && { id: found.id, ino: found.inode.ino })
  }

  inode(ino: number): Inode {
    const inode = this.#host.tree.get(ino)
    if (!inode)
      throw fail(
        'ENOENT',
        `the history no longer has all files of ${timeText(this.#atMs)}; choose a later time, or restore single files`,
      )
    return inode
  }

  async pause(): Promise<void> {
    await this.#slicer()?.then(() => this.#host.past.sync())
  }

  content(inode: Inode, path: Buffer): ContentThen {
    const { past } = this.#host
    past.sync()
    if (inode.ino === this.#version?.ino) return findVersion(this.#host, this.#version.id).content
    const then = past.content(inode.ino, this.#atMs)
    if (then) return then
    throw fail('ENOENT', `the history does not have the contents of ${text(path)} at ${timeText(this.#atMs)}`)
  }

  async list(dir: number): Promise<Named[]> {
    const { tree } = this.#host
    const entries: Named[] = []
    const system = dir === ROOT_INO ? new SystemFolder(tree).ino : 0
    await this.#read(
      listThen(this.#host, dir, this.#atMs, ({ key, name, ino }) => {
        if (ino !== system) entries.push({ name: tree.openName(key, name), ino })
      }),
    )
    return entries
  }

  async lookup(dir: number, name: Buffer): Promise<number> {
    const ino = await this.#read(lookupThen(this.#host, dir, this.#keyOf(dir, name), this.#atMs))
    if (ino !== 0) this.inode(ino)
    return ino
  }

  /** If nothing had the path then, it stands for a file that was moved there later, as it does in `dfs log`. */
  async resolve(path: Buffer, { followsMoves = true } = {}): Promise<number[]> {
    if (this.#version) return this.#wayToVersion(this.#version.ino)
    const names = split(path)
    const way = await walk(this, ROOT_INO, names)
    const isFound = way.length > names.length
    if (isFound && !followsMoves) return way
    const found = isFound ? way : followsMoves && (await this.#movedTo(ROOT_INO, names, new Set()))
    if (found) return this.#withSavedVersion(found, names)
    const when = timeText(this.#atMs)
    throw this.inode(way.at(-1)!).isDir
      ? fail('ENOENT', `${text(path)}: no such file or folder existed at ${when}; use dfs log to see the history`)
      : fail('ENOTDIR', `${text(path)}: part of this path was not a folder at ${when}`)
  }

  async placeOf(dir: number, { name, ino }: Named): Promise<Place> {
    const { tree, past } = this.#host
    let place = ino === this.#version?.ino ? this.#lastPlaceOf(ino) : { dir, name }
    for (let n = 0; n < MAX_RENAMES && (await this.lookup(place.dir, place.name)) !== ino; n++) {
      const steps = await this.#read(stepsSince(this.#host, place.dir, this.#keyOf(place.dir, place.name), this.#atMs))
      const from = steps.flatMap((step) => past.siblings(step)).find(({ was }) => was === ino)
      if (!from) break
      place = { dir: from.ino, name: tree.openName(from.key, from.name) }
    }
    return place
  }

  async hasOtherName(dir: number, { name, ino }: Named): Promise<boolean> {
    const { rows } = this.#host.tree
    const { nlink, parent } = this.inode(ino)
    if (nlink === 0 || rows.dentry(dir, this.#keyOf(dir, name)) === ino) return false
    const known = this.#stayed.get(parent)
    if (known) return known.has(ino)
    const stayed = new Set<number>()
    await this.#read(
      listThen(this.#host, parent, this.#atMs, (entry) => {
        if (rows.dentry(parent, entry.key) === entry.ino) stayed.add(entry.ino)
      }),
    )
    this.#stayed.set(parent, stayed)
    return stayed.has(ino)
  }

  #wayToVersion(ino: number): number[] {
    const way = new Set([ino])
    for (let at = this.#lastPlaceOf(ino).dir; at !== ROOT_INO && !way.has(at); at = this.inode(at).parent) way.add(at)
    return [ROOT_INO, ...[...way].reverse()]
  }

  #lastPlaceOf(ino: number): Place {
    const { tree } = this.#host
    const { nlink, parent } = this.inode(ino)
    const place = nlink > 0 ? tree.rows.findName(parent, ino) : tree.rows.orphan(ino)
    if (!place) throw fail('ENOENT', 'the history no longer has this version; list the versions again')
    return { dir: place.parent, name: tree.openName(place.key, place.name) }
  }

  /** The way to the first file or folder that existed at the time, and that has been at `names` below `ino` since. */
  async #movedTo(ino: number, names: Buffer[], tried: Set<string>): Promise<number[] | undefined> {
    const { tree } = this.#host
    const attempt = `${ino} ${names.length}`
    if (!tree.get(ino) || tried.has(attempt)) return undefined
    tried.add(attempt)
    const key = this.#keyOf(ino, names[0])
    if (names.length === 1) {
      const found = await this.#trail().inodeAt(ino, key, this.#atMs)
      return found === 0 ? undefined : [ino, found]
    }
    const steps = await this.#read(stepsSince(this.#host, ino, key, this.#atMs))
    for (const holder of [...steps.map(({ was }) => was), tree.rows.dentry(ino, key)]) {
      const way = await this.#movedTo(holder, names.slice(1), tried)
      if (way) return [ino, ...way]
    }
    return undefined
  }

  /** A moved file stands for the version that another device had saved in its former folder, as it does in `dfs log`. */
  async #withSavedVersion(way: number[], names: Buffer[]): Promise<number[]> {
    const [dir, ino] = way.slice(-2)
    if (names.length === 0 || !this.#host.tree.get(ino)?.isFile) return way
    return way.with(-1, await this.#trail().savedVersionAt(dir, this.#keyOf(dir, names.at(-1)!), ino, this.#atMs))
  }

  #trail(): DocumentTrail {
    this.#host.past.sync()
    return new DocumentTrail(this.#host, stepsBefore(this.#host, this.#slicer))
  }

  #keyOf(dir: number, name: Buffer): Buffer {
    return Buffer.from(this.#host.tree.pastKeyOf(dir, name))
  }

  async #read<Result>(reading: Reading<Result>): Promise<Result> {
    for (; ; await this.pause()) {
      this.#host.past.sync()
      const step = reading.next()
      if (step.done) return step.value
    }
  }
}

/** Throws ENOENT if there is no such snapshot. */
export function snapshotState({ tree, timers }: PastHost, snapshot: string): StateSource {
  const folder = new SystemFolder(tree).snapshots
  const top = folder ? tree.lookup(folder, Buffer.from(snapshot)) : 0
  if (top === 0) throw fail('ENOENT', `there is no snapshot named '${snapshot}'; run dfs snapshot list`)
  const source: StateSource = {
    inode(ino) {
      const inode = tree.get(ino)
      // A removal moves the snapshot away before it deletes its files.
      if (inode && tree.get(top)?.parent === folder?.ino) return inode
      throw fail('ENOENT', `the snapshot '${snapshot}' has just been removed`)
    },
    permissions: new SnapshotPermissions(tree),
    pause: slicer(SLICE_MS, timers),
    content: (inode) => currentContent(tree, inode),
    async list(dir) {
      const entries: Named[] = []
      for (const entry of entriesOf(tree, dir)) {
        entries.push(entry)
        await source.pause()
      }
      return entries
    },
    lookup: async (dir, name) => tree.lookup(source.inode(dir), name),
    placeOf: async (dir, { name }) => ({ dir, name }),
    hasOtherName: async () => false,
    async resolve(path) {
      const way = await walk(source, top, split(path))
      if (way.length > split(path).length) return way
      throw fail('ENOENT', `${text(path)} is not in the snapshot '${snapshot}'`)
    },
  }
  return source
}

/** Follows `names` from `top` as far as they exist. */
async function walk(source: StateSource, top: number, names: Buffer[]): Promise<number[]> {
  const way = [top]
  for (const name of names) {
    const dir = way.at(-1)!
    const ino = source.inode(dir).isDir ? await source.lookup(dir, name) : 0
    if (ino === 0) break
    way.push(ino)
  }
  return way
}
