/**
 * The tree's rows: inodes and names (through caches, written behind), extents,
 * xattrs, symlinks, orphans. Only this class and its parts use these tables.
 *
 * Invariants:
 * - at most one Inode object per number exists while anybody holds it;
 * - an inode object with `dirty` differs from its row; `flush` (before every
 *   commit, and before any query that scans rows) writes them all, and with them
 *   changed names and the removal of reaped inodes;
 * - with a recorder set, every change first hands over its before-image, so
 *   that undoing the images in reverse gives back exactly the old rows;
 * - the recorder also learns of every inode and name that is looked up.
 */
import type { Database, Statement } from '../store/index/database.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { HAS_XATTRS, ROOT_INO, type HiddenEdits, type Inode } from './inode.js'
import { fill, InodeCache, rowOf } from './inode-cache.js'
import { JournalPairs } from './journal-pairs.js'
import { Orphans } from './orphans.js'
import { Appended } from './appended.js'
import type { ChangeSet } from './changes.js'
import { bound, OVERLAPPING, ReadExtents, type Extent, type ReadExtent } from './read-extents.js'
import { Dentries, type Place } from './dentries.js'
import { ReapedInodes } from './reaped.js'
import { RepackTable } from './repack-table.js'
import { RetiredFiles } from './retired.js'
import type { Conflict, Grave, Named, Stamp, UndoRecorder } from './undo-record.js'
import { Signal } from '../util/signal.js'

export type { Extent, Place, ReadExtent }

const NOWHERE: Grave = { parent: 0, key: Buffer.alloc(0), name: Buffer.alloc(0), op: 0 }

/** Who follows what directories are above which chunks (directory-factors.ts). */
export interface Follower {
  /** A name is about to stand for something else. */
  dentry(): void
  /** A file has another extent with a chunk. */
  extent(ino: number, chunk: number): void
  /** An attribute was set, or has gone. */
  xattr(ino: number, key: Buffer): void
}

export class Rows {
  recorder: UndoRecorder | null = null
  follower: Follower | null = null
  /** Told of extended attributes of the root directory, before they change. */
  readonly rootXattrChanged = new Signal()
  /** Told of an inode whose extended attributes have changed; of a file whose extents are about to. */
  readonly xattrChanged = new Signal<[ino: number]>()
  readonly extentsChanged = new Signal<[ino: number]>()
  /** Called by `flush`: for other rows that are written behind, and must agree with these. */
  readonly flushing = new Signal()
  /** An op has taken the last name of an inode. */
  readonly buried = new Signal<[ino: number]>()
  /** Told that the content of a file (0: of any) changes, or lies elsewhere, before anybody can read it: for who knows where it lay. */
  readonly contentReaders = new Set<(ino: number) => void>()
  /** Set while ops of others are brought in: notes what was touched, and how it was. */
  changes: ChangeSet | null = null
  readonly chunks: ChunkTable
  readonly appended: Appended
  readonly #inodes: InodeCache
  readonly #reads: ReadExtents
  readonly #orphans: Orphans
  /** Directories that merged into another: their number, and what it stands for. Few, so all are here. */
  readonly #aliases = new Map<number, number>()
  readonly #aliasesOf = new Map<number, Set<number>>()
  readonly #conflicts = new Map<number, Conflict>()
  readonly #conflictsOf = new Map<number, Set<number>>()
  readonly #dentries: Dentries
  readonly #reaped: ReapedInodes
  readonly retired: RetiredFiles
  readonly repacks: RepackTable
  readonly pairs: JournalPairs

  readonly #db: Database
  readonly #overlap: Statement
  readonly #unmatched: Statement
  readonly #putExtent: Statement
  readonly #delExtent: Statement
  readonly #getXattr: Statement
  readonly #putXattr: Statement
  readonly #delXattr: Statement
  readonly #listXattrs: Statement
  readonly #getLink: Statement
  readonly #putLink: Statement
  readonly #delLink: Statement
  readonly #getAuthor: Statement
  readonly #putAlias: Statement
  readonly #delAlias: Statement
  readonly #putConflict: Statement
  readonly #delConflict: Statement

  constructor(db: Database, chunks: ChunkTable) {
    this.#db = db
    this.chunks = chunks
    this.#dentries = new Dentries(db)
    this.#reaped = new ReapedInodes(db, chunks)
    this.retired = new RetiredFiles(db, chunks)
    this.repacks = new RepackTable(db, chunks)
    this.pairs = new JournalPairs(db, this)
    this.#inodes = new InodeCache(db, this.#reaped)
    this.#orphans = new Orphans(db)
    this.appended = new Appended(db, () => this.recorder)
    chunks.moved.on(() => this.contentChanges(0))
    const p = (text: string) => db.sql.prepare(text) as unknown as Statement
    const q = (text: string) => db.sql.prepare(text).raw(true) as unknown as Statement
    this.#overlap = q(`SELECT e.off,e.len,e.chunk,e.coff FROM extent e WHERE ${OVERLAPPING} ORDER BY e.off`)
    this.#unmatched = q(`SELECT 1 FROM extent a WHERE ino=? AND off>=? AND NOT EXISTS
      (SELECT 1 FROM extent b WHERE b.ino=? AND b.off=a.off AND b.len=a.len AND b.chunk=a.chunk AND b.coff=a.coff) LIMIT 1`)
    this.#reads = new ReadExtents(db, (ino) => this.#reaped.has(ino))
    this.#putExtent = p('INSERT OR REPLACE INTO extent VALUES (?,?,?,?,?)')
    this.#delExtent = p('DELETE FROM extent WHERE ino=? AND off=?')
    this.#getXattr = q('SELECT name,value FROM xattr WHERE ino=? AND key=?')
    this.#putXattr = p('INSERT OR REPLACE INTO xattr VALUES (?,?,?,?)')
    this.#delXattr = p('DELETE FROM xattr WHERE ino=? AND key=?')
    this.#listXattrs = q('SELECT key,name,value FROM xattr WHERE ino=?')
    this.#getLink = q('SELECT target FROM symlink WHERE ino=?')
    this.#putLink = p('INSERT OR REPLACE INTO symlink VALUES (?,?)')
    this.#delLink = p('DELETE FROM symlink WHERE ino=?')
    this.#getAuthor = q('SELECT name FROM author WHERE inc=?')
    this.#putAlias = p('INSERT OR REPLACE INTO alias VALUES (?,?)')
    this.#delAlias = p('DELETE FROM alias WHERE ino=?')
    this.#putConflict = p('INSERT OR REPLACE INTO conflict VALUES (?,?,?)')
    this.#delConflict = p('DELETE FROM conflict WHERE ino=?')
    this.reload()
  }

  /** Reads what is kept whole in memory; again after the tables were filled from outside (a snapshot). */
  reload(): void {
    this.#inodes.clear()
    this.#dentries.clear()
    this.#reaped.clear()
    this.contentChanges(0)
    this.#orphans.reload()
    this.#aliases.clear()
    this.#aliasesOf.clear()
    this.#conflicts.clear()
    this.#conflictsOf.clear()
    this.appended.reload()
    this.repacks.reload()
    this.pairs.reload()
    for (const [ino, target] of this.#db.sql.prepare('SELECT ino,target FROM alias').raw(true).all() as [number, number][]) this.#noteAlias(ino, target)
    for (const [ino, of, op] of this.#db.sql.prepare('SELECT ino,of,op FROM conflict').raw(true).all() as [number, number, number][]) this.#noteConflict(ino, { of, op })
  }

  // --- inodes -------------------------------------------------------------

  /** An alias gives the inode that it stands for. */
  get(ino: number): Inode | undefined {
    if (this.#aliases.size > 0 || this.recorder) ino = this.resolve(ino)
    return this.#inodes.get(ino)
  }

  /** Lets go of objects kept for ops that did not come again. */
  clearLimbo(): void { this.#inodes.clearLimbo() }

  setHiddenEdits(inode: Inode, edits: HiddenEdits): void { this.#inodes.setHiddenEdits(inode, edits) }

  /** A new inode, to be filled in by the caller. */
  add(ino: number): Inode {
    if (this.#reaped.has(ino)) this.#reaped.flush()
    this.recorder?.inode(ino, null)
    this.changes?.inode(ino, null)
    return this.#inodes.add(ino)
  }

  /** To be called BEFORE fields of `inode` that the tree keeps are changed. */
  touch(inode: Inode): void {
    this.recorder?.inode(inode.ino, rowOf(inode))
    this.changes?.inode(inode.ino, inode)
    this.#inodes.markDirty(inode)
  }

  /** As `touch`, for what goes with a change of a directory's names: so many links more, and its times, which the caller sets after this. */
  touchNames(dir: Inode, links: number): void {
    this.recorder?.names(dir.ino, links, dir)
    this.changes?.inode(dir.ino, dir)
    dir.nlink += links
    this.#inodes.markDirty(dir)
  }

  /** Undo of that. */
  restoreNames(ino: number, links: number, old: Stamp): void {
    const dir = this.#inodes.get(ino)!
    this.changes?.inode(ino, dir)
    dir.nlink -= links
    this.setStamp(dir, old)
  }

  /** The times of a directory alone, unrecorded. */
  setStamp(dir: Inode, to: Stamp): void {
    dir.mtime = to.mtime; dir.mtimeNs = to.mtimeNs; dir.ctime = to.ctime; dir.ctimeNs = to.ctimeNs
    this.#inodes.markDirty(dir)
  }

  /** Removes the inode and everything that hangs on it but its names. */
  remove(inode: Inode): void {
    this.retired.remove(inode.ino)
    this.recorder?.inode(inode.ino, rowOf(inode))
    this.changes?.inode(inode.ino, inode)
    if (inode.isFile && inode.bytes > 0) {
      if (this.recorder || this.changes) this.dropExtents(inode, 0, Infinity)
      else this.#extentsChange(inode.ino)
    }
    this.appended.clear(inode.ino)
    if (inode.isLink) this.setTarget(inode.ino, null)
    if (inode.flags & HAS_XATTRS) for (const [key] of this.xattrs(inode.ino)) this.setXattr(inode.ino, key, null)
    this.setConflict(inode.ino, null)
    this.#inodes.drop(inode)
    this.#reaped.add(inode)
    inode.bytes = 0
  }

  /** Puts a before-image back (undo). */
  restoreInode(ino: number, row: number[] | null): void {
    const inode = this.#inodes.get(ino)
    if (row === null) {
      if (inode) {
        this.changes?.inode(ino, inode)
        this.#inodes.drop(inode)
      }
      this.#inodes.deleteRow(ino)
      return
    }
    if (inode) this.changes?.inode(ino, inode)
    const target = inode ?? this.add(ino)
    fill(target, row)
    this.#inodes.markDirty(target)
  }

  /** Writes what was changed behind the cache. Before each commit and each scan. */
  flush(): void {
    this.#dentries.flush()
    this.#inodes.flush()
    this.#orphans.flush()
    this.flushReferences()
    this.flushing.emit()
  }

  /** The part of `flush` that makes the chunks' reference counts exact. */
  flushReferences(): void {
    this.#reaped.flush()
    this.retired.flush()
    this.chunks.flush()
  }

  /** Rows were changed behind the cache (fsck): what is clean is read again; objects that are held are refreshed. */
  forget(): void {
    this.flush()
    this.#inodes.refresh()
    this.#dentries.clear()
    this.contentChanges(0)
  }

  get dirtyCount(): number { return this.#inodes.dirtyCount + this.#dentries.unwrittenCount + this.#reaped.size }

  // --- orphans ------------------------------------------------------------

  /** `grave`: where it was last, for those whose removal may yet be taken back. */
  addOrphan(ino: number, grave: Grave = NOWHERE): void {
    const old = this.orphan(ino)
    this.recorder?.orphan(ino, old ?? null)
    if (!old || grave !== NOWHERE) this.#orphans.set(ino, grave)
    if (grave.op !== 0) this.buried.emit(ino)
  }

  removeOrphan(ino: number): void {
    const old = this.orphan(ino)
    if (!old) return
    this.recorder?.orphan(ino, old)
    this.retired.remove(ino)
    this.#orphans.delete(ino)
  }

  orphan(ino: number): Grave | undefined { return this.#orphans.get(ino) }

  isOrphan(ino: number): boolean { return this.orphan(ino) !== undefined }

  /** Those that no history keeps. */
  orphans(): number[] {
    this.flush()
    return (this.#db.sql.prepare('SELECT ino FROM orphan o WHERE NOT EXISTS (SELECT 1 FROM history h WHERE h.was = o.ino AND h.gone = 1)').raw(true).all() as [number][]).map((r) => r[0])
  }

  /** The name of the device behind an incarnation. False: it has one. */
  setAuthor(inc: number, name: string): boolean {
    return this.#db.sql.prepare('INSERT OR IGNORE INTO author VALUES (?,?)').run(inc, name).changes > 0
  }

  /** What it said of itself was taken back. */
  removeAuthor(inc: number): void { this.#db.sql.prepare('DELETE FROM author WHERE inc=?').run(inc) }

  author(inc: number): string {
    return (this.#getAuthor.get(inc) as [string] | undefined)?.[0] ?? ''
  }

  // --- what merging leaves ------------------------------------------------

  /** What an inode number stands for. */
  resolve(ino: number): number {
    let at = ino
    for (;;) {
      this.recorder?.uses.read(at)
      const target = this.#aliases.size > 0 ? this.#aliases.get(at) : undefined
      if (target === undefined) return at
      at = target
    }
  }

  /** 0: none any more. */
  /** For each directory with which merges have united others, their number. */
  aliasCounts(): Map<number, number> {
    const counts = new Map<number, number>()
    for (const alias of this.#aliases.keys()) {
      const ino = this.resolve(alias)
      counts.set(ino, (counts.get(ino) ?? 0) + 1)
    }
    return counts
  }

  setAlias(ino: number, target: number): void {
    this.recorder?.alias(ino, this.#aliases.get(ino) ?? 0)
    this.contentChanges(ino)
    this.#aliasesOf.get(this.#aliases.get(ino) ?? 0)?.delete(ino)
    if (target !== 0) {
      this.recorder?.uses.write(target)
      this.#noteAlias(ino, target)
      this.#putAlias.run(ino, target)
    } else if (this.#aliases.delete(ino)) this.#delAlias.run(ino)
  }

  #noteAlias(ino: number, target: number): void {
    this.#aliases.set(ino, target)
    this.#aliasesOf.set(target, (this.#aliasesOf.get(target) ?? new Set<number>()).add(ino))
  }

  get hasAliases(): boolean { return this.#aliases.size > 0 }

  /** The numbers that stand for a directory, also through one another. */
  aliasesOf(ino: number): number[] {
    const all = [ino]
    for (const target of all) {
      this.recorder?.uses.read(target)
      for (const alias of this.#aliasesOf.get(target) ?? []) all.push(alias)
    }
    return all.slice(1)
  }

  /** Copies that were put aside, by their inode. */
  get conflicts(): ReadonlyMap<number, Conflict> { return this.#conflicts }

  setConflict(ino: number, to: Conflict | null): void {
    const old = this.#conflicts.get(ino) ?? null
    this.recorder?.uses.read(ino)
    if (!old && !to) return
    this.recorder?.conflict(ino, old)
    if (to) this.recorder?.uses.write(to.of)
    if (old) {
      const set = this.#conflictsOf.get(old.of)!
      set.delete(ino)
      if (set.size === 0) this.#conflictsOf.delete(old.of)
    }
    if (to) {
      this.#noteConflict(ino, to)
      this.#putConflict.run(ino, to.of, to.op)
    } else {
      this.#conflicts.delete(ino)
      this.#delConflict.run(ino)
    }
  }

  #noteConflict(ino: number, to: Conflict): void {
    this.#conflicts.set(ino, to)
    const set = this.#conflictsOf.get(to.of)
    if (set) set.add(ino)
    else this.#conflictsOf.set(to.of, new Set([ino]))
  }

  /** Copies that stand beside `ino`. */
  conflictsOf(ino: number): ReadonlySet<number> | undefined {
    this.recorder?.uses.read(ino)
    return this.#conflictsOf.get(ino)
  }

  // --- names --------------------------------------------------------------

  /** The inode number under a name's key; 0 if none. */
  dentry(parent: number, key: Buffer): number {
    this.recorder?.uses.name(key)
    return this.#dentries.ino(parent, key)
  }

  /** A name with what it holds and who placed it. */
  named(parent: number, key: Buffer): Named | undefined {
    this.recorder?.uses.name(key)
    return this.#dentries.named(parent, key)
  }

  /** As Dentries.find. */
  findName(parent: number, ino: number): Place | undefined { return this.#dentries.find(parent, ino) }

  /** All names of a file. */
  namesOf(inode: Inode): Place[] {
    if (inode.nlink > 1) return this.#dentries.findAll(inode.ino)
    const place = inode.nlink === 1 ? this.findName(inode.parent, inode.ino) : undefined
    return place ? [place] : []
  }

  /**
   * `op`: id of the op that placed the name, negative if it was moved here; 0 on a drive with one device.
   * `old`: what is there, null for nothing, from whoever knows.
   */
  setDentry(parent: number, key: Buffer, name: Buffer, ino: number, op = 0, old?: Named | null): void {
    if (this.recorder || this.changes) this.#note(parent, key, old)
    this.recorder?.uses.write(ino)
    this.changes?.named(parent, key, name, ino)
    this.follower?.dentry()
    this.#dentries.set(parent, key, name, ino, op)
  }

  removeDentry(parent: number, key: Buffer, old?: Named): void {
    if (this.recorder || this.changes) this.#note(parent, key, old)
    this.follower?.dentry()
    this.#dentries.remove(parent, key)
  }

  #note(parent: number, key: Buffer, known: Named | null | undefined): void {
    // Whoever takes back and applies again comes to the same name several times.
    if (!this.recorder && this.changes!.hasDentry(parent, key)) return
    const old = known !== undefined ? known : this.named(parent, key) ?? null
    this.recorder?.dentry(parent, key, old)
    this.changes?.dentry(parent, key, old)
  }

  /** A directory was made just now. */
  madeDir(ino: number): void { this.#dentries.made(ino) }

  isEmptyDir(ino: number): boolean {
    this.recorder?.uses.write(ino)
    return this.#dentries.isEmpty(ino)
  }

  /** At most `limit` names from `key` on, in key order. */
  listDentries(parent: number, key: Buffer, limit: number): [key: Buffer, name: Buffer, ino: number][] {
    return this.#dentries.list(parent, key, limit)
  }

  // --- extents ------------------------------------------------------------

  /** What is remembered of where the content of this file lies (0: of any) no longer holds. */
  contentChanges(ino: number): void {
    this.#reads.changed(ino)
    if (this.contentReaders.size > 0) for (const tell of this.contentReaders) tell(ino)
  }

  #extentsChange(ino: number): void {
    if (this.#reaped.has(ino)) this.#reaped.flush()
    if (this.chunks.spare.isInUse && this.#inodes.get(ino)?.nlink === 0) this.retired.changing(ino)
    this.extentsChanged.emit(ino)
    this.contentChanges(ino)
  }

  /** Extents that overlap [from, to), with their chunks; at most `limit`. */
  extents(ino: number, from: number, to: number, limit?: number): ReadExtent[] { return this.#reads.within(ino, from, to, limit) }

  hasMoreExtentsThan(ino: number, count: number, to: number): boolean { return this.#reads.hasMoreThan(ino, count, to) }

  /** The offset of the first extent in [from, to) whose chunk is damaged or not on this device. */
  firstMissing(ino: number, from: number, to: number): number | undefined { return this.#reads.firstMissing(ino, from, to, this.chunks.bad) }

  /** All extents of a file. */
  allExtents(ino: number): Extent[] { return this.extentsBetween(ino, 0, Number.MAX_SAFE_INTEGER) }

  /** Whether two files have the same extents. The search for a difference begins at the offset `from`. */
  hasSameExtents(a: Inode, b: Inode, from: number): boolean {
    const isIn = (one: Inode, other: Inode, off = 0) => this.#unmatched.get(one.ino, off, other.ino) === undefined
    return a.bytes === b.bytes && isIn(a, b, from) && isIn(a, b) && isIn(b, a)
  }

  /** The extents that overlap [from, to), and possibly the one before them. */
  extentsBetween(ino: number, from: number, to: number): Extent[] {
    if (this.#reaped.has(ino)) return []
    return (this.#overlap.all(ino, ino, from, from, to) as [number, number, number, number][]).map(([off, len, chunk, coff]) => ({ off, len, chunk, coff }))
  }

  addExtent(inode: Inode, off: number, len: number, chunk: number, coff: number): void {
    this.recorder?.extent(inode.ino, off, null)
    this.changes?.extent(inode.ino, { sign: 1, off, len, chunk, coff })
    this.#extentsChange(inode.ino)
    this.#putExtent.run(inode.ino, off, len, chunk, coff)
    this.chunks.ref(chunk, 1)
    inode.bytes += len
    this.follower?.extent(inode.ino, chunk)
  }

  /** Cuts [from, to) out of the file's extents. The caller has touched the inode. */
  dropExtents(inode: Inode, from: number, to: number): void {
    this.#extentsChange(inode.ino)
    const rows = this.#overlap.all(inode.ino, inode.ino, from, from, bound(to)) as [number, number, number, number][]
    for (const [off, len, chunk, coff] of rows) {
      const end = off + len
      if (end <= from) continue
      const start = Math.max(off, from)
      this.changes?.extent(inode.ino, { sign: -1, off: start, len: Math.min(end, to) - start, chunk, coff: coff + start - off })
      this.recorder?.extent(inode.ino, off, { len, chunk, coff })
      // What an undo record names must stay.
      let refs = this.recorder ? 0 : -1
      if (off < from) {
        this.#putExtent.run(inode.ino, off, from - off, chunk, coff)
        refs++
      } else {
        this.#delExtent.run(inode.ino, off)
      }
      if (end > to) {
        this.recorder?.extent(inode.ino, to, null)
        this.#putExtent.run(inode.ino, to, end - to, chunk, coff + (to - off))
        refs++
      }
      if (refs !== 0) this.chunks.ref(chunk, refs)
      inode.bytes -= Math.min(end, to) - Math.max(off, from)
    }
  }

  /** Undo: puts one extent row back as it was; refs follow, inode.bytes comes with the inode's own image. */
  restoreExtent(ino: number, off: number, old: { len: number; chunk: number; coff: number } | null): void {
    this.#extentsChange(ino)
    const now = (this.#overlap.all(ino, ino, off, off, off + 1) as [number, number, number, number][]).find((r) => r[0] === off)
    if (now) this.changes?.extent(ino, { sign: -1, off, len: now[1], chunk: now[2], coff: now[3] })
    if (old) this.changes?.extent(ino, { sign: 1, off, len: old.len, chunk: old.chunk, coff: old.coff })
    if (now) {
      this.chunks.ref(now[2], -1)
      this.#delExtent.run(ino, off)
    }
    // The record's own hold on the chunk goes over to the extent.
    if (!old) return
    this.#putExtent.run(ino, off, old.len, old.chunk, old.coff)
    this.follower?.extent(ino, old.chunk)
  }

  // --- xattrs and symlinks ------------------------------------------------

  xattr(ino: number, key: Buffer): { name: Buffer; value: Buffer } | undefined {
    const r = this.#getXattr.get(ino, key) as [Buffer, Buffer] | undefined
    return r && { name: r[0], value: r[1] }
  }

  xattrs(ino: number): [key: Buffer, name: Buffer, value: Buffer][] {
    return this.#listXattrs.all(ino) as [Buffer, Buffer, Buffer][]
  }

  setXattr(ino: number, key: Buffer, to: { name: Buffer; value: Buffer } | null): void {
    this.recorder?.xattr(ino, key, this.xattr(ino, key) ?? null)
    this.changes?.xattr(ino, key)
    if (ino === ROOT_INO) this.rootXattrChanged.emit()
    if (to) this.#putXattr.run(ino, key, to.name, to.value)
    else this.#delXattr.run(ino, key)
    this.follower?.xattr(ino, key)
    this.xattrChanged.emit(ino)
  }

  target(ino: number): Buffer | undefined {
    return (this.#getLink.get(ino) as [Buffer] | undefined)?.[0]
  }

  setTarget(ino: number, sealed: Buffer | null): void {
    this.recorder?.target(ino, this.target(ino) ?? null)
    if (sealed) this.#putLink.run(ino, sealed)
    else this.#delLink.run(ino)
  }
}
