/**
 * The checksums that are stored with an object, and how those of its parts are combined.
 * https://docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html
 */
import type { IncomingHttpHeaders } from 'node:http'
import type { DriveApi } from '../../api.js'
import { slicer, turn } from '../../clock.js'
import { contentOf } from '../../transfer/content.js'
import { element } from '../xml.js'
import { CrcJoiner, isCrc } from './crc.js'
import { S3Error } from './errors.js'
import { CHECKSUMS, Hashers, type Checksum } from './hashers.js'

/** `value` is base64. A composite checksum, the checksum of the parts' checksums, ends with `-` and their number. */
export interface StoredChecksum {
  algorithm: Checksum
  value: string
}
export type ChecksumType = 'FULL_OBJECT' | 'COMPOSITE'
/** How the checksum of a multipart upload is computed. */
export interface ChecksumPlan {
  algorithm: Checksum
  type: ChecksumType
}

export function isStoredChecksum(checksum: StoredChecksum | null): boolean {
  const value = checksum?.value
  return typeof value === 'string' && CHECKSUMS.includes(checksum!.algorithm) && /^[\w+/=]+(-\d+)?$/.test(value)
}

export function checksumTypeOf({ value }: StoredChecksum): ChecksumType {
  return /-\d+$/.test(value) ? 'COMPOSITE' : 'FULL_OBJECT'
}

/** The algorithm that a header names; undefined if the header is absent. */
export function algorithmIn(headers: IncomingHttpHeaders, name: string): Checksum | undefined {
  if (!headers[name]) return undefined
  const given = String(headers[name])
  const algorithm = CHECKSUMS.find((one) => one === given.toLowerCase())
  if (algorithm) return algorithm
  throw new S3Error('NotImplemented', `${name}: ${given} is not supported; use one of ${CHECKSUMS.join(', ')}`)
}

/** `type` is the header x-amz-checksum-type. Only CRCs can be combined into the checksum of the full object. */
export function planFor(algorithm: Checksum, type: string | undefined): ChecksumPlan {
  const chosen = type?.toUpperCase() ?? (algorithm === 'crc64nvme' ? 'FULL_OBJECT' : 'COMPOSITE')
  if (chosen === 'COMPOSITE' || (chosen === 'FULL_OBJECT' && isCrc(algorithm))) return { algorithm, type: chosen }
  throw new S3Error('InvalidRequest', `a multipart upload cannot have a ${algorithm} checksum of the type ${chosen}`)
}

/** The checksum of an object that consists of these parts. */
export async function joinChecksums(
  { algorithm, type }: ChecksumPlan,
  parts: readonly { size: number; sum: Buffer }[],
): Promise<StoredChecksum> {
  if (type === 'FULL_OBJECT' && isCrc(algorithm)) {
    const joiner = new CrcJoiner(algorithm)
    const pause = slicer()
    for (const { size, sum } of parts) {
      joiner.append(sum, size)
      await pause()
    }
    return { algorithm, value: joiner.digest().toString('base64') }
  }
  const hashers = new Hashers([algorithm])
  for (const { sum } of parts) hashers.update(sum)
  return { algorithm, value: `${hashers.digest()[algorithm]!.toString('base64')}-${parts.length}` }
}

/** Reads a whole file. It gives up when `isCancelled` says that the client is gone. */
export async function checksumOfFile(
  drive: DriveApi,
  path: Buffer,
  algorithm: Checksum,
  isCancelled: () => boolean,
): Promise<StoredChecksum> {
  const hashers = new Hashers([algorithm])
  for await (const block of contentOf(drive, path)) {
    if (isCancelled()) throw new S3Error('IncompleteBody', 'the client closed the connection')
    hashers.update(block)
    await turn()
  }
  return { algorithm, value: hashers.digest()[algorithm]!.toString('base64') }
}

export function checksumHeaders(checksum: StoredChecksum, type = checksumTypeOf(checksum)): Record<string, string> {
  return { [`x-amz-checksum-${checksum.algorithm}`]: checksum.value, 'x-amz-checksum-type': type }
}

export function checksumElement(checksum: StoredChecksum | undefined): string {
  return checksum ? element(`Checksum${checksum.algorithm.toUpperCase()}`, checksum.value) : ''
}

/** The checksum of a whole object, with its type. */
export function checksumElements(checksum: StoredChecksum | undefined): string {
  return checksum ? checksumElement(checksum) + element('ChecksumType', checksumTypeOf(checksum)) : ''
}

export function planElements(plan: ChecksumPlan | undefined): string {
  return plan ? element('ChecksumAlgorithm', plan.algorithm.toUpperCase()) + element('ChecksumType', plan.type) : ''
}
