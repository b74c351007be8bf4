/**
 * The head of a set. It names the parts of the metadata (metadata.ts) and the packs, and is written last: the set exists
 * from then on.
 */
import { isDfsError } from '../errors.js'
import { readHead, type VerifiedHead } from '../replica/snapshot/manifest.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Reader, Writer } from '../util/codec.js'
import { headName, listedSet, type ListedSet } from './layout.js'
import { MAX_NAME_BYTES, MAX_OBJECTS, readObjects, writeObjects } from './object-list.js'
import type { Target } from './target.js'

const FINGERPRINT_BYTES = 32

/** The fingerprint of a set that lacks the contents of some files. No run takes such a set for the current state. */
export const INCOMPLETE = Buffer.alloc(FINGERPRINT_BYTES)

export const isIncomplete = ({ fingerprint }: SetHead): boolean => fingerprint.equals(INCOMPLETE)

export interface SetHead {
  /** Identifies the log entries that the snapshot includes, or is INCOMPLETE. */
  fingerprint: Buffer
  /** The signed head of the snapshot. */
  signed: Buffer
  /** The parts, or lists that stand for several of them. PartReader.objectsOf resolves the lists. */
  partItems: StoredObject[]
  /** The same for the packs, which together hold the contents of all files. */
  packItems: StoredObject[]
  /** The ids of the earlier sets whose changes this one may lack (ahead.ts). Absent in the heads of release 1.1. */
  lacks?: string[] | undefined
}

export interface VerifiedSet extends SetHead {
  format: number
  snapshot: VerifiedHead
}

export async function writeSetHead(target: Target, setId: string, head: SetHead): Promise<ListedSet> {
  const w = new Writer()
  w.fixed(head.fingerprint)
  w.bytes(head.signed)
  writeObjects(w, head.partItems)
  writeObjects(w, head.packItems)
  if (head.lacks) {
    w.uint(head.lacks.length)
    for (const id of head.lacks) w.bytes(Buffer.from(id))
  }
  const set = listedSet(await target.putRecord(headName(setId), w.take()))
  return isIncomplete(head) ? { ...set, isIncomplete: true } : set
}

/** Undefined if the head is missing or damaged, or if no device with the full key has signed the snapshot. */
export async function readSetHead(target: Target, set: ListedSet, driveId: Buffer): Promise<VerifiedSet | undefined> {
  const record = await target.readWithFormat(set.head)
  const head = record && parseSetHead(record.contents)
  const snapshot = head && readHead(head.signed, driveId)
  return snapshot && { ...head, format: record.format, snapshot }
}

/** Any holder of a key can seal a head, including a removed device. Undefined if it is malformed. */
function parseSetHead(plain: Buffer): SetHead | undefined {
  const r = new Reader(plain)
  const id = (): string => r.bytes(MAX_NAME_BYTES).toString()
  try {
    return {
      fingerprint: r.fixed(FINGERPRINT_BYTES),
      signed: r.bytes(r.left),
      partItems: readObjects(r),
      packItems: readObjects(r),
      lacks: r.left > 0 ? Array.from({ length: r.count(MAX_OBJECTS) }, id) : undefined,
    }
  } catch (error) {
    if (isDfsError(error, 'EIO')) return undefined
    throw error
  }
}
