/**
 * Records where the local folders belong in the shared tree (docs/internals/formats.md, "Local folders").
 *
 * The root of the local store has one *holder* for each shared directory that contains local folders. The holder is
 * named after that directory's global id, so it follows renames, and its entries, the *anchors*, are the local folders.
 * Creating, renaming or removing a local folder is therefore one op in the local store, and none in the shared drive.
 *
 * A holder is *attached* while its directory exists. Otherwise its anchors are orphans. Only empty holders are removed.
 */
import { randomBytes } from 'node:crypto'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import { entriesOf } from '../tree/walk.js'
import { MAX_XATTR_VALUE_BYTES } from '../limits.js'
import type { Log } from '../log/log.js'
import { ACL_DEFAULT } from '../tree/acl.js'
import type { ChangeSet } from '../tree/changes.js'
import { INO_HIGH, ROOT_INO, S_IFDIR, S_ISGID, type Inode } from '../tree/inode.js'
import { displacedAt, versionNoteOf } from '../tree/whole-folders.js'
import { error, split } from '../vfs/paths.js'
import { announce, inodeAt, move, must, removeFolder, type Place, type Side } from './side.js'

/** On a holder: the last known path of its directory, which is empty for the root. */
const PATH_XATTR = Buffer.from('dfs.path')
const GLOBAL_ID = /^[0-9a-f]{48}$/
const GLOBAL_ID_BYTES = 24
const LOG_ID_BYTES = 16
/** An incomplete copy of a folder that is still in the shared drive. */
const STAGING = 'staging-'
/** A holder that never has a directory. */
const DETACHED = 'detached-'
const SLASH = Buffer.from('/')
const OWNER = { uid: 0, gid: 0 }

interface Holder {
  readonly ino: number
  name: Buffer
  /** The number in the shared tree that the name stands for, before merged directories are resolved; 0 if unknown. */
  named: number
}

export interface Anchor {
  readonly ino: number
  /** Its entry in the local store. */
  readonly place: Place
  readonly path: Buffer
  /** The shared directory that contains it; undefined for an orphan. */
  readonly dir: number | undefined
}

export type SharedSide = Side & { readonly log: Pick<Log, 'find'> }

export class Anchors {
  readonly #shared: SharedSide
  readonly #local: Side
  /** By inode number in the local store. */
  readonly #holders = new Map<number, Holder>()
  /** By inode number in the shared tree. If two directories with holders were merged, it has only the older holder. */
  readonly #byDir = new Map<number, Holder>()
  /** The `named` numbers that currently stand for another directory. */
  readonly #merged = new Set<number>()
  /** The calls of `withHolder` that are running. Their holders stay, even while they are empty. */
  readonly #uses = new Set<{ dir: number }>()

  constructor(shared: SharedSide, local: Side) {
    this.#shared = shared
    this.#local = local
    const entries = [...entriesOf(local.tree, ROOT_INO)].sort((a, b) => a.ino - b.ino)
    for (const { name, ino } of entries)
      if (!isStaging(name)) this.#holders.set(ino, { ino, name, named: this.#numberOf(name) })
    this.#index()
  }

  /** The holder of a shared directory, or 0 if it has none. */
  holderOf(dir: number): number {
    return this.#byDir.size === 0 ? 0 : (this.#byDir.get(this.#shared.tree.rows.resolve(dir))?.ino ?? 0)
  }

  /** The directory of an attached holder. */
  dirOf(holderIno: number): Inode | undefined {
    const holder = this.#holders.get(holderIno)
    const dir = holder && this.#shared.tree.get(holder.named)
    return dir?.isDir && dir.nlink > 0 && this.#byDir.get(dir.ino) === holder ? dir : undefined
  }

  /** The local folder that has this place in the shared tree. */
  at({ dir, name }: Place): Inode | undefined {
    return inodeAt(this.#local, { dir: this.holderOf(dir), name })
  }

  /** The local folders in a shared directory, as entries of the local store. */
  in(dir: number): Place[] {
    const holder = this.holderOf(dir)
    return holder === 0 ? [] : [...entriesOf(this.#local.tree, holder)].map(({ name }) => ({ dir: holder, name }))
  }

  count(): { folders: number; orphans: number } {
    const counts = { folders: 0, orphans: 0 }
    for (const { ino } of this.#holders.values()) {
      const subfolders = this.#local.tree.get(ino)!.nlink - 2
      counts.folders += subfolders
      if (!this.dirOf(ino)) counts.orphans += subfolders
    }
    return counts
  }

  async list(): Promise<Anchor[]> {
    const anchors: Anchor[] = []
    for await (const { ino: dir, path } of this.#withPaths())
      for (const { name, ino } of entriesOf(this.#local.tree, dir)) anchors.push(this.#anchor(ino, { dir, name }, path))
    return anchors
  }

  /** The local folder with this inode number in the local store. */
  get(ino: number): Anchor | undefined {
    const { tree } = this.#local
    const folder = tree.get(ino)
    const entry = folder?.nlink && this.#holders.has(folder.parent) && tree.rows.findName(folder.parent, ino)
    if (!entry) return undefined
    const place = { dir: entry.parent, name: tree.openName(entry.key, entry.name) }
    return this.#anchor(ino, place, this.#pathOf(place.dir))
  }

  /** Translates a path of the local store into the path that the user knows. */
  shownPath(path: string): string {
    const [, top = '', ...rest] = path.split('/')
    const holder = inodeAt(this.#local, { dir: ROOT_INO, name: Buffer.from(top) })
    return holder && this.#holders.has(holder.ino) ? [this.#pathOf(holder.ino).toString(), ...rest].join('/') : path
  }

  /** Runs `work`, which may add a local folder to the shared directory `dir`. Throws ENOENT, EROFS and ENOSPC. */
  async withHolder<T>(dir: number, work: (holder: number) => Promise<T>): Promise<T> {
    const use = { dir }
    let holder = 0
    this.#uses.add(use)
    try {
      holder = await this.#holderFor(dir)
      return await work(holder)
    } finally {
      this.#uses.delete(use)
      await this.prune(holder)
    }
  }

  /** Removes a holder if it is empty. */
  async prune(holderIno: number): Promise<void> {
    const holder = this.#holders.get(holderIno)
    if (!holder || !this.#local.tree.rows.isEmptyDir(holderIno)) return
    if ([...this.#uses].some(({ dir }) => this.holderOf(dir) === holderIno)) return
    this.#holders.delete(holderIno)
    const dir = this.#shared.tree.rows.resolve(holder.named)
    if (this.#merged.size > 0) this.#index()
    else if (this.#byDir.get(dir) === holder) this.#byDir.delete(dir)
    try {
      await this.#local.posix.unlink(ROOT_INO, holder.name, true)
    } catch (cause) {
      // It does no harm until the next session removes it.
      if (!isDfsError(cause, 'ENOSPC')) throw cause
    }
  }

  /** Moves a folder of the local store to a place in the shared tree. Throws EEXIST, and as `withHolder`. */
  async attach(from: Place, to: Place): Promise<void> {
    await this.withHolder(to.dir, (holder) => move(this.#local, from, { dir: holder, name: to.name }))
    announce(this.#shared, to)
    await this.prune(from.dir)
  }

  /** Makes an anchor an orphan for good. Takes and returns its entry in the local store. */
  async detach(anchor: Place): Promise<Place> {
    const { dir: holder, name } = anchor
    const to = { dir: await this.#add(randomName(DETACHED), this.#pathOf(holder)), name }
    await move(this.#local, anchor, to)
    const dir = this.dirOf(holder)
    if (dir) announce(this.#shared, { dir: dir.ino, name })
    await this.prune(holder)
    return to
  }

  /** A free entry of the local store for building a copy. If it is still in use after a crash, `clean` deletes it. */
  staging(): Place {
    return { dir: ROOT_INO, name: randomName(STAGING) }
  }

  /** Removes incomplete copies and empty holders. Call it before the first conversion. */
  async clean(signal: AbortSignal): Promise<void> {
    const copies = [...entriesOf(this.#local.tree, ROOT_INO)].filter(({ name }) => isStaging(name))
    for (const holder of [...this.#holders.keys()]) await this.prune(holder)
    for (const { name } of copies) await removeFolder(this.#local, { dir: ROOT_INO, name }, signal)
  }

  /** Follows directories that other devices' changes have merged, or separated again. */
  received({ inodes }: ChangeSet): void {
    const { rows } = this.#shared.tree
    for (const ino of this.#byDir.size > 0 ? inodes.keys() : [])
      if (this.#merged.has(ino) || (this.#byDir.has(ino) && rows.resolve(ino) !== ino)) return this.#index()
  }

  /** Records the current paths of the directories, for orphans and for `reattach`. */
  async savePaths(): Promise<void> {
    const { tree, posix } = this.#local
    for await (const { ino, path: now } of this.#withPaths()) {
      const holder = tree.get(ino)
      const path = this.#displacedFrom(ino, now)?.path ?? now
      if (holder && !tree.getXattr(holder, PATH_XATTR)?.equals(path))
        await posix.setXattr(ino, PATH_XATTR, path, 0, false)
    }
  }

  /**
   * After a resync, an id from a forked log may belong to an unrelated directory. If that has another path, the holder
   * gets an id that nothing has, so that `reattach` goes by its path. Call it before the holders are used.
   */
  async releaseFrom(isForked: (log: Buffer) => boolean): Promise<void> {
    const { tree } = this.#local
    for await (const { ino, path } of this.#withPaths()) {
      const holder = this.#holders.get(ino)!
      if (!GLOBAL_ID.test(holder.name.toString())) continue
      if (!isForked(Buffer.from(holder.name.toString(), 'hex').subarray(0, LOG_ID_BYTES))) continue
      if (this.dirOf(ino) && tree.getXattr(tree.get(ino)!, PATH_XATTR)?.equals(path)) continue
      const name = Buffer.from(randomBytes(GLOBAL_ID_BYTES).toString('hex'))
      await move(this.#local, { dir: ROOT_INO, name: holder.name }, { dir: ROOT_INO, name })
      Object.assign(holder, { name, named: 0 })
    }
    this.#index()
    await this.#local.posix.sync()
  }

  /**
   * Puts orphans back where a new directory has the path of their parent, as after a checkout, a restore or a resync.
   * An orphan stays one if its name is taken. Likewise, the local folders in a whole folder pass to the version that has
   * taken its place.
   */
  async reattach(): Promise<void> {
    const pause = slicer()
    const known = new Map<number, Buffer>()
    for (const holder of [...this.#holders.values()].reverse()) {
      await pause()
      if (!this.#holders.has(holder.ino) || !GLOBAL_ID.test(holder.name.toString())) continue
      const path = this.#pathOf(holder.ino, known)
      const dir = this.dirOf(holder.ino) ? this.#successorOf(holder.ino, path) : this.#inodeAt(split(path))
      for (const { name } of dir?.isDir ? [...entriesOf(this.#local.tree, holder.ino)] : []) {
        const to = { dir: dir!.ino, name }
        if (!this.at(to) && !inodeAt(this.#shared, to)) await this.attach({ dir: holder.ino, name }, to)
      }
    }
  }

  /** For a holder at `path` whose whole folder has given way to a version, its former path, and the names in that. */
  #displacedFrom(holderIno: number, path: Buffer): { path: Buffer; names: Buffer[] } | undefined {
    const { tree } = this.#local
    const holder = path.includes('(') ? tree.get(holderIno) : undefined
    const former = holder && tree.getXattr(holder, PATH_XATTR)
    const names = former ? split(former) : []
    const depth = displacedAt(names, split(path))
    const version = depth < 0 ? undefined : this.#inodeAt(names.slice(0, depth + 1))
    return version && versionNoteOf(this.#shared.tree, version) && { path: former!, names }
  }

  /** For such a holder, the same directory in that version. */
  #successorOf(holderIno: number, path: Buffer): Inode | undefined {
    const names = this.#displacedFrom(holderIno, path)?.names
    // A program on this device may still be using the former version.
    const shown = (at: Inode | undefined, name: Buffer): Inode | undefined => {
      const found = at && this.#shared.posix.lookup(at.ino, name)
      return typeof found === 'string' ? undefined : found
    }
    const dir = names?.reduce(shown, this.#shared.tree.get(ROOT_INO))
    return dir === this.dirOf(holderIno) ? undefined : dir
  }

  #inodeAt(names: readonly Buffer[]): Inode | undefined {
    let at = this.#shared.tree.get(ROOT_INO)
    for (const name of names) at &&= inodeAt(this.#shared, { dir: at.ino, name })
    return at
  }

  #anchor(ino: number, place: Place, dirPath: Buffer): Anchor {
    return { ino, place, path: Buffer.concat([dirPath, SLASH, place.name]), dir: this.dirOf(place.dir)?.ino }
  }

  async #holderFor(dirIno: number): Promise<number> {
    // If a crash took the directory away, its number could be given to another one.
    if (this.holderOf(dirIno) === 0) await this.#shared.posix.syncNames()
    const { tree, posix } = this.#shared
    const dir = tree.get(dirIno)
    if (!dir?.isDir || dir.nlink === 0) throw error('ENOENT', 'the parent folder')
    posix.systemFolder.refuseFrozen(dir)
    const holder = this.holderOf(dir.ino) || (await this.#add(this.#nameOf(dir), this.#dirPath(dir, new Map())))
    await this.#passOn(dir, holder)
    return holder
  }

  async #add(name: Buffer, path: Buffer): Promise<number> {
    const xattrs: [Buffer, Buffer][] = [[PATH_XATTR, path]]
    const { ino } =
      inodeAt(this.#local, { dir: ROOT_INO, name }) ??
      (await must(this.#local.posix.make(ROOT_INO, name, S_IFDIR | 0o700, 0, OWNER, { xattrs }), path))
    const holder = { ino, name, named: this.#numberOf(name) }
    this.#holders.set(ino, holder)
    if (holder.named !== 0) this.#byDir.set(holder.named, holder)
    return ino
  }

  /** Gives a holder the attributes that a new folder inherits from its parent. */
  async #passOn(dir: Inode, holderIno: number): Promise<void> {
    const { tree, posix } = this.#local
    const holder = tree.get(holderIno)!
    const mode = 0o700 | (dir.mode & S_ISGID)
    if (holder.mode !== (S_IFDIR | mode) || (mode & S_ISGID && holder.gid !== dir.gid))
      await posix.setattr(holderIno, { mode, gid: dir.gid })
    const acl = this.#shared.tree.getXattr(dir, ACL_DEFAULT)
    if (acl ?? tree.getXattr(holder, ACL_DEFAULT)) await posix.setXattr(holderIno, ACL_DEFAULT, acl ?? null, 0, false)
  }

  #index(): void {
    this.#byDir.clear()
    this.#merged.clear()
    for (const holder of this.#holders.values()) {
      const dir = this.#shared.tree.rows.resolve(holder.named)
      if (dir !== holder.named) this.#merged.add(holder.named)
      if (dir !== 0 && !this.#byDir.has(dir)) this.#byDir.set(dir, holder)
    }
  }

  #nameOf(dir: Inode): Buffer {
    return Buffer.from(this.#shared.tree.globalId(dir).toString('hex'))
  }

  /** The reverse of Tree.globalId. */
  #numberOf(name: Buffer): number {
    if (!GLOBAL_ID.test(name.toString())) return 0
    const id = Buffer.from(name.toString(), 'hex')
    const incarnation = this.#shared.log.find(id.subarray(0, LOG_ID_BYTES))
    return incarnation < 0 ? 0 : incarnation * INO_HIGH + id.readUIntLE(LOG_ID_BYTES, 6)
  }

  async *#withPaths(): AsyncGenerator<{ ino: number; path: Buffer }> {
    const pause = slicer()
    const known = new Map<number, Buffer>()
    for (const ino of this.#holders.keys()) {
      yield { ino, path: this.#pathOf(ino, known) }
      await pause()
    }
  }

  #pathOf(holderIno: number, known = new Map<number, Buffer>()): Buffer {
    const { tree } = this.#local
    const dir = this.dirOf(holderIno)
    return dir ? this.#dirPath(dir, known) : (tree.getXattr(tree.get(holderIno)!, PATH_XATTR) ?? Buffer.alloc(0))
  }

  /** `known` caches paths by inode number, because finding a name scans its directory. */
  #dirPath(dir: Inode, known: Map<number, Buffer>): Buffer {
    const { tree } = this.#shared
    const below: Inode[] = []
    let at: Inode | undefined = dir
    for (; at && at.ino !== ROOT_INO && !known.has(at.ino); at = tree.get(at.parent)) below.push(at)
    let path = known.get(at?.ino ?? 0) ?? Buffer.alloc(0)
    for (const { ino, parent } of below.reverse()) {
      const entry = tree.rows.findName(parent, ino)
      const name = entry ? tree.openName(entry.key, entry.name) : Buffer.from('?')
      known.set(ino, (path = Buffer.concat([path, SLASH, name]).subarray(0, MAX_XATTR_VALUE_BYTES)))
    }
    return path
  }
}

function randomName(prefix: string): Buffer {
  return Buffer.from(prefix + randomBytes(8).toString('hex'))
}

function isStaging(name: Buffer): boolean {
  return name.toString().startsWith(STAGING)
}
