/**
 * The tree's rows: inodes and names (through caches, written behind), extents,
 * xattrs, symlinks, orphans. The only code that reads or writes these tables.
 *
 * Invariants:
 * - at most one Inode object per number exists while anybody holds it;
 * - an inode object with `dirty` differs from its row; `flush` (before every
 *   commit, and before any query that scans rows) writes them all, and with them
 *   changed names and the removal of reaped inodes;
 * - with a recorder set, every change first hands over its before-image, so
 *   that undoing the images in reverse gives back exactly the old rows.
 */
import type { Database, Statement } from '../store/index/database.js'
import { ManyRows } from '../store/index/many-rows.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { HAS_XATTRS, Inode, ROOT_INO } from './inode.js'
import { Appended } from './appended.js'
import type { ChangeSet } from './changes.js'
import { bound, OVERLAPPING, ReadExtents, type Extent, type ReadExtent } from './read-extents.js'
import { Dentries, type Place } from './dentries.js'
import { ReapedInodes } from './reaped.js'
import type { Conflict, Grave, Named, Stamp, UndoRecorder } from './undo-record.js'
import { compact } from '../util/compact.js'
import { Signal } from '../util/signal.js'

export type { Extent, Place, ReadExtent }

/** Inodes in memory besides those that are pinned or dirty: about 300 bytes each. */
const CACHE_INODES = 32768
/** A power of two. */
const FRONT_INODES = 1024

/** Orphans remembered besides those whose rows are not written yet. */
const CACHE_ORPHANS = 65536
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
  /** Told that the content of a file (0: of any) changes, or lies elsewhere, before anybody can read it: for who knows where it lay. */
  readonly contentReaders = new Set<(ino: number) => void>()
  /** Set while ops of others are brought in: notes what was touched, and how it was. */
  changes: ChangeSet | null = null
  readonly chunks: ChunkTable
  readonly appended: Appended
  #young = new Map<number, Inode>()
  #old = new Map<number, Inode>()
  /** Some of `#young`, by the low bits of their numbers: V8 looks up keys above 2^31 slowly. */
  readonly #front = new Array<Inode | undefined>(FRONT_INODES).fill(undefined)
  /** The number that had no row when last looked up: a create that a quorum has decided asks several times. */
  #absent = 0
  #rotateAt = CACHE_INODES / 2
  readonly #dirty = new Set<Inode>()
  readonly #reads: ReadExtents
  /** Unnamed inodes, and whether the orphan table has the row. */
  readonly #orphans = new Map<number, { grave: Grave; stored: boolean }>()
  /** Some orphans are in their table alone. */
  #moreOrphans = false
  /** Directories that merged into another: their number, and what it stands for. Few, so all are here. */
  readonly #aliases = new Map<number, number>()
  readonly #conflicts = new Map<number, Conflict>()
  readonly #conflictsOf = new Map<number, Set<number>>()
  readonly #dentries: Dentries
  readonly #reaped: ReapedInodes
  /** Objects of inodes that were undone while somebody held them: an op that makes the inode again goes on with the same. */
  readonly #limbo = new Map<number, Inode>()

  readonly #db: Database
  readonly #getInode: Statement
  readonly #putInodes: ManyRows
  readonly #delInode: Statement
  readonly #overlap: Statement
  readonly #putExtent: Statement
  readonly #delExtent: Statement
  readonly #getXattr: Statement
  readonly #putXattr: Statement
  readonly #delXattr: Statement
  readonly #listXattrs: Statement
  readonly #getLink: Statement
  readonly #putLink: Statement
  readonly #delLink: Statement
  readonly #putOrphan: Statement
  readonly #delOrphan: Statement
  readonly #getOrphan: Statement
  readonly #putAlias: Statement
  readonly #delAlias: Statement
  readonly #putConflict: Statement
  readonly #delConflict: Statement

  constructor(db: Database, chunks: ChunkTable) {
    this.#db = db
    this.chunks = chunks
    this.#dentries = new Dentries(db)
    this.#reaped = new ReapedInodes(db, chunks)
    this.appended = new Appended(db, () => this.recorder)
    chunks.moved.on(() => this.contentChanges(0))
    const p = (text: string) => db.sql.prepare(text) as unknown as Statement
    const q = (text: string) => db.sql.prepare(text).raw(true) as unknown as Statement
    this.#getInode = q('SELECT mode,nlink,uid,gid,rdev,size,parent,version,atime,atime_ns,mtime,mtime_ns,ctime,ctime_ns,flags,bytes FROM inode WHERE ino=?')
    this.#putInodes = new ManyRows(db.sql, 'INSERT OR REPLACE INTO inode(ino,mode,nlink,uid,gid,rdev,size,parent,version,atime,atime_ns,mtime,mtime_ns,ctime,ctime_ns,flags,bytes)', 17)
    this.#delInode = p('DELETE FROM inode WHERE ino=?')
    this.#overlap = q(`SELECT e.off,e.len,e.chunk,e.coff FROM extent e WHERE ${OVERLAPPING} ORDER BY e.off`)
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
    this.#putOrphan = p('INSERT OR REPLACE INTO orphan VALUES (?,?,?,?,?)')
    this.#delOrphan = p('DELETE FROM orphan WHERE ino=?')
    this.#getOrphan = q('SELECT parent,key,name,op FROM orphan WHERE ino=?')
    this.#putAlias = p('INSERT OR REPLACE INTO alias VALUES (?,?)')
    this.#delAlias = p('DELETE FROM alias WHERE ino=?')
    this.#putConflict = p('INSERT OR REPLACE INTO conflict VALUES (?,?,?)')
    this.#delConflict = p('DELETE FROM conflict WHERE ino=?')
    this.reload()
  }

  /** Reads what is kept whole in memory; again after the tables were filled from outside (a snapshot). */
  reload(): void {
    this.#absent = 0
    this.#young.clear()
    this.#old.clear()
    this.#front.fill(undefined)
    this.#dentries.clear()
    this.#reaped.clear()
    this.contentChanges(0)
    this.#orphans.clear()
    this.#aliases.clear()
    this.#conflicts.clear()
    this.#conflictsOf.clear()
    this.appended.reload()
    this.#moreOrphans = this.#db.sql.prepare('SELECT 1 FROM orphan LIMIT 1').get() !== undefined
    for (const [ino, target] of this.#db.sql.prepare('SELECT ino,target FROM alias').raw(true).all() as [number, number][]) this.#aliases.set(ino, target)
    for (const [ino, of, op] of this.#db.sql.prepare('SELECT ino,of,op FROM conflict').raw(true).all() as [number, number, number][]) this.#noteConflict(ino, { of, op })
  }

  // --- inodes -------------------------------------------------------------

  /** An alias gives the inode that it stands for. */
  get(ino: number): Inode | undefined {
    if (this.#aliases.size > 0) ino = this.resolve(ino)
    const inode = this.#front[ino & (FRONT_INODES - 1)]
    return inode !== undefined && inode.ino === ino ? inode : this.#load(ino)
  }

  #load(ino: number): Inode | undefined {
    let inode = this.#young.get(ino)
    if (inode !== undefined) return (this.#front[ino & (FRONT_INODES - 1)] = inode)
    inode = this.#old.get(ino)
    if (inode === undefined) {
      if (ino === this.#absent || this.#reaped.has(ino)) return undefined
      const r = this.#getInode.get(ino) as number[] | undefined
      if (r === undefined) {
        this.#absent = ino
        return undefined
      }
      inode = new Inode(ino)
      inode.mode = r[0]!; inode.nlink = r[1]!; inode.uid = r[2]!; inode.gid = r[3]!; inode.rdev = r[4]!; inode.size = r[5]!
      inode.parent = r[6]!; inode.version = r[7]!
      inode.atime = r[8]!; inode.atimeNs = r[9]!; inode.mtime = r[10]!; inode.mtimeNs = r[11]!; inode.ctime = r[12]!; inode.ctimeNs = r[13]!
      inode.flags = r[14]!; inode.bytes = r[15]!
    }
    this.#remember(inode)
    return inode
  }

  /** The inode of this very number. */
  #exact(ino: number): Inode | undefined {
    const target = this.#aliases.get(ino)
    if (target === undefined) return this.get(ino)
    this.#aliases.delete(ino)
    const inode = this.get(ino)
    this.#aliases.set(ino, target)
    return inode
  }

  /** Lets go of objects kept for ops that did not come again. */
  clearLimbo(): void { this.#limbo.clear() }

  /** A new inode, to be filled in by the caller. */
  add(ino: number): Inode {
    if (this.#reaped.has(ino)) this.#reaped.flush()
    this.recorder?.inode(ino, null)
    this.changes?.inode(ino, null)
    const inode = this.#limbo.get(ino)?.reset() ?? new Inode(ino)
    this.#limbo.delete(ino)
    inode.dirty = true
    this.#dirty.add(inode)
    this.#remember(inode)
    return inode
  }

  /** To be called BEFORE fields of `inode` that the tree keeps are changed. */
  touch(inode: Inode): void {
    this.recorder?.inode(inode.ino, rowOf(inode))
    this.changes?.inode(inode.ino, inode)
    this.#soil(inode)
  }

  /** As `touch`, for what goes with a change of a directory's names: so many links more, and its times, which the caller sets after this. */
  touchNames(dir: Inode, links: number): void {
    this.recorder?.names(dir.ino, links, dir)
    this.changes?.inode(dir.ino, dir)
    dir.nlink += links
    this.#soil(dir)
  }

  /** Undo of that. */
  restoreNames(ino: number, links: number, old: Stamp): void {
    const dir = this.#exact(ino)!
    this.changes?.inode(ino, dir)
    dir.nlink -= links
    this.setStamp(dir, old)
  }

  /** The times of a directory alone, unrecorded. */
  setStamp(dir: Inode, to: Stamp): void {
    dir.mtime = to.mtime; dir.mtimeNs = to.mtimeNs; dir.ctime = to.ctime; dir.ctimeNs = to.ctimeNs
    this.#soil(dir)
  }

  #soil(inode: Inode): void {
    if (inode.dirty) return
    inode.dirty = true
    this.#dirty.add(inode)
  }

  /** Removes the inode and everything that hangs on it but its names. */
  remove(inode: Inode): void {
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
    this.#drop(inode)
    this.#reaped.add(inode)
    inode.bytes = 0
  }

  #drop(inode: Inode): void {
    inode.dirty = false
    this.#dirty.delete(inode)
    this.#front[inode.ino & (FRONT_INODES - 1)] = undefined
    this.#young.delete(inode.ino)
    this.#old.delete(inode.ino)
    if (inode.pins > 0) this.#limbo.set(inode.ino, inode)
  }

  /** Puts a before-image back (undo). */
  restoreInode(ino: number, row: number[] | null): void {
    const inode = this.#exact(ino)
    if (row === null) {
      if (inode) {
        this.changes?.inode(ino, inode)
        this.#drop(inode)
      }
      this.#delInode.run(ino)
      return
    }
    if (inode) this.changes?.inode(ino, inode)
    const target = inode ?? this.add(ino)
    fill(target, row)
    this.#soil(target)
  }

  /** Writes what was changed behind the cache. Before each commit and each scan. */
  flush(): void {
    this.#dentries.flush()
    const values = new Array<number>(this.#putInodes.most)
    let at = 0
    for (const inode of this.#dirty) {
      for (const value of rowOf(inode)) values[at++] = value
      if (at < values.length) continue
      this.#putInodes.insert(values)
      at = 0
    }
    this.#putInodes.insert(values.slice(0, at))
    for (const inode of this.#dirty) inode.dirty = false
    this.#dirty.clear()
    for (const [ino, o] of this.#orphans) {
      if (o.stored) continue
      this.#putOrphan.run(ino, o.grave.parent, o.grave.key, o.grave.name, o.grave.op)
      o.stored = true
    }
    if (this.#orphans.size > CACHE_ORPHANS) {
      this.#orphans.clear()
      this.#moreOrphans = true
    }
    this.flushReferences()
    this.flushing.emit()
  }

  /** The part of `flush` that makes the chunks' reference counts exact. */
  flushReferences(): void {
    this.#reaped.flush()
    this.chunks.flush()
  }

  /** Rows were changed behind the cache (fsck): what is clean is read again; objects that are held are refreshed. */
  forget(): void {
    this.flush()
    this.#absent = 0
    this.#front.fill(undefined)
    this.#dentries.clear()
    this.contentChanges(0)
    for (const map of [this.#young, this.#old]) {
      for (const [ino, inode] of map) {
        if (inode.pins === 0) map.delete(ino)
        else {
          const row = this.#getInode.get(ino) as number[] | undefined
          if (row) { inode.nlink = row[1]!; inode.bytes = row[15]! }
        }
      }
    }
  }

  get dirtyCount(): number { return this.#dirty.size + this.#dentries.unwrittenCount + this.#reaped.size }

  #remember(inode: Inode): void {
    this.#absent = 0
    this.#young.set(inode.ino, inode)
    this.#front[inode.ino & (FRONT_INODES - 1)] = inode
    if (this.#young.size < this.#rotateAt) return
    this.#front.fill(undefined)
    const dropped = this.#old
    this.#old = this.#young
    this.#young = new Map()
    for (const [ino, kept] of dropped) {
      if ((kept.pins > 0 || kept.dirty) && !this.#old.has(ino)) this.#young.set(ino, kept)
    }
    this.#rotateAt = this.#young.size + CACHE_INODES / 2
  }

  // --- orphans ------------------------------------------------------------

  /** `grave`: where it was last, for those whose removal may yet be taken back. */
  addOrphan(ino: number, grave: Grave = NOWHERE): void {
    const old = this.orphan(ino)
    this.recorder?.orphan(ino, old ?? null)
    if (!old || grave !== NOWHERE) this.#orphans.set(ino, { grave, stored: false })
  }

  removeOrphan(ino: number): void {
    const old = this.orphan(ino)
    if (!old) return
    this.recorder?.orphan(ino, old)
    if (this.#moreOrphans || this.#orphans.get(ino)!.stored) this.#delOrphan.run(ino)
    this.#orphans.delete(ino)
  }

  orphan(ino: number): Grave | undefined {
    const o = this.#orphans.get(ino)
    if (o !== undefined || !this.#moreOrphans) return o?.grave
    const r = this.#getOrphan.get(ino) as [number, Buffer, Buffer, number] | undefined
    return r && { parent: r[0], key: r[1], name: r[2], op: r[3] }
  }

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
    return (this.#db.sql.prepare('SELECT name FROM author WHERE inc=?').get(inc) as { name: string } | undefined)?.name ?? ''
  }

  // --- what merging leaves ------------------------------------------------

  /** What an inode number stands for. */
  resolve(ino: number): number {
    let at = ino
    for (let target = this.#aliases.get(at); target !== undefined; target = this.#aliases.get(at)) at = target
    return at
  }

  get aliases(): ReadonlyMap<number, number> { return this.#aliases }

  /** 0: none any more. */
  setAlias(ino: number, target: number): void {
    this.recorder?.alias(ino, this.#aliases.get(ino) ?? 0)
    this.contentChanges(ino)
    if (target !== 0) {
      this.#aliases.set(ino, target)
      this.#putAlias.run(ino, target)
    } else if (this.#aliases.delete(ino)) this.#delAlias.run(ino)
  }

  /** Copies that were put aside, by their inode. */
  get conflicts(): ReadonlyMap<number, Conflict> { return this.#conflicts }

  setConflict(ino: number, to: Conflict | null): void {
    const old = this.#conflicts.get(ino) ?? null
    if (!old && !to) return
    this.recorder?.conflict(ino, old)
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
  conflictsOf(ino: number): ReadonlySet<number> | undefined { return this.#conflictsOf.get(ino) }

  // --- names --------------------------------------------------------------

  /** The inode number under a name's key; 0 if none. */
  dentry(parent: number, key: Buffer): number { return this.#dentries.ino(parent, key) }

  /** A name with what it holds and who placed it. */
  named(parent: number, key: Buffer): Named | undefined { return this.#dentries.named(parent, key) }

  /** As Dentries.find: for the rare cases of merging. */
  findName(parent: number, ino: number): Place | undefined { return this.#dentries.find(parent, ino) }

  /** All names of a file. Slow if it has several. */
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
    this.extentsChanged.emit(ino)
    this.contentChanges(ino)
  }

  /** Extents that overlap [from, to), with their chunks; at most `limit`. */
  extents(ino: number, from: number, to: number, limit?: number): ReadExtent[] { return this.#reads.within(ino, from, to, limit) }

  /** All extents of a file. */
  allExtents(ino: number): Extent[] { return this.extentsBetween(ino, 0, Number.MAX_SAFE_INTEGER) }

  /** The extents that overlap [from, to), and possibly the one before them. */
  extentsBetween(ino: number, from: number, to: number): Extent[] {
    if (this.#reaped.has(ino)) return []
    return (this.#overlap.all(ino, ino, from, from, to) as [number, number, number, number][]).map(([off, len, chunk, coff]) => ({ off, len, chunk, coff }))
  }

  addExtent(inode: Inode, off: number, len: number, chunk: number, coff: number): void {
    this.recorder?.extent(inode.ino, off, null)
    this.changes?.extents(inode.ino, off, off + len)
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
      this.changes?.extents(inode.ino, Math.max(off, from), Math.min(end, to))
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
    this.changes?.extents(ino, off, off + Math.max(now?.[1] ?? 0, old?.len ?? 0))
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

/** As the inode table has it: the committed side of a file with pending writes. */
function rowOf(i: Inode): number[] {
  const d = i.decided ?? i
  const p = i.pending ?? d
  return [i.ino, d.mode, i.nlink, d.uid, d.gid, i.rdev, (i.pending ?? i).size, i.parent, i.version, i.atime, i.atimeNs, p.mtime, p.mtimeNs, p.ctime, p.ctimeNs, i.flags, i.bytes]
}

/** `r`: as rowOf gives it. */
function fill(i: Inode, r: number[]): void {
  const at = (column: number): number => compact(r[column]!)
  i.mode = at(1); i.nlink = at(2); i.uid = at(3); i.gid = at(4); i.rdev = at(5); i.parent = at(7); i.version = at(8)
  i.atime = at(9); i.atimeNs = at(10); i.flags = at(15); i.bytes = at(16)
  const p = i.pending ?? i
  p.size = at(6); p.mtime = at(11); p.mtimeNs = at(12); p.ctime = at(13); p.ctimeNs = at(14)
}
