/**
 * The inode table, behind a write-back cache of two generations. Part of Rows, which states the invariants and records
 * the changes.
 */
import { knob } from '../knobs.js'
import type { Database, Statement } from '../store/index/database.js'
import { ManyRows } from '../store/index/many-rows.js'
import { compact } from '../util/compact.js'
import { Inode, type HiddenEdits } from './inode.js'
import type { ReapedInodes } from './reaped.js'
import { lostInode, lostRowsOf } from '../store/index/lost-rows.js'

/**
 * Inodes in memory besides those that are pinned or dirty: about 300 bytes each. A call that waits may rely on an
 * unpinned inode only until half as many others have been read.
 */
const CACHE_INODES = knob('inode-cache.CACHE_INODES', 32768, 8)
/** A power of two. */
const FRONT_INODES = 1024

export class InodeCache {
  #young = new Map<number, Inode>()
  #old = new Map<number, Inode>()
  /** A subset of `#young`, indexed by the low bits of the inode number: V8 looks up keys above 2^31 slowly. */
  readonly #front = new Array<Inode | undefined>(FRONT_INODES).fill(undefined)
  /** The last number that was found to have no row. A create that a quorum has decided looks it up several times. */
  #absent = 0
  #rotateAt = CACHE_INODES.value / 2
  readonly #dirty = new Set<Inode>()
  /** Inodes that were undone while in use. An op that creates such an inode again reuses the object. */
  readonly #limbo = new Map<number, Inode>()
  /** Kept when an inode is evicted. Such edits are rare. */
  readonly #hiddenEdits = new Map<number, HiddenEdits>()
  /** Inodes that have a name, but whose rows a damaged index has lost. */
  readonly #lost: ReadonlySet<number>
  readonly #reaped: ReapedInodes
  readonly #getInode: Statement
  readonly #putInodes: ManyRows
  readonly #delInode: Statement

  constructor(db: Database, reaped: ReapedInodes) {
    const { sql } = db
    this.#lost = new Set(lostRowsOf(db)?.missing)
    this.#reaped = reaped
    this.#getInode = sql
      .prepare(
        'SELECT mode,nlink,uid,gid,rdev,size,parent,version,atime,atime_ns,mtime,mtime_ns,ctime,ctime_ns,flags,bytes FROM inode WHERE ino=?',
      )
      .raw(true)
    this.#putInodes = new ManyRows(
      sql,
      'INSERT OR REPLACE INTO inode(ino,mode,nlink,uid,gid,rdev,size,parent,version,atime,atime_ns,mtime,mtime_ns,ctime,ctime_ns,flags,bytes)',
      17,
    )
    this.#delInode = sql.prepare('DELETE FROM inode WHERE ino=?')
  }

  get dirtyCount(): number {
    return this.#dirty.size
  }

  clear(): void {
    this.#absent = 0
    this.#young.clear()
    this.#old.clear()
    this.#front.fill(undefined)
  }

  get(ino: number): Inode | undefined {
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
        if (this.#lost.has(ino)) throw lostInode()
        this.#absent = ino
        return undefined
      }
      inode = new Inode(ino)
      inode.mode = r[0]
      inode.nlink = r[1]
      inode.uid = r[2]
      inode.gid = r[3]
      inode.rdev = r[4]
      inode.size = r[5]
      inode.parent = r[6]
      inode.version = r[7]
      inode.atime = r[8]
      inode.atimeNs = r[9]
      inode.mtime = r[10]
      inode.mtimeNs = r[11]
      inode.ctime = r[12]
      inode.ctimeNs = r[13]
      inode.flags = r[14]
      inode.bytes = r[15]
    }
    this.#remember(inode)
    return inode
  }

  #remember(inode: Inode): void {
    this.#absent = 0
    if (this.#hiddenEdits.size > 0) inode.hiddenEdits = this.#hiddenEdits.get(inode.ino)
    this.#young.set(inode.ino, inode)
    this.#front[inode.ino & (FRONT_INODES - 1)] = inode
    if (this.#young.size < this.#rotateAt) return
    // An op holds inodes without pinning them, however many others it reads. Evicting one would give it two objects.
    this.#rotateAt = Infinity
    queueMicrotask(() => this.#rotate())
  }

  #rotate(): void {
    this.#front.fill(undefined)
    const dropped = this.#old
    this.#old = this.#young
    this.#young = new Map()
    for (const [ino, kept] of dropped) {
      if ((kept.pins > 0 || kept.dirty) && !this.#old.has(ino)) this.#young.set(ino, kept)
    }
    this.#rotateAt = this.#young.size + CACHE_INODES.value / 2
  }

  /** Creates a blank, dirty inode. */
  add(ino: number): Inode {
    const inode = this.#limbo.get(ino)?.reset() ?? new Inode(ino)
    this.#limbo.delete(ino)
    inode.dirty = true
    this.#dirty.add(inode)
    this.#remember(inode)
    return inode
  }

  setHiddenEdits(inode: Inode, edits: HiddenEdits): void {
    inode.hiddenEdits = edits
    this.#hiddenEdits.set(inode.ino, edits)
  }

  clearLimbo(): void {
    this.#limbo.clear()
  }

  markDirty(inode: Inode): void {
    if (inode.dirty) return
    inode.dirty = true
    this.#dirty.add(inode)
  }

  /** Removes an inode from the cache. Its row stays. */
  drop(inode: Inode): void {
    inode.dirty = false
    this.#dirty.delete(inode)
    this.#front[inode.ino & (FRONT_INODES - 1)] = undefined
    this.#young.delete(inode.ino)
    this.#old.delete(inode.ino)
    if (inode.pins > 0) this.#limbo.set(inode.ino, inode)
  }

  deleteRow(ino: number): void {
    this.#delInode.run(ino)
  }

  /** Writes the dirty inodes in the open transaction. */
  flush(): void {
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
  }

  /** Evicts all inodes that are not pinned, and reads the counters of the others again. Call `flush` first. */
  refresh(): void {
    this.#absent = 0
    this.#front.fill(undefined)
    for (const map of [this.#young, this.#old]) {
      for (const [ino, inode] of map) {
        if (inode.pins === 0) map.delete(ino)
        else {
          const row = this.#getInode.get(ino) as number[] | undefined
          if (row) {
            inode.nlink = row[1]
            inode.bytes = row[15]
          }
        }
      }
    }
  }
}

/** The inode's row in the table. For a file with pending writes, this is the committed state. */
export function rowOf(i: Inode): number[] {
  const d = i.decided ?? i
  const p = i.pending ?? d
  return [
    i.ino,
    d.mode,
    i.nlink,
    d.uid,
    d.gid,
    i.rdev,
    (i.pending ?? i).size,
    i.parent,
    i.version,
    i.atime,
    i.atimeNs,
    p.mtime,
    p.mtimeNs,
    p.ctime,
    p.ctimeNs,
    i.flags,
    i.bytes,
  ]
}

/** Sets the fields of an inode from a row that `rowOf` has returned. */
export function fill(i: Inode, r: number[]): void {
  const at = (column: number): number => compact(r[column])
  i.mode = at(1)
  i.nlink = at(2)
  i.uid = at(3)
  i.gid = at(4)
  i.rdev = at(5)
  i.parent = at(7)
  i.version = at(8)
  i.atime = at(9)
  i.atimeNs = at(10)
  i.flags = at(15)
  i.bytes = at(16)
  const p = i.pending ?? i
  p.size = at(6)
  p.mtime = at(11)
  p.mtimeNs = at(12)
  p.ctime = at(13)
  p.ctimeNs = at(14)
}
