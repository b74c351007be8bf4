/**
 * A set is a snapshot of the metadata, in parts, and a head. The head names the parts and the packs, and is written
 * last: the set exists from then on. A part is a series of (length u32 || sealed piece of the snapshot).
 */
import { slicer } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { readHead, type VerifiedHead } from '../replica/snapshot/manifest.js'
import { SnapshotReader, type SnapshotGift } from '../replica/snapshot/snapshot.js'
import { SnapshotSink } from '../replica/snapshot/tables.js'
import { SnapshotSealer } from '../seal/snapshot.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import { PiecesHash } from '../swarm/snapshots/transfer.js'
import { Reader, Writer } from '../util/codec.js'
import { headName, listedSet, partName, type ListedSet } from './layout.js'
import type { Target } from './target.js'

const PART_BYTES = 8 << 20
const LENGTH_BYTES = 4
const FINGERPRINT_BYTES = 32
const MAX_NAME_BYTES = 80
/** Enough packs for 128 TiB. */
const MAX_OBJECTS = 1 << 23

/** The fingerprint of a set that lacks the contents of some files. No run takes such a set for the current state. */
export const INCOMPLETE = Buffer.alloc(FINGERPRINT_BYTES)

export const isIncomplete = ({ fingerprint }: SetHead): boolean => fingerprint.equals(INCOMPLETE)

export interface SetHead {
  /** Identifies the log entries that the snapshot includes, or is INCOMPLETE. */
  fingerprint: Buffer
  /** The signed head of the snapshot. */
  signed: Buffer
  parts: StoredObject[]
  /** Together they hold the contents of all files. */
  packs: StoredObject[]
  /** The ids of the earlier sets whose changes this one may lack (ahead.ts). Absent in the heads of release 1.1. */
  lacks?: string[] | undefined
}

export interface VerifiedSet extends SetHead {
  snapshot: VerifiedHead
}

export async function writeSetHead(target: Target, setId: string, head: SetHead): Promise<ListedSet> {
  const w = new Writer()
  w.fixed(head.fingerprint)
  w.bytes(head.signed)
  for (const objects of [head.parts, head.packs]) {
    w.uint(objects.length)
    for (const { name, bytes } of objects) {
      w.bytes(Buffer.from(name))
      w.uint(bytes)
    }
  }
  if (head.lacks) {
    w.uint(head.lacks.length)
    for (const id of head.lacks) w.bytes(Buffer.from(id))
  }
  const set = listedSet(await target.putRecord(headName(setId), w.take()))
  return isIncomplete(head) ? { ...set, isIncomplete: true } : set
}

/** Undefined if the head is missing or damaged, or if no device with the full key has signed the snapshot. */
export async function readSetHead(target: Target, set: ListedSet, driveId: Buffer): Promise<VerifiedSet | undefined> {
  const plain = await target.readRecord(set.head)
  const head = plain && parseSetHead(plain)
  const snapshot = head && readHead(head.signed, driveId)
  return snapshot && { ...head, snapshot }
}

/** Any holder of a key can seal a head, including a removed device. Undefined if it is malformed. */
function parseSetHead(plain: Buffer): SetHead | undefined {
  const r = new Reader(plain)
  const list = <T>(item: () => T): T[] => Array.from({ length: r.count(MAX_OBJECTS) }, item)
  const name = (): string => r.bytes(MAX_NAME_BYTES).toString()
  const object = (): StoredObject => ({ name: name(), bytes: r.uint() })
  try {
    return {
      fingerprint: r.fixed(FINGERPRINT_BYTES),
      signed: r.bytes(r.left),
      parts: list(object),
      packs: list(object),
      lacks: r.left > 0 ? list(name) : undefined,
    }
  } catch (error) {
    if (isDfsError(error, 'EIO')) return undefined
    throw error
  }
}

/** Uploads a snapshot, and returns its signed head. Calls `onPart` for each part that is stored. */
export async function writeMetadata(
  target: Target,
  setId: string,
  gift: SnapshotGift,
  onPart: (part: StoredObject) => void,
): Promise<Buffer> {
  const hash = new PiecesHash()
  const pause = slicer()
  const part = Buffer.allocUnsafeSlow(PART_BYTES)
  let [count, length] = [0, 0]
  const upload = async (): Promise<void> => {
    onPart(await target.put(partName(setId, count++), part.subarray(0, length)))
    length = 0
  }
  for (let piece = gift.next(); piece; piece = gift.next()) {
    if (length + LENGTH_BYTES + piece.bytes.length > PART_BYTES) await upload()
    hash.add(piece.kind, piece.bytes)
    length = part.writeUInt32LE(piece.bytes.length, length)
    length += piece.bytes.copy(part, length)
    await pause()
    target.signal.throwIfAborted()
  }
  await upload()
  return gift.end(hash.digest())
}

export interface MetadataOptions {
  keys: DriveKeys
  /** An index that receives the rows. Without one, the metadata is only verified. */
  into?: Database
  onPart: (part: StoredObject) => void
}

/** Reads the metadata of a set. Returns the first part that is missing or damaged, or undefined if all are intact. */
export async function readMetadata(
  target: Target,
  { parts, snapshot }: VerifiedSet,
  { keys, into, onPart }: MetadataOptions,
): Promise<StoredObject | undefined> {
  const sealer = new SnapshotSealer(keys)
  const reader = into && new SnapshotReader(sealer, new SnapshotSink(into), snapshot.id)
  const hash = new PiecesHash()
  const pause = slicer()
  let count = 0
  const isIntact = (piece: Buffer): boolean => {
    try {
      sealer.open(snapshot.id, count++, piece)
      return true
    } catch {
      return false
    }
  }
  if (into) SnapshotSink.clear(into)
  for (const part of parts) {
    const bytes = await target.read(part)
    if (!bytes) return part
    for (let at = 0; at < bytes.length;) {
      const length = at + LENGTH_BYTES > bytes.length ? Infinity : bytes.readUInt32LE(at)
      const piece = bytes.subarray(at + LENGTH_BYTES, (at += LENGTH_BYTES + length))
      if (at > bytes.length || !isIntact(piece)) return part
      hash.add('rows', piece)
      if (into && !into.sql.inTransaction) into.sql.exec('BEGIN')
      reader?.take(piece)
      await pause()
    }
    target.release(bytes)
    if (into) commit(into)
    onPart(part)
  }
  reader?.end()
  if (!hash.digest().equals(snapshot.hash))
    throw fail('EIO', `the metadata in ${target.shown} is not what the device that wrote it has signed`)
  return undefined
}

/** Ends the open transaction of an index that no journal owns, and keeps its write-ahead log small. */
export function commit(db: Database): void {
  if (db.sql.inTransaction) db.sql.exec('COMMIT')
  db.sql.pragma('wal_checkpoint(PASSIVE)')
}
