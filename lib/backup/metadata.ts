/**
 * The metadata of a set: the rows of a snapshot, cut into parts. Sets share all parts but the last, which is named after
 * its set. The device signs a hash of the digests of all parts, in their order.
 */
import { slicer } from '../clock.js'
import { fail, type DfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { FreshSnapshot } from '../replica/snapshot/snapshot.js'
import { SnapshotSink } from '../replica/snapshot/tables.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import { blake3 } from '../util/blake3.js'
import { commit } from './commit.js'
import { digestIn, ownPartName } from './layout.js'
import { PARALLEL_PARTS, type PartReader } from './part-reader.js'
import { cutIntoParts, groupsIn } from './part-rows.js'
import type { PartWriter } from './part-writer.js'
import { prefetch } from './prefetch.js'
import type { VerifiedSet } from './set.js'
import type { Target } from './target.js'
import { readUnsharedParts } from './unshared-parts.js'

/** The first format of a backup whose sets share parts. */
const SHARING_FORMAT = 3
const COMMIT_BYTES = 8 << 20

export interface WriteOptions {
  target: Target
  writer: PartWriter
  setId: string
  onPart: (part: StoredObject) => void
}

export interface WrittenMetadata {
  /** The signed head of the snapshot. */
  signed: Buffer
  shared: StoredObject[]
  own: StoredObject
}

/** Uploads the parts of a snapshot that the target lacks. */
export async function writeMetadata(snapshot: FreshSnapshot, options: WriteOptions): Promise<WrittenMetadata> {
  const { target, writer, setId, onPart } = options
  const pause = slicer()
  const shared: StoredObject[] = []
  let last: Buffer = Buffer.alloc(0)
  const store = async ({ contents, isLast }: { contents: Buffer; isLast: boolean }): Promise<StoredObject | void> => {
    if (!isLast) return writer.store('parts', contents)
    last = contents
  }
  for await (const [, part] of prefetch(cutIntoParts(snapshot.source.rows()), PARALLEL_PARTS, store)) {
    if (!part) continue
    shared.push(part)
    onPart(part)
    await pause()
    target.signal.throwIfAborted()
  }
  const hash = hashOf(shared, target.digestOf(last))
  const own = await target.putRecord(ownPartName(setId), last)
  const totalBytes = shared.reduce((sum, { bytes }) => sum + bytes, own.bytes)
  return { signed: snapshot.sign({ pieces: shared.length + 1, totalBytes, hash }), shared, own }
}

export interface ReadOptions {
  keys: DriveKeys
  /** An index that receives the rows. Without one, the metadata is only verified, and all damage is looked for. */
  into?: Database
  onPart: (part: StoredObject) => void
}

/**
 * Returns whether all metadata of a set could be read. The objects that are missing or damaged are added to
 * `reader.damaged`. Throws EIO if the parts are not those that the device has signed.
 */
export async function readMetadata(reader: PartReader, head: VerifiedSet, options: ReadOptions): Promise<boolean> {
  const { target } = reader
  if (head.format < SHARING_FORMAT) {
    const found = await readUnsharedParts(target, head, options)
    if ('damaged' in found) reader.damaged.add(found.damaged.name)
    else if (!found.hash.equals(head.snapshot.hash)) throw notSigned(target)
    return 'hash' in found
  }
  const { into, onPart } = options
  const { parts: shared, hasAllParts } = await reader.objectsOf(head)
  const own = shared.pop()
  if (!own) throw notSigned(target)
  const last = await target.readDigested(own)
  if (!last) reader.damaged.add(own.name)
  const isListed = last !== undefined && hasAllParts
  if (isListed && !hashOf(shared, last.digest).equals(head.snapshot.hash)) throw notSigned(target)
  if (!into) return (await areReadable(reader, shared, onPart)) && isListed
  if (!isListed) return false
  const read = async (part: StoredObject): Promise<Buffer | undefined> =>
    part === own ? last.contents : reader.read(part)
  return load(into, prefetch([...shared, own], PARALLEL_PARTS, read), onPart)
}

async function areReadable(reader: PartReader, parts: StoredObject[], onPart: ReadOptions['onPart']): Promise<boolean> {
  const pause = slicer()
  let areAll = true
  for await (const [part, isReadable] of prefetch(parts, PARALLEL_PARTS, (part) => reader.isReadable(part))) {
    areAll &&= isReadable
    onPart(part)
    await pause()
  }
  return areAll
}

/** Stops at the first part without contents, and then returns false. */
async function load(
  db: Database,
  parts: AsyncIterable<[StoredObject, Buffer | undefined]>,
  onPart: ReadOptions['onPart'],
): Promise<boolean> {
  const sink = new SnapshotSink(db)
  const pause = slicer()
  let uncommittedBytes = 0
  SnapshotSink.clear(db)
  for await (const [part, contents] of parts) {
    if (!contents) return false
    if (!db.sql.inTransaction) db.sql.exec('BEGIN')
    for (const { table, rows } of groupsIn(contents)) sink.take(table, rows)
    uncommittedBytes += contents.length
    if (uncommittedBytes >= COMMIT_BYTES) {
      commit(db)
      uncommittedBytes = 0
    }
    onPart(part)
    await pause()
  }
  commit(db)
  return true
}

function hashOf(shared: readonly StoredObject[], ownDigest: string): Buffer {
  const digests = [...shared.map(({ name }) => digestIn(name)), ownDigest]
  return blake3(Buffer.from(`dfs backup parts 1\0${digests.join('\n')}`))
}

function notSigned(target: Target): DfsError {
  return fail('EIO', `the metadata in ${target.shown} is not what the device that wrote it has signed`)
}
