/**
 * The tree at one instant, which stays readable while the drive changes. It needs no history: the rows come from a read
 * transaction on a second connection to the index, and writes that were not flushed yet are copied.
 *
 * When a file changes after the instant, its chunks are held until `close`, so that garbage collection leaves them.
 */
import type Sqlite from 'better-sqlite3'
import { fail } from '../../errors.js'
import type { Files } from '../../file/files.js'
import type { FlushEngine } from '../../file/flush.js'
import { knob } from '../../knobs.js'
import type { Journal } from '../../log/journal.js'
import type { LocalChunk } from '../../log/ops.js'
import { ELSEWHERE, type ChunkTable } from '../../store/chunk-table.js'
import type { Database } from '../../store/index/database.js'
import { HAS_XATTRS, Inode } from '../../tree/inode.js'
import type { Extent } from '../../tree/rows.js'
import type { Tree, TreeSealer } from '../../tree/tree.js'

/** Names that are read with one query. */
const PAGE_ROWS = knob('instant.PAGE_ROWS', 256)

export interface InstantHost {
  readonly db: Pick<Database, 'reader'>
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly journal: Pick<Journal, 'commit'>
  readonly files: Pick<Files, 'dirtyFiles'>
  readonly flusher: Pick<FlushEngine, 'held'>
}

export interface Named {
  name: Buffer
  ino: number
}

/** A write that was not flushed at the instant. Without `data`, it is a hole. */
export interface UnflushedWrite {
  off: number
  len: number
  data: Buffer | undefined
}

interface Unflushed extends Pick<Inode, 'size' | 'mtime' | 'mtimeNs'> {
  /** A truncation has removed the stored contents from this offset on. */
  base: number
  writes: UnflushedWrite[]
}

export class Instant {
  readonly #p: InstantHost
  readonly #sealer: TreeSealer
  readonly #sql: Sqlite.Database
  readonly #queries: Record<'inode' | 'alias' | 'names' | 'extents' | 'xattrs' | 'target', Sqlite.Statement>
  readonly #unflushed = new Map<number, Unflushed>()
  /** The files whose extents have changed since the instant. */
  readonly #changed = new Set<number>()
  readonly #held: LocalChunk[] = []
  readonly #unwatch: () => void

  /** Captures the present. Call `close` afterwards. */
  constructor(host: InstantHost, sealer: TreeSealer) {
    this.#p = host
    this.#sealer = sealer
    host.journal.commit()
    const sql = (this.#sql = host.db.reader())
    try {
      this.#queries = {
        inode: sql.prepare(
          'SELECT mode, nlink, uid, gid, rdev, size, mtime, mtime_ns AS mtimeNs, flags FROM inode WHERE ino = ?',
        ),
        alias: sql.prepare('SELECT target FROM alias WHERE ino = ?').pluck(),
        names: sql.prepare(
          `SELECT key, name, ino FROM dentry WHERE parent = ? AND key > ? ORDER BY key LIMIT ${PAGE_ROWS.value}`,
        ),
        extents: sql.prepare('SELECT off, len, chunk, coff FROM extent WHERE ino = ? ORDER BY off'),
        xattrs: sql.prepare('SELECT name, value FROM xattr WHERE ino = ?'),
        target: sql.prepare('SELECT target FROM symlink WHERE ino = ?').pluck(),
      }
      // A transaction sees the database as of its first read.
      sql.exec('BEGIN; SELECT 1 FROM inode LIMIT 1')
    } catch (error) {
      sql.close()
      throw error
    }
    for (const { inode, base, dirty } of host.files.dirtyFiles()) {
      const writes = dirty.ranges.map(({ off, len, slab, pos }) => ({
        off,
        len,
        data: slab ? Buffer.from(slab.bytes.subarray(pos, pos + len)) : undefined,
      }))
      this.#unflushed.set(inode.ino, { size: inode.size, mtime: inode.mtime, mtimeNs: inode.mtimeNs, base, writes })
    }
    this.#unwatch = host.tree.rows.extentsChanged.on((ino) => this.#hold(ino))
  }

  /** A copy of the inode, without its atime, ctime and parent. Throws EIO if it is missing. */
  inode(ino: number): Inode {
    const row = this.#queries.inode.get(ino) as Partial<Inode> | undefined
    if (!row) {
      const target = this.#queries.alias.get(ino) as number | undefined
      if (target === undefined) throw fail('EIO', `inode ${ino} is missing; run dfs fsck`)
      return this.inode(target)
    }
    const inode = Object.assign(new Inode(ino), row)
    const { size, mtime, mtimeNs } = this.#unflushed.get(ino) ?? inode
    return Object.assign(inode, { size, mtime, mtimeNs })
  }

  *entries(dir: number): Generator<Named> {
    for (let after: Buffer = Buffer.alloc(0); ;) {
      const rows = this.#queries.names.all(dir, after) as { key: Buffer; name: Buffer; ino: number }[]
      for (const { key, name, ino } of rows) yield { name: this.#sealer.openName(key, name), ino }
      if (rows.length < PAGE_ROWS.value) return
      after = rows[rows.length - 1].key
    }
  }

  /** The stored contents of a file. `writes` lie on top of them. */
  extents({ ino, size }: Inode): Extent[] {
    const end = Math.min(size, this.#unflushed.get(ino)?.base ?? Infinity)
    const extents = (this.#queries.extents.all(ino) as Extent[]).filter(({ off }) => off < end)
    const last = extents.at(-1)
    if (last) last.len = Math.min(last.len, end - last.off)
    return extents
  }

  writes({ ino }: Inode): UnflushedWrite[] {
    return this.#unflushed.get(ino)?.writes ?? []
  }

  /**
   * Whether ops may still refer to these extents of a file. Other devices drop a chunk once this device has seen its
   * removal, so the chunk must be either here or still part of the file.
   */
  isAvailable({ ino }: Inode, extents: readonly Extent[]): boolean {
    const { tree, chunks } = this.#p
    const isLinked = (tree.get(ino)?.nlink ?? 0) > 0
    if (isLinked && !this.#changed.has(ino)) return true
    const live = new Set(isLinked ? tree.rows.allExtents(ino).map(({ chunk }) => chunk) : [])
    return extents.every(({ chunk }) => live.has(chunk) || (chunks.get(chunk)?.seg ?? ELSEWHERE) !== ELSEWHERE)
  }

  xattrs(inode: Inode): [name: Buffer, value: Buffer][] {
    if (!(inode.flags & HAS_XATTRS)) return []
    const id = this.#p.tree.globalId(inode)
    return (this.#queries.xattrs.all(inode.ino) as { name: Buffer; value: Buffer }[]).map(({ name, value }) => [
      this.#sealer.openValue('xattr-name', id, name),
      this.#sealer.openValue('xattr-value', id, value),
    ])
  }

  readlink(inode: Inode): Buffer {
    const sealed = this.#queries.target.get(inode.ino) as Buffer
    return this.#sealer.openValue('symlink', this.#p.tree.globalId(inode), sealed)
  }

  /** May be called twice. */
  close(): void {
    this.#unwatch()
    for (const chunk of this.#held.splice(0)) this.#p.flusher.held.letGo(chunk)
    this.#sql.close()
  }

  /** Called before the extents of a file change. */
  #hold(ino: number): void {
    if (this.#changed.has(ino)) return
    const extents = this.#queries.extents.all(ino) as Extent[]
    // Newer files, such as those of the snapshot itself, need not be remembered.
    if (extents.length === 0) return
    this.#changed.add(ino)
    for (const num of new Set(extents.map(({ chunk }) => chunk))) {
      const chunk = { ...this.#p.chunks.identity(num)!, num, seg: 0, off: 0 }
      this.#p.flusher.held.hold(chunk)
      this.#held.push(chunk)
    }
  }
}
