/**
 * Stores the SHA-256 of files that were hashed, on upload or later, so that any device can find a file by its hash.
 *
 * The hash is an extended attribute of the file. It is sealed in the index and replicated like any other, but hidden
 * from programs. The attribute also holds a digest of the file's extents and the keyed hashes of their chunks. The hash
 * is valid only while the file still has these extents, so it is never attributed to other content after a write, a
 * merge or a restore.
 *
 * An in-memory index from hashes to files is built, in slices, at the first search, and then tracks changes to the
 * attributes. It takes about 20 bytes per file, and only provides candidates.
 */
import blake from '@napi-rs/blake-hash'
import { createHash } from 'node:crypto'
import type { FileHandle, OnProgress } from '../api.js'
import { slicer, turn } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { knob } from '../knobs.js'
import type { DriveEngine } from '../order/engine.js'
import type { Database } from '../store/index/database.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { IDENTITY_XATTR } from '../tree/repack.js'
import type { ReadExtent } from '../tree/rows.js'
import type { Tree } from '../tree/tree.js'
import { extentsOf } from '../tree/walk.js'
import { RecentMap } from '../util/recent-map.js'
import { Sqlite } from '../util/sqlite.js'
import { encodeExtent, Fingerprint, numbers } from './content-identity.js'

const NAME = Buffer.from('dfs.sha256')
const HASH_BYTES = 32
const VALUE_BYTES = 2 * HASH_BYTES
const KEY_BYTES = 6
/** Rows read per query. */
const SLICE_ROWS = knob('content-hashes.SLICE_ROWS', 1024)
/** Limit on files whose attributes changed since the last search. Beyond it, the next search rebuilds the index. */
const MAX_CHANGED = knob('content-hashes.MAX_CHANGED', 65_536)
/** Capacity of the cache of digests. */
const MAX_REMEMBERED = knob('content-hashes.MAX_REMEMBERED', 16_384)
/** Attempts to hash a file that is being written to. */
const MAX_TRIES = 5
const PIECE_BYTES = 1 << 20
/** Up to this many bytes are flushed inline, as a rename would do anyway. */
const FLUSH_INLINE_BYTES = 128 << 10

export interface ContentHashesHost {
  readonly db: Database
  readonly tree: Tree
  readonly files: Pick<Files, 'find' | 'flushSmall'>
  readonly reader: Pick<ReadEngine, 'read'>
  readonly engine: Pick<DriveEngine, 'submit'>
  readonly keys: Pick<DriveKeys, 'canWrite'>
}

/** Tracks whether a file's content has changed since the watch began. */
interface Watch {
  readonly ino: number
  isTouched: boolean
}

export class ContentHashes {
  readonly #p: ContentHashesHost
  readonly #stops: (() => void)[]
  #index: Sqlite | undefined
  #building: Promise<void> | undefined
  readonly #changed = new Set<number>()
  readonly #watches = new Set<Watch>()
  /** Cached digests. An entry is removed when the file's extents change. */
  readonly #digests = new RecentMap<number, { size: number; digest: Buffer }>(MAX_REMEMBERED.value)

  constructor(host: ContentHashesHost) {
    this.#p = host
    const { rows } = host.tree
    this.#stops = [
      rows.xattrChanged.on((ino) => this.#xattrChanged(ino)),
      rows.extentsChanged.on((ino) => {
        this.#digests.delete(ino)
        for (const watch of this.#watches) if (watch.ino === ino) watch.isTouched = true
      }),
    ]
  }

  /** Stores `hash` for the file's current content. Throws EBUSY if the file keeps changing. */
  async keep(inode: Inode, hash: Buffer): Promise<void> {
    await this.#keepFor(inode, hash, await this.digestOf(inode))
  }

  /** As `keep`, for a file without unflushed changes that programs can already reach. Does nothing if one changes it. */
  async keepUnlessChanged(inode: Inode, hash: Buffer): Promise<void> {
    const watch = this.#watch(inode)
    try {
      const digest = await this.#digestExtents(inode)
      if (watch.isSame()) await this.#keepFor(inode, hash, digest)
    } finally {
      watch.end()
    }
  }

  /** The attribute that `keep` would set, for a file that other devices may not know yet. */
  async xattrFor(inode: Inode, hash: Buffer): Promise<[name: Buffer, value: Buffer]> {
    return [NAME, Buffer.concat([hash, await this.digestOf(inode)])]
  }

  /**
   * Returns the stored hash of the current content, or undefined if there is none. Throws EBUSY if the file keeps
   * changing.
   */
  async of(inode: Inode): Promise<Buffer | undefined> {
    const value = this.#p.tree.getXattr(inode, NAME)
    if (value?.length !== VALUE_BYTES) return undefined
    return (await this.digestOf(inode)).equals(value.subarray(HASH_BYTES)) ? value.subarray(0, HASH_BYTES) : undefined
  }

  /**
   * Hashes the file's current content, and stores the hash if this device may write. Throws read errors, errors from
   * `onProgress`, and EBUSY if the file keeps changing.
   */
  async compute(inode: Inode, onProgress?: OnProgress): Promise<Buffer> {
    const { hash, digest } = await this.#steady(inode, async (isSame) => {
      const hasher = createHash('sha256')
      const { size } = inode
      for (let at = 0; at < size && isSame();) {
        for (const part of await this.#p.reader.read(inode, at, PIECE_BYTES)) {
          hasher.update(part)
          at += part.length
        }
        onProgress?.({ phase: 'hashing', done: at, total: size, unit: 'bytes' })
        await turn()
      }
      return { hash: hasher.digest(), digest: await this.#digestExtents(inode) }
    })
    if (this.#p.keys.canWrite) await this.#keepFor(inode, hash, digest)
    return hash
  }

  /** The digest that a repack has to preserve, and the present fingerprint. Undefined if the file keeps changing. */
  identityOf(inode: Inode): Promise<{ digest: Buffer; fingerprint: Fingerprint } | undefined> {
    return this.#steady(inode, async () => {
      const fingerprint = new Fingerprint(inode.size)
      return { fingerprint, digest: await this.#digestExtents(inode, fingerprint) }
    }).catch(unlessBusy)
  }

  /** Yields the files that have a name and whose current content has this hash. */
  async *find(hash: Buffer): AsyncGenerator<{ inode: Inode; path: Buffer }> {
    await this.#upToDate()
    const found = this.#index!.prepare('SELECT ino FROM hash WHERE key = ?')
      .pluck()
      .all(hash.readUIntBE(0, KEY_BYTES)) as number[]
    for (const ino of found) {
      const inode = this.#p.tree.get(ino)
      if (!inode || inode.nlink === 0 || !(await this.#has(inode, hash))) continue
      const path = this.#pathOf(inode)
      if (path) yield { inode, path }
    }
  }

  /**
   * Wraps `file`, a handle on `inode`, so that it only returns content with this hash. Reads throw EBUSY once the
   * content changes. Throws ENOENT if it has changed already.
   */
  async guard(file: FileHandle, inode: Inode, hash: Buffer): Promise<FileHandle> {
    const watch = this.#watch(inode)
    const check = (): void => {
      if (!watch.isSame()) throw fail('EBUSY', 'the file changed while it was being read; try again')
    }
    const refuse = (): Promise<never> => Promise.reject(fail('EBADF', 'the file is open read-only'))
    const close = (): Promise<void> => {
      watch.end()
      return file.close()
    }
    try {
      if (!(await this.#has(inode, hash))) throw fail('ENOENT', 'the file has changed and no longer has this hash')
      check()
    } catch (error) {
      await close()
      throw error
    }
    return {
      stat: () => file.stat(),
      read: async (offset, length) => {
        const piece = await file.read(offset, length)
        check()
        return piece
      },
      write: refuse,
      truncate: refuse,
      sync: (options) => file.sync(options),
      close,
    }
  }

  /** A digest of the file's extents, which changes with its content. Throws EBUSY if the file keeps changing. */
  async digestOf(inode: Inode): Promise<Buffer> {
    const known = this.#digests.get(inode.ino)
    if (known?.size === inode.size && !this.#p.files.find(inode.ino)?.isDirty) return known.digest
    const digest = await this.#steady(inode, () => this.#digestExtents(inode))
    this.#digests.set(inode.ino, { size: inode.size, digest })
    return digest
  }

  close(): void {
    for (const stop of this.#stops) stop()
    this.#index?.close()
    this.#index = undefined
  }

  // --- file content -----------------------------------------------------------

  /** `digest` is the digest of the extents that hold the content with this hash. */
  async #keepFor(inode: Inode, hash: Buffer, digest: Buffer): Promise<void> {
    const value = Buffer.concat([hash, digest])
    if (this.#p.tree.getXattr(inode, NAME)?.equals(value)) return
    // Keep the ctime, because programs cannot see this attribute.
    const ctime = { sec: inode.ctime, nsec: inode.ctimeNs }
    await this.#p.engine.submit({ type: 'xattr', ino: inode.ino, name: NAME, value, ctime })
  }

  /** Like `of`, but returns undefined if the file keeps changing. */
  #settled(inode: Inode): Promise<Buffer | undefined> {
    return this.of(inode).catch(unlessBusy)
  }

  async #has(inode: Inode, hash: Buffer): Promise<boolean> {
    return (await this.#settled(inode))?.equals(hash) ?? false
  }

  /** Watches the file for changes until `end` is called. */
  #watch(inode: Inode): { isSame(): boolean; end(): void } {
    const watch: Watch = { ino: inode.ino, isTouched: false }
    const { size } = inode
    this.#watches.add(watch)
    return {
      isSame: () => !watch.isTouched && inode.size === size && !this.#p.files.find(inode.ino)?.isDirty,
      end: () => {
        this.#watches.delete(watch)
      },
    }
  }

  /** Runs `work` until the file stays unchanged for a whole run, and returns that result. */
  async #steady<T>(inode: Inode, work: (isSame: () => boolean) => Promise<T>): Promise<T> {
    for (let n = 0; n < MAX_TRIES; n++) {
      const file = this.#p.files.find(inode.ino)
      if (file?.isDirty) await this.#p.files.flushSmall(file, FLUSH_INLINE_BYTES)
      const watch = this.#watch(inode)
      try {
        const found = await work(watch.isSame)
        if (watch.isSame()) return found
      } finally {
        watch.end()
      }
    }
    throw fail('EBUSY', 'cannot compute the hash, because the file keeps changing; try again later')
  }

  /** Digests the file's size and extents. Adjacent parts of an extent that was split count as one extent. */
  async #digestExtents(inode: Inode, fingerprint?: Fingerprint): Promise<Buffer> {
    const identity = this.#p.tree.getXattr(inode, IDENTITY_XATTR)
    if (identity) fingerprint ??= new Fingerprint(inode.size)
    const hasher = new blake.Blake3Hasher()
    const pause = slicer()
    let last: Pick<ReadExtent, 'off' | 'len' | 'coff' | 'chunk' | 'h'> | undefined
    const add = (): void => {
      if (last) hasher.update(encodeExtent(last))
    }
    hasher.update(numbers(inode.size))
    for await (const { off, len, coff, chunk, h } of extentsOf(this.#p.tree, inode)) {
      fingerprint?.toggle({ off, len, coff, h })
      if (last?.chunk === chunk && last.off + last.len === off && last.coff + last.len === coff) last.len += len
      else {
        add()
        last = { off, len, coff, chunk, h }
      }
      const wait = pause()
      if (wait) await wait
    }
    add()
    return (identity && fingerprint?.digestIn(identity)) ?? hasher.digestBuffer()
  }

  // --- the index --------------------------------------------------------------

  #xattrChanged(ino: number): void {
    if (!this.#index || ino === ROOT_INO) return
    this.#changed.add(ino)
    // After too many changes without a search, drop the index.
    if (this.#changed.size <= MAX_CHANGED.value || this.#building) return
    this.#changed.clear()
    this.#index.close()
    this.#index = undefined
  }

  async #upToDate(): Promise<void> {
    await (this.#building ??= this.#build().finally(() => {
      this.#building = undefined
    }))
  }

  async #build(): Promise<void> {
    const { db } = this.#p
    const isNew = !this.#index
    if (isNew) {
      this.#index = new Sqlite(':memory:')
      this.#index.exec('CREATE TABLE hash(key INTEGER, ino INTEGER, PRIMARY KEY(key, ino)) WITHOUT ROWID')
    }
    const pause = slicer()
    const rows = db.sql.prepare('SELECT DISTINCT ino FROM xattr WHERE ino > ? ORDER BY ino LIMIT ?').pluck()
    for (let from = ROOT_INO, isMore = isNew; isMore;) {
      const inos = rows.all(from, SLICE_ROWS.value) as number[]
      for (const ino of inos) {
        this.#note(ino)
        const wait = pause()
        if (wait) await wait
      }
      isMore = inos.length === SLICE_ROWS.value
      from = inos.at(-1) ?? from
    }
    for (const ino of this.#changed) {
      this.#changed.delete(ino)
      this.#note(ino)
      const wait = pause()
      if (wait) await wait
    }
  }

  #note(ino: number): void {
    const inode = this.#p.tree.get(ino)
    const value = inode?.isFile ? this.#p.tree.getXattr(inode, NAME) : undefined
    // Outdated rows stay in the index, because `find` verifies each candidate.
    if (value?.length === VALUE_BYTES)
      this.#index?.prepare('INSERT OR IGNORE INTO hash VALUES (?, ?)').run(value.readUIntBE(0, KEY_BYTES), ino)
  }

  // --- paths ------------------------------------------------------------------

  #pathOf(inode: Inode): Buffer | undefined {
    const { tree } = this.#p
    const names: Buffer[] = []
    for (let at: Inode | undefined = inode; at && at.ino !== ROOT_INO;) {
      const place = tree.rows.findName(tree.rows.resolve(at.parent), at.ino)
      if (!place) return undefined
      names.unshift(Buffer.from('/'), tree.openName(place.key, place.name))
      at = tree.get(place.parent)
    }
    return Buffer.concat(names)
  }
}

function unlessBusy(error: unknown): undefined {
  if (!isDfsError(error, 'EBUSY')) throw error
}
