/**
 * The path half of the public API: finds inodes by path, checks nothing about
 * permissions (whoever holds the store may do everything), and calls lib/posix.
 */
import type { Dirent, EvictReport, FileHandle, HashedFile, Locality, OnProgress, Path, PlaceCheck, Placing, Stats, SyncOptions, UnnamedFile, Watch, WholeFile } from '../api.js'
import { knob } from '../knobs.js'
import type { SyncWishes } from './sync-wishes.js'
import type { Cache } from '../cache/cache.js'
import type { ContentHashes } from './content-hashes.js'
import { fromMs, turn } from '../clock.js'
import { fail, type DfsErrorCode } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { MAX_NAME_BYTES, MAX_XATTR_NAME_BYTES, MAX_XATTR_VALUE_BYTES } from '../limits.js'
import { isVirtualXattr, localityOf } from '../cache/locality.js'
import type { Posix, Result, Soon } from './posix.js'
import { isReservedXattr } from '../tree/settings.js'
import type { Unfinished } from './temporary-names.js'
import type { Database } from '../store/index/database.js'
import { type Inode, ROOT_INO, S_IFDIR, S_IFLNK, S_IFREG } from '../tree/inode.js'
import { Program } from '../tree/save-recorder.js'
import type { Tree } from '../tree/tree.js'
import { FLAGS, Handle } from './file-handle.js'
import { Unnamed, type Finder } from './unnamed-file.js'
import { watchPath } from './path-watch.js'
import { beside, bytes, DOTDOT, error, split, text } from './paths.js'
import { statsOf, typeOf } from './stats.js'
import type { EventReporter } from './tree-events.js'
import { ACL_ACCESS, ACL_DEFAULT, EMPTY_ACL } from '../tree/acl.js'
import { startsWith } from '../util/short-bytes.js'
import { unlessDamaged } from '../store/index/page-checks.js'

export { beside, split, text } from './paths.js'
export { statsOf, typeOf } from './stats.js'

/** As Linux. */
const MAX_SYMLINKS = 40
/** Names of a directory fetched at a time. */
const LIST_BATCH = knob('path-api.LIST_BATCH', 512)

interface Found { parent: Inode; name: Buffer; inode: Inode | undefined }

export interface PathHost {
  readonly db: Database
  readonly tree: Tree
  readonly posix: Posix
  readonly files: Files
  readonly reader: ReadEngine
  readonly unfinished: Unfinished
  readonly cache: Cache
  readonly contentHashes: ContentHashes
  readonly wishes: SyncWishes
  readonly settings: { get(name: 'owners'): string | undefined }
}

export class PathApi {
  readonly db: Database
  readonly tree: Tree
  readonly posix: Posix
  readonly files: Files
  readonly reader: ReadEngine
  readonly unfinished: Unfinished
  readonly cache: Cache
  readonly contentHashes: ContentHashes
  readonly wishes: SyncWishes
  readonly program = new Program()
  readonly #settings: PathHost['settings']
  readonly #finder: Finder = {
    entry: (path) => this.#find(path, false),
    file: (path) => this.#file(path),
    stats: (inode, path) => this.#statsThrough(inode, path),
  }

  constructor(host: PathHost) {
    this.#settings = host.settings
    ;({
      db: this.db, tree: this.tree, posix: this.posix, files: this.files, reader: this.reader, unfinished: this.unfinished, cache: this.cache,
      contentHashes: this.contentHashes, wishes: this.wishes,
    } = host)
  }

  /** Who made the drive, by the numbers of the device that it was made on. Older stores: who owns its root. */
  get creator(): { uid: number; gid: number } {
    const root = this.tree.get(ROOT_INO)
    return {
      uid: (this.db.getMeta('creator_uid') as number | undefined) ?? root?.uid ?? 0,
      gid: (this.db.getMeta('creator_gid') as number | undefined) ?? root?.gid ?? 0,
    }
  }

  async sync(options: SyncOptions = {}): Promise<void> { return this.posix.sync(this.wishes.of(options)) }

  async stat(path: Path): Promise<Stats> { return statsOf(this.#inode(path, true)) }
  async lstat(path: Path): Promise<Stats> { return statsOf(this.#inode(path, false)) }

  opendir(path: Path, { after = 0 }: { after?: number } = {}): AsyncIterable<Dirent> { return this.entriesIn(path, undefined, after) }

  /** As `opendir`. With `found`, the path is not resolved again. */
  async *entriesIn(path: Path, found: Inode | undefined, after = 0): AsyncIterable<Dirent> {
    const dir = found ?? this.#inode(path, true)
    if (!dir.isDir) throw error('ENOTDIR', path)
    let cookie = after
    let damaged: Buffer | undefined
    for (;;) {
      const batch: Dirent[] = []
      this.posix.list(dir, cookie, (name, ino, next) => {
        if (batch.length >= LIST_BATCH.value) return false
        const inode = unlessDamaged(() => this.tree.get(ino))
        if (inode) batch.push({ name, ino: inode.ino, type: typeOf(inode.mode), stats: statsOf(inode), place: next })
        else damaged ??= name
        cookie = next
        return true
      })
      yield* batch
      if (batch.length < LIST_BATCH.value) break
    }
    if (damaged) throw fail('STORE_DAMAGED', `the metadata of ${text(damaged)} in ${text(path)} is damaged; run dfs repair`)
  }

  async open(path: Path, flags = 'r', mode = 0o644): Promise<FileHandle> {
    const spec = FLAGS[flags]
    if (!spec) throw fail('EINVAL', `unknown flags "${flags}"`)
    const found = this.#find(path, true)
    let { inode } = found
    if (inode && spec.exclusive) throw error('EEXIST', path)
    if (!inode) {
      if (!spec.create) throw error('ENOENT', path)
      // Nothing may run before the file is open, or the journal would commit its name without its content.
      const making = this.posix.make(found.parent.ino, found.name, S_IFREG | (mode & 0o7777), 0, this.#owner(), { program: this.program })
      const made = making instanceof Promise ? await making : making
      // Somebody else has made it meanwhile.
      if (made === 'EEXIST' && !spec.exclusive) return this.open(path, flags, mode)
      inode = typeof made === 'string' ? await this.#want(made, path) : made
      this.#created(found, inode)
    }
    if (inode.isDir) throw error('EISDIR', path)
    if (!inode.isFile) throw fail('EOPNOTSUPP', `${text(path)} is not a regular file`)
    const again = spec.write && this.posix.prepareWrite(inode, spec.appends === true)
    if (again) {
      await again
      return this.open(path, flags, mode)
    }
    if (spec.truncate && (inode.size > 0 || this.files.cutsUnseen)) {
      this.posix.saves.emptying(inode, this.program)
      await this.#want(this.posix.setattr(inode.ino, { size: 0 }), path)
      this.changed(inode, 0, 0, true)
    }
    if (spec.write) this.posix.found(inode, found.parent.ino, found.name)
    if (!spec.create) this.program.opened(inode.ino)
    const file = this.files.open(inode, spec.write)
    if (!found.inode) file.owesClose = true
    return new Handle(this, file, path, spec)
  }

  async mkdir(path: Path, options: { recursive?: boolean; mode?: number } = {}): Promise<void> {
    const mode = S_IFDIR | ((options.mode ?? 0o755) & 0o7777)
    if (!options.recursive) {
      const found = this.#find(path, false)
      if (found.inode) throw error('EEXIST', path)
      this.#created(found, await this.#want(this.posix.make(found.parent.ino, found.name, mode, 0, this.#owner()), path))
      return
    }
    let at = '/'
    for (const part of split(path)) {
      const next = Buffer.concat([Buffer.from(at === '/' ? '/' : at + '/', 'latin1'), part])
      const found = this.#find(next, true)
      if (found.inode && !found.inode.isDir) throw error('ENOTDIR', next)
      if (!found.inode) {
        const made = await this.posix.make(found.parent.ino, found.name, mode, 0, this.#owner())
        // Somebody else has made it meanwhile.
        if (made === 'EEXIST') return this.mkdir(path, options)
        this.#created(found, await this.#want(made, next))
      }
      at = next.toString('latin1')
    }
  }

  async rm(path: Path, options: { recursive?: boolean; force?: boolean; isEmptyDirectory?: boolean } = {}): Promise<void> {
    let found: Found
    try { found = this.#find(path, false) } catch (e) {
      if (options.force && (e as { code?: string }).code === 'ENOENT') return
      throw e
    }
    if (!found.inode) {
      this.unfinished.ended(found.name)
      if (options.force) return
      throw error('ENOENT', path)
    }
    if (found.inode.ino === ROOT_INO) throw fail('EBUSY', 'the root of a drive cannot be removed')
    this.posix.systemFolder.refuseFrozen(found.inode)
    if (options.isEmptyDirectory) {
      if (!found.inode.isDir) throw error('ENOTDIR', path)
      await this.#ok(this.posix.unlink(found.parent.ino, found.name, true), path)
      this.#named(found)
      this.changed(found.inode)
      this.#events.removed(found.parent.ino, found.name, found.inode.ino, true)
    } else {
      if (found.inode.isDir && !options.recursive) throw error('EISDIR', path)
      await this.#remove(found.parent, found.name, found.inode, path)
    }
    this.unfinished.ended(found.name)
  }

  async rename(from: Path, to: Path, { noReplace = false } = {}): Promise<void> {
    const a = this.#find(from, false)
    if (!a.inode) throw error('ENOENT', from)
    const b = this.#find(to, false)
    if (a.inode.ino === ROOT_INO || b.inode?.ino === ROOT_INO) throw fail('EBUSY', 'the root of a drive cannot be renamed')
    await this.#ok(this.posix.rename(a.parent.ino, a.name, b.parent.ino, b.name, Number(noReplace), undefined, { program: this.program }), to)
    this.unfinished.ended(a.name)
    this.#named(a, a.inode.isDir ? a.inode.ino : 0)
    this.#named(b)
    this.changed(a.inode)
    if (b.inode) this.changed(b.inode)
    this.#events.moved(a.parent.ino, a.name, b.parent.ino, b.name, a.inode.ino, b.inode?.ino)
  }

  async link(existing: Path, path: Path): Promise<void> {
    const inode = this.#inode(existing, false)
    const found = this.#find(path, false)
    if (found.inode) throw error('EEXIST', path)
    await this.#want(this.posix.link(inode.ino, found.parent.ino, found.name, { program: this.program }), path)
    this.changed(inode)
    this.#created(found, inode)
  }

  async symlink(target: Path, path: Path): Promise<void> {
    const found = this.#find(path, false)
    if (found.inode) throw error('EEXIST', path)
    this.#created(found, await this.#want(this.posix.make(found.parent.ino, found.name, S_IFLNK | 0o777, 0, this.#owner(), { target: bytes(target) }), path))
  }

  async readlink(path: Path): Promise<Buffer> {
    const inode = this.#inode(path, false)
    if (!inode.isLink) throw error('EINVAL', path)
    return this.tree.readlink(inode)
  }

  async chmod(path: Path, mode: number): Promise<void> {
    this.#changedAttributes(await this.#want(this.posix.setattr(this.#inode(path, true).ino, { mode: mode & 0o7777 }), path))
  }

  async chown(path: Path, uid: number, gid: number): Promise<void> {
    this.#changedAttributes(await this.#want(this.posix.setattr(this.#inode(path, false).ino, { uid, gid }), path))
  }

  async utimes(path: Path, atimeMs: number, mtimeMs: number): Promise<void> {
    this.#changedAttributes(await this.#want(this.posix.setattr(this.#inode(path, false).ino, { atime: fromMs(atimeMs), mtime: fromMs(mtimeMs) }), path))
  }

  told(): Promise<void> { return this.posix.watchers.told() }

  syncNames(): Promise<void> { return this.posix.syncNames() }

  onChange(path: Path, changed: () => void): () => void {
    const { ino } = this.#inode(path, true)
    return this.posix.watchers.add({
      entryChanged: (parent) => { if (parent === ino) changed() },
      inodeChanged: (of) => { if (of === ino || this.tree.get(of)?.parent === ino) changed() },
    })
  }

  async watch(path: Path, { recursive = false }: { recursive?: boolean } = {}): Promise<Watch> {
    const { parent, name, inode } = this.#find(path, true)
    if (!inode) throw error('ENOENT', path)
    return watchPath(this, { parent, name, inode }, recursive)
  }

  async pin(path: Path): Promise<Locality> {
    const inode = this.#inode(path, true)
    await this.cache.pins.pin(inode, this.#find(path, true))
    return this.#locality(inode)
  }

  async pinnedPaths(): Promise<string[]> { return this.cache.pins.paths() }

  async unpin(path: Path): Promise<void> {
    // A pin outlives its file.
    if (await this.cache.pins.unpin(split(path))) return
    const inode = this.#inode(path, true)
    if (await this.cache.pins.unpin(inode)) return
    const pinned = this.cache.pins.of(inode)
    throw fail('EINVAL', pinned === 'below' ? `${text(path)} is pinned through a parent folder; unpin that folder instead` : `${text(path)} is not pinned`)
  }

  async evict(path: Path, onProgress?: OnProgress): Promise<EvictReport> {
    return this.cache.evict(this.#inode(path, true), onProgress)
  }

  async locality(path: Path): Promise<Locality> {
    return this.#locality(this.#inode(path, true))
  }

  createUnnamed(path: Path, mode = 0o644, copyOf?: Path): Promise<UnnamedFile> {
    return Unnamed.create(this, this.#finder, path, { mode, owner: this.#owner(), copyOf })
  }

  async placeWhole(path: Path, { data, mtimeMs, xattrs, hash }: WholeFile, how: Placing, check?: PlaceCheck): Promise<Stats> {
    const mtime = fromMs(mtimeMs)
    const { parent, name, inode: there } = this.#find(path, false)
    if (!there) check?.(undefined)
    const made = there ? undefined : this.posix.makeWhole(parent.ino, name, this.#owner(), { data, xattrs, mtime, program: this.program })
    if (made !== undefined) {
      if (hash && typeof made !== 'string') await this.contentHashes.keepUnlessChanged(made, Buffer.from(hash, 'hex'))
      const whole = await this.#want(made, path)
      this.#created({ parent, name }, whole)
      this.#events.written(whole.ino)
      return statsOf(whole)
    }
    const file = await this.createUnnamed(path)
    try {
      await file.write(0, data)
      for (const [xattr, value] of xattrs) await file.setXattr(xattr, value)
      if (hash) await file.keepHash(hash)
      await file.setMtime(mtimeMs)
      return await file.place(how, check)
    } finally {
      await file.close()
    }
  }

  /** As `stat`, of what has the name; undefined for a symlink that leads nowhere. */
  #statsThrough(inode: Inode, path: Path): Stats | undefined {
    if (!inode.isLink) return statsOf(inode)
    try { return statsOf(this.#inode(path, true)) } catch { return undefined }
  }

  async keepHash(path: Path, hash: string): Promise<void> { await this.contentHashes.keep(this.#file(path), Buffer.from(hash, 'hex')) }

  async *withHash(hash: string): AsyncGenerator<HashedFile> {
    const wanted = Buffer.from(hash, 'hex')
    for await (const { inode, path } of this.contentHashes.find(wanted)) {
      yield { path, open: () => this.contentHashes.guard(new Handle(this, this.files.open(inode, false), path, FLAGS.r!), inode, wanted) }
    }
  }

  #locality(inode: Inode): Promise<Locality> { return localityOf({ tree: this.tree, pins: this.cache.pins }, inode) }

  async listXattrs(path: Path): Promise<Buffer[]> {
    return this.tree.xattrNames(this.#inode(path, true)).filter((name) => !isReservedXattr(name))
  }

  async getXattr(path: Path, name: Buffer): Promise<Buffer> {
    const inode = this.#inode(path, true)
    const value = isReservedXattr(name) ? undefined : this.tree.getXattr(inode, name)
    if (!value) throw error('ENODATA', path)
    return value
  }

  async setXattr(path: Path, name: Buffer, value: Buffer): Promise<void> {
    if (!isXattrName(name)) throw error('EOPNOTSUPP', path)
    if (isVirtualXattr(name)) throw error('EPERM', path)
    if (name.length > MAX_XATTR_NAME_BYTES) throw error('ERANGE', path)
    if (value.length > MAX_XATTR_VALUE_BYTES) throw error('E2BIG', path)
    const inode = this.#inode(path, false)
    await this.#ok(this.posix.setXattr(inode.ino, name, (name.equals(ACL_DEFAULT) || name.equals(ACL_ACCESS)) && value.equals(EMPTY_ACL) ? null : value, 0, false), path)
    this.#changedAttributes(inode)
  }

  async temporary(path: Path): Promise<Path> {
    const { parent } = this.#find(path, false)
    return beside(path, this.unfinished.begin(parent.ino))
  }

  /** Removes what former sessions were building, as long as `goesOn`. */
  async clearUnfinished(goesOn: () => boolean): Promise<void> {
    for (const { parent, name } of this.unfinished.left()) {
      const dir = this.tree.get(parent)
      const ino = dir?.isDir ? this.tree.lookup(dir, name) : 0
      const inode = ino === 0 ? undefined : this.tree.get(ino)
      if (inode && !(await this.#remove(dir!, name, inode, name, goesOn))) return
      this.unfinished.ended(name)
    }
  }

  // --- inside -------------------------------------------------------------

  /** Mounts keep copies: `inode` has changed, its attributes alone or content from `from` on. */
  changed(inode: Inode, from = -1, length = 0, isShorter = false): void {
    this.posix.watchers.tell(null, (w) => w.inodeChanged(inode.ino, from, length, isShorter))
    if (from >= 0 && inode.nlink > 0) this.#events.changed('modified', inode.ino)
  }

  get #events(): EventReporter { return this.posix.watchers.events }

  #changedAttributes(inode: Inode): void {
    this.changed(inode)
    this.#events.changed('attributes', inode.ino)
  }

  #created(at: { parent: Inode; name: Buffer }, inode: Inode): void {
    this.#named(at)
    this.#events.created(at.parent.ino, at.name, inode)
  }

  /** Of what is made. An ordinary user counts as the drive's creator, as on a mount (mount/idmap.ts). */
  #owner(): { uid: number; gid: number } {
    const uid = process.getuid?.() ?? 0
    return uid === 0 || this.#settings.get('owners') === 'keep' ? { uid, gid: process.getgid?.() ?? 0 } : this.creator
  }

  #named({ parent, name }: { parent: Inode; name: Buffer }, moved = 0): void {
    this.posix.watchers.tell(null, (w) => w.entryChanged(parent.ino, name, moved))
  }

  /** False if `goesOn` said no before the end. */
  async #remove(parent: Inode, name: Buffer, inode: Inode, path: Path, goesOn: () => boolean = () => true): Promise<boolean> {
    if (inode.isDir) {
      // Leaves the caller's stack, which a deep tree would overflow.
      await Promise.resolve()
      for (;;) {
        const batch: [Buffer, number][] = []
        this.tree.list(inode, 0, (n, ino) => batch.length < LIST_BATCH.value && batch.push([n, ino]) > 0)
        if (batch.length === 0) break
        for (const [n, ino] of batch) {
          const child = this.tree.get(ino)
          if (child && !(await this.#remove(inode, n, child, path, goesOn))) return false
        }
        // Others want the loop, too.
        await turn()
        if (!goesOn()) return false
      }
    }
    await this.#ok(this.posix.unlink(parent.ino, name, inode.isDir), path)
    this.#named({ parent, name })
    this.changed(inode)
    this.#events.removed(parent.ino, name, inode.ino, inode.isDir)
    return true
  }

  #inode(path: Path, follow: boolean): Inode {
    const { inode } = this.#find(path, follow)
    if (!inode) throw error('ENOENT', path)
    return inode
  }

  /** Follows symlinks. ENOENT. */
  protected inodeAt(path: Path): Inode { return this.#inode(path, true) }

  /** ENOENT, EISDIR; EOPNOTSUPP for what is no file. */
  protected fileAt(path: Path): Inode { return this.#file(path) }

  #file(path: Path): Inode {
    const inode = this.#inode(path, true)
    if (inode.isDir) throw error('EISDIR', path)
    if (!inode.isFile) throw fail('EOPNOTSUPP', `${text(path)} is not a regular file`)
    return inode
  }

  /** `inode` undefined: all but the last name is there. */
  #find(path: Path, follow: boolean): Found {
    let links = 0
    const root = this.tree.get(ROOT_INO)!
    let todo = split(path)
    let dir = root
    let found: Found = { parent: root, name: Buffer.from('.'), inode: root }
    while (todo.length > 0) {
      const name = todo.shift()!
      const last = todo.length === 0
      if (!dir.isDir) throw error('ENOTDIR', path)
      if (name.length > MAX_NAME_BYTES) throw error('ENAMETOOLONG', path)
      if (name.equals(DOTDOT)) {
        dir = this.tree.get(dir.parent) ?? root
        found = { parent: dir, name: Buffer.from('.'), inode: dir }
        continue
      }
      if (this.posix.folders.to.isClosed(dir)) throw error('EBUSY', path)
      const ino = this.posix.systemFolder.isWorkArea(dir, name) ? 0 : this.posix.folders.to.shownAt(dir.ino, name) ?? this.tree.lookup(dir, name)
      const inode = ino === 0 ? undefined : this.tree.get(this.posix.standIns.to.shownFor(ino))
      if (!inode) {
        if (!last) throw error('ENOENT', path)
        return { parent: dir, name, inode: undefined }
      }
      if (inode.isLink && (follow || !last)) {
        if (++links > MAX_SYMLINKS) throw error('ELOOP', path)
        const target = this.tree.readlink(inode)
        if (target[0] === 47) dir = root
        todo = [...split(target), ...todo]
        found = { parent: dir, name: Buffer.from('.'), inode: dir }
        continue
      }
      found = { parent: dir, name, inode }
      dir = inode
    }
    return found
  }

  async #want(result: Soon<Result<Inode>>, path: Path): Promise<Inode> {
    const r = await result
    if (typeof r === 'string') throw error(r, path)
    return r
  }

  async #ok(outcome: Soon<'' | DfsErrorCode>, path: Path): Promise<void> {
    const o = await outcome
    if (o !== '') throw error(o, path)
  }
}

const XATTR_SPACES = ['security.', 'user.', 'trusted.'].map((space) => Buffer.from(space))

/** The kernel knows no others (fs/xattr.c), nor do mounts of a drive. */
export function isXattrName(name: Buffer): boolean {
  for (const space of XATTR_SPACES) if (startsWith(name, space)) return name.length > space.length
  return name.equals(ACL_ACCESS) || name.equals(ACL_DEFAULT)
}
