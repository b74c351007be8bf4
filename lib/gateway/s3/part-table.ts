/**
 * The parts of an object that was uploaded in parts, for `partNumber` and GetObjectAttributes. They have an extended
 * attribute of their own, so that listings do not read them.
 *
 *   1 byte                length of a checksum; 0 if there are none, or too many to fit
 *   for each part         its size in 6 bytes, big-endian, then its checksum
 */
import { MAX_XATTR_VALUE_BYTES } from '../../limits.js'
import type { PathApi } from '../../vfs/path-api.js'
import type { StoredChecksum } from './checksums.js'
import type { Described } from './notes.js'

export interface ObjectPart {
  offset: number
  size: number
  checksum: StoredChecksum | undefined
}

export const PART_TABLE = Buffer.from('user.s3.parts')
const SIZE_BYTES = 6

export function encodePartTable(parts: readonly { size: number; sum?: Buffer }[]): Buffer {
  const wantedBytes = parts[0].sum?.length ?? 0
  const sumBytes = 1 + parts.length * (SIZE_BYTES + wantedBytes) <= MAX_XATTR_VALUE_BYTES ? wantedBytes : 0
  const table = Buffer.alloc(1 + parts.length * (SIZE_BYTES + sumBytes))
  let at = table.writeUInt8(sumBytes)
  for (const { size, sum } of parts) {
    at = table.writeUIntBE(size, at, SIZE_BYTES)
    at += sum?.copy(table, at, 0, sumBytes) ?? 0
  }
  return table
}

/** Undefined if the object was not uploaded in parts, or the table does not match its size. */
export function partsOf({ tree }: PathApi, { inode, stats, note }: Described): ObjectPart[] | undefined {
  const table = note.hasParts ? tree.getXattr(inode, PART_TABLE) : undefined
  if (!table || table.length < 2 || (table.length - 1) % (SIZE_BYTES + table[0]) !== 0) return undefined
  const algorithm = table[0] > 0 ? note.checksum?.algorithm : undefined
  const parts: ObjectPart[] = []
  let offset = 0
  for (let at = 1; at < table.length; at += SIZE_BYTES + table[0]) {
    const size = table.readUIntBE(at, SIZE_BYTES)
    const value = table.toString('base64', at + SIZE_BYTES, at + SIZE_BYTES + table[0])
    parts.push({ offset, size, checksum: algorithm && { algorithm, value } })
    offset += size
  }
  return offset === stats.size ? parts : undefined
}
