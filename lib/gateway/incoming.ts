/** Receives a file over HTTP, with its SHA-256, and handles the digest headers of RFC 9530. */
import { createHash } from 'node:crypto'
import type { DriveApi, Path } from '../api.js'
import { fail, ifThere } from '../errors.js'
import { contentOf } from '../transfer/content.js'
import { parentOf } from './address.js'
import { bodyParts } from './body.js'
import { withNewFile, type NewFile } from './new-file.js'

export interface Received {
  size: number
  /** SHA-256 of the content, hex. */
  hash: string
}

/**
 * Calls `place` once all content has arrived, to give the file its name. Throws EINVAL if the content does not match
 * `expected` (SHA-256, hex).
 */
export function receive<T>(
  drive: DriveApi,
  path: Buffer,
  stream: AsyncIterable<Buffer>,
  expected: string | undefined,
  place: (file: NewFile, received: Received) => Promise<T>,
): Promise<T & Received> {
  return withNewFile(drive, path, {}, async (file) => {
    // Fails before the body is read if the folder is missing.
    if (!(await ifThere(drive.lstat(parentOf(path))))) await file.create()
    const hash = createHash('sha256')
    await file.receive(bodyParts(stream), (block) => void hash.update(block))
    const received = { size: file.size, hash: hash.digest('hex') }
    checkDigest(received.hash, expected)
    await file.keepHash(received.hash)
    return { ...(await place(file, received)), ...received }
  })
}

/** The SHA-256 in a request's digest headers (RFC 9530), as hex. Undefined if there is none. */
export function digestIn(headers: Record<string, string | string[] | undefined>): string | undefined {
  for (const name of ['repr-digest', 'content-digest']) {
    const found = /(?:^|,)\s*sha-256=:([A-Za-z0-9+/]{43}=):/.exec(String(headers[name] ?? ''))
    if (found) return Buffer.from(found[1], 'base64').toString('hex')
    if (headers[name] !== undefined) throw fail('EINVAL', `${name} must have the form sha-256=:BASE64: (RFC 9530)`)
  }
  return undefined
}

/** The inverse of `digestIn`: formats the value of Repr-Digest. */
export function digestField(hash: string): string {
  return `sha-256=:${Buffer.from(hash, 'hex').toString('base64')}:`
}

/** Whether a request asks for the SHA-256 of the whole content (RFC 9530, 4). */
export function wantsDigest(headers: Record<string, string | string[] | undefined>): boolean {
  return /(?:^|,)\s*sha-256=(?:[1-9]|10)\s*(?:,|$)/.test(String(headers['want-repr-digest'] ?? ''))
}

export async function hashOf(drive: DriveApi, path: Path): Promise<string> {
  const hash = createHash('sha256')
  for await (const block of contentOf(drive, path)) hash.update(block)
  return hash.digest('hex')
}

/** Throws EINVAL if the client has sent a hash and the content does not match it. */
export function checkDigest(hash: string, expected: string | undefined): void {
  if (expected !== undefined && expected !== hash)
    throw fail(
      'EINVAL',
      `the content does not match its digest: its SHA-256 is ${hash}, not ${expected}; send it again`,
    )
}
