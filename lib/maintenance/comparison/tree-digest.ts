/**
 * Summarizes a tree, so that two devices can find the names in which they differ (docs/reference/recovery.md#comparing-devices).
 *
 * Each name is an *item*: its key in the index, which is the same on all devices, and a keyed hash of the file behind
 * it. Items are sorted by key, and grouped into buckets by its first bits.
 *
 * The digest covers names, types, permissions, owners, sizes, link targets, extended attributes, the modification times
 * of files and the chunks that they consist of, also in named snapshots. The drive's settings appear as the path `/`.
 * It leaves out access and change times, the times of folders, the history, local folders and stand-ins.
 */
import { createHash, createHmac, type Hmac } from 'node:crypto'
import { activity } from '../../faults/activity.js'
import type { DriveKeys } from '../../keys/derive.js'
import { subkey } from '../../keys/subkey.js'
import { ValueSealer } from '../../seal/value.js'
import type { Db } from '../../store/index/database.js'
import { globalIdOf, INO_HIGH, ROOT_INO, S_IFDIR, S_IFLNK, S_IFMT, S_IFREG } from '../../tree/inode.js'
import { KEY_BYTES } from '../../tree/name-cache.js'

export const BUCKETS = 1024
export const HASH_BYTES = 8
export const ITEM_BYTES = KEY_BYTES + HASH_BYTES

export type DigestKeys = Pick<DriveKeys, 'epochs' | 'valueHashKey' | 'driveId'>

export interface TreeDigest {
  /** As `stateOf`. */
  readonly state: string
  /** The first item is the root, whose key is all zeros. */
  readonly items: Uint8Array
  /** For each item, the inode number of its folder in this index. */
  readonly parents: Float64Array
  /** A hash of the items of each bucket. */
  readonly buckets: Uint8Array
}

/** Identifies the entries in an index. Devices in the same state must have the same tree. */
export function stateOf(sql: Db): string {
  const hash = createHash('sha256')
  const heads = 'SELECT id, hash FROM log_head JOIN incarnation ON idx = inc WHERE seq > 0 ORDER BY id'
  for (const head of sql.prepare(heads).raw(true).all() as Buffer[][]) hash.update(Buffer.concat(head))
  return hash.digest('hex')
}

/** Reads the whole tree. The index must not change meanwhile. */
export function digestTree(sql: Db, keys: DigestKeys): TreeDigest {
  const hasher = new InodeHasher(sql, keys)
  const count = 1 + (sql.prepare('SELECT count(*) FROM dentry').pluck().get() as number)
  const items = Buffer.alloc(count * ITEM_BYTES)
  const parents = new Float64Array(count)
  hasher.hashOf(ROOT_INO).copy(items, KEY_BYTES, 0, HASH_BYTES)
  const names = sql.prepare('SELECT key, parent, ino FROM dentry ORDER BY key').raw(true)
  let n = 1
  for (const [key, parent, ino] of names.iterate() as Iterable<[Buffer, number, number]>) {
    activity.beat()
    key.copy(items, n * ITEM_BYTES, 0, KEY_BYTES)
    hasher.hashOf(ino).copy(items, n * ITEM_BYTES + KEY_BYTES, 0, HASH_BYTES)
    parents[n++] = parent
  }
  const buckets = Buffer.alloc(BUCKETS * HASH_BYTES)
  for (let bucket = 0; bucket < BUCKETS; bucket++)
    createHash('sha256')
      .update(itemsOf(items, bucket))
      .digest()
      .copy(buckets, bucket * HASH_BYTES, 0, HASH_BYTES)
  return { state: stateOf(sql), items, parents, buckets }
}

const viewOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/** The items of one bucket. */
export function itemsOf(items: Uint8Array, bucket: number): Buffer {
  const all = viewOf(items)
  const start = (of: number): number =>
    search(all, (at) => Math.floor((all.readUInt16BE(at) * BUCKETS) / 0x10000) >= of)
  return all.subarray(start(bucket), start(bucket + 1))
}

/** The folder of the name with this key. It is 0 for the root, and undefined if the tree has no such name. */
export function parentOf({ items, parents }: TreeDigest, key: Buffer): number | undefined {
  const all = viewOf(items)
  const at = search(all, (offset) => key.compare(all, offset, offset + KEY_BYTES) <= 0)
  return key.equals(all.subarray(at, at + KEY_BYTES)) ? parents[at / ITEM_BYTES] : undefined
}

/** The offset of the first item for which `isAtOrAfter` holds. */
function search(items: Buffer, isAtOrAfter: (offset: number) => boolean): number {
  let [low, high] = [0, items.length / ITEM_BYTES]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isAtOrAfter(middle * ITEM_BYTES)) high = middle
    else low = middle + 1
  }
  return low * ITEM_BYTES
}

export function differingBuckets(ours: Uint8Array, theirs: Uint8Array): number[] {
  const hashOf = (all: Uint8Array, n: number): Uint8Array => all.subarray(n * HASH_BYTES, (n + 1) * HASH_BYTES)
  return [...Array(BUCKETS).keys()].filter((n) => Buffer.compare(hashOf(ours, n), hashOf(theirs, n)) !== 0)
}

/** The keys of the items that the other list lacks, or has with another hash. */
export function keysOnlyIn(ours: Buffer, theirs: Buffer): Buffer[] {
  const split = (items: Buffer): Buffer[] =>
    Array.from({ length: items.length / ITEM_BYTES }, (_, n) => items.subarray(n * ITEM_BYTES, (n + 1) * ITEM_BYTES))
  const known = new Set(split(theirs).map((item) => item.toString('latin1')))
  return split(ours).flatMap((item) => (known.has(item.toString('latin1')) ? [] : [item.subarray(0, KEY_BYTES)]))
}

type InodeRow = [mode: number, nlink: number, uid: number, gid: number, rdev: number, size: number, ...mtime: number[]]

/** Hashes what programs can see of an inode, except for the times that reading it or changing a folder sets. */
class InodeHasher {
  readonly #key: Buffer
  readonly #sealer: ValueSealer
  readonly #incarnations: Map<number, Buffer>
  /** The hashes of the files that have several names. */
  readonly #linked = new Map<number, Buffer>()
  readonly #inode
  readonly #extents
  readonly #target
  readonly #xattrs

  constructor(sql: Db, keys: DigestKeys) {
    this.#sealer = new ValueSealer(keys)
    this.#key = subkey(keys.valueHashKey!, 'dfstrees')
    const rows = (text: string): ReturnType<Db['prepare']> => sql.prepare(text).raw(true)
    this.#incarnations = new Map(rows('SELECT idx, id FROM incarnation').all([]) as [number, Buffer][])
    this.#inode = rows('SELECT mode, nlink, uid, gid, rdev, size, mtime, mtime_ns FROM inode WHERE ino = ?')
    this.#extents = rows(
      'SELECT e.off, e.len, coff, hex(h) FROM extent e LEFT JOIN chunk ON num = chunk WHERE ino = ? ORDER BY e.off',
    )
    this.#target = rows('SELECT target FROM symlink WHERE ino = ?')
    this.#xattrs = rows('SELECT key, value FROM xattr WHERE ino = ? ORDER BY key')
  }

  hashOf(ino: number): Buffer {
    const known = this.#linked.get(ino)
    if (known) return known
    const id = this.#globalId(ino)
    const hash = createHmac('sha256', this.#key).update(id)
    const [mode = 0, nlink = 0, uid, gid, ...ofFile] = (this.#inode.get(ino) as InodeRow | undefined) ?? []
    const type = mode & S_IFMT
    hash.update(`${[mode, uid, gid, ...(type === S_IFDIR ? [] : ofFile)].join()};`)
    if (type === S_IFREG) this.#addContent(hash, ino)
    for (const [target] of type === S_IFLNK ? (this.#target.all(ino) as Buffer[][]) : [])
      hash.update(`${this.#sealer.openValue('symlink', id, target).toString('hex')};`)
    for (const [key, value] of this.#xattrs.all(ino) as Buffer[][])
      hash.update(`${key.toString('hex')}=${this.#sealer.openValue('xattr-value', id, value).toString('hex')};`)
    const digest = hash.digest()
    if (type !== S_IFDIR && nlink > 1) this.#linked.set(ino, digest)
    return digest
  }

  /** Adjacent parts of a chunk count as one, wherever a device has split them. */
  #addContent(hash: Hmac, ino: number): void {
    let run = { off: 0, len: 0, coff: 0, chunk: '' }
    const end = (): unknown => hash.update(`${run.off},${run.len},${run.coff},${run.chunk};`)
    for (const [off, len, coff, chunk] of this.#extents.iterate(ino) as Iterable<[number, number, number, string]>) {
      if (chunk === run.chunk && off === run.off + run.len && coff === run.coff + run.len) run.len += len
      else {
        end()
        run = { off, len, coff, chunk }
      }
    }
    end()
  }

  #globalId(ino: number): Buffer {
    return globalIdOf(this.#incarnations.get(Math.floor(ino / INO_HIGH)) ?? Buffer.alloc(0), ino)
  }
}
