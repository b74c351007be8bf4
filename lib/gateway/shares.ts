/**
 * Links: anyone who has one may read a file or folder, or add files to a folder, until it expires. The access file
 * keeps their secrets, so that a link can be shown again.
 */
import { createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { pathFields } from '../util/names.js'
import type { AccessFile } from './access-file.js'
import type { Share, TokenRecord } from './access-records.js'
import { refuseGitDirectory, VisitorError } from './strangers-files.js'
import { earlier, originOf } from './tokens.js'

export type { Share }

export interface ShareOptions {
  expiresMs: number | null
  password?: string
  /** Makes it an upload link, which accepts this many bytes in total. */
  uploadBytes?: number | undefined
  /** The token that creates the link. */
  maker?: TokenRecord | undefined
}

export const DEFAULT_UPLOAD_BYTES = 1 << 30
/** Every uploaded file counts as at least this large, so that the limit also bounds the number of files. */
export const MIN_UPLOAD_BYTES = 4096
const SECRET_BYTES = 16
const ID_CHARS = 6
const MAX_SHARES = 10_000
/** A link that has ended stays in the list for this long, unless it expires earlier. */
const ENDED_MS = 30 * 86_400_000
const MAX_PASSWORD_CHARS = 200
const HASH_BYTES = 32
/** After this many wrong passwords, a link refuses further attempts for REST_MS. */
const MAX_WRONG = 5
const REST_MS = 30_000
const hashOf = promisify<string, string, number, Buffer>(scrypt)

/** An error about a link itself, which its visitor may read. */
export class LinkError extends VisitorError {}

export class Shares {
  readonly #access: AccessFile
  readonly #wrong = new Map<string, { count: number; atMs: number }>()

  constructor(access: AccessFile) {
    this.#access = access
  }

  /** `path` must be absolute. Throws USAGE if the password is empty or too long, or the limit too small. */
  async create(path: Buffer, { expiresMs, password, uploadBytes, maker }: ShareOptions): Promise<Share> {
    if (uploadBytes !== undefined && uploadBytes < MIN_UPLOAD_BYTES)
      throw fail('USAGE', `the limit of an upload link must be at least ${MIN_UPLOAD_BYTES} bytes`)
    if (password !== undefined && (password === '' || password.length > MAX_PASSWORD_CHARS))
      throw fail('USAGE', `the password must have 1 to ${MAX_PASSWORD_CHARS} characters`)
    const salt = randomBytes(SECRET_BYTES).toString('hex')
    const hashed =
      password === undefined
        ? undefined
        : { salt, hash: (await hashOf(password.normalize('NFC'), salt, HASH_BYTES)).toString('hex') }
    return this.#access.update((records) => {
      const { makers, limitMs } = originOf(records, maker)
      const share: Share = {
        secret: randomBytes(SECRET_BYTES).toString('base64url'),
        ...pathFields(path),
        createdMs: Date.now(),
        expiresMs: earlier(expiresMs, limitMs),
        ...(hashed && { password: hashed }),
        ...(uploadBytes !== undefined && { upload: { limitBytes: uploadBytes, usedBytes: 0 } }),
        ...(makers && { makers }),
      }
      const all = records.shares.filter(isListed)
      if (all.length >= MAX_SHARES)
        throw fail('USAGE', `too many share links (the limit is ${MAX_SHARES}); end some with dfs share --end ID`)
      records.shares = [...all, share]
      return share
    })
  }

  /** The links that work or have ended recently, the newest last. */
  list(): Share[] {
    return this.#access.read().shares.filter(isListed)
  }

  /** Throws ENOENT unless the link works. */
  find(secret: string): Share {
    const given = Buffer.from(secret)
    const found = this.#access
      .read()
      .shares.find((share) => given.length === share.secret.length && timingSafeEqual(given, Buffer.from(share.secret)))
    if (!found || !isWorking(found))
      throw new LinkError('ENOENT', 'this link is invalid or no longer active; ask the sender for a new one')
    return found
  }

  /** Counts bytes against the limit of an upload link. */
  charge({ secret }: Share, bytes: number): void {
    this.#access.update(({ shares }) => {
      const upload = shares.find((share) => share.secret === secret)?.upload
      if (upload) upload.usedBytes += bytes
    })
  }

  /** Revokes a link, given its id or its whole secret. */
  end(id: string): Share {
    return this.#access.update((records) => {
      const ended = records.shares.find((share) => isListed(share) && (idOf(share) === id || share.secret === id))
      if (!ended) throw fail('ENOENT', `unknown share link ${id}; list the links with dfs share --list`)
      records.shares = records.shares.filter((share) => share !== ended)
      return ended
    })
  }

  /**
   * Checks the password, and returns a proof for later requests. Throws EACCES if the password is wrong, and EBUSY for
   * a while after several wrong ones.
   */
  async unlock(share: Share, password: string): Promise<string> {
    const { password: hashed, secret } = share
    if (!hashed) return ''
    const before = this.#wrong.get(secret)
    const isFresh = before !== undefined && Date.now() - before.atMs < REST_MS
    if (isFresh && before.count >= MAX_WRONG)
      throw new LinkError('EBUSY', 'too many wrong passwords; try again in 30 seconds')
    // Count the attempt before checking it, so that concurrent attempts are limited too.
    this.#wrong.set(secret, { count: (isFresh ? before.count : 0) + 1, atMs: Date.now() })
    const hash = await hashOf(password.slice(0, MAX_PASSWORD_CHARS).normalize('NFC'), hashed.salt, HASH_BYTES)
    if (!timingSafeEqual(hash, Buffer.from(hashed.hash, 'hex'))) throw new LinkError('EACCES', 'wrong password')
    this.#wrong.delete(secret)
    return proofOf(share)
  }

  isUnlocked(share: Share, proof: string | undefined): boolean {
    if (!share.password) return true
    const expected = Buffer.from(proofOf(share))
    const given = Buffer.from(proof ?? '')
    return given.length === expected.length && timingSafeEqual(given, expected)
  }
}

/** Throws unless this device can make a link to the path. `shown` is the path as the user gave it. */
export async function checkShareable(
  drive: Pick<DriveApi, 'stat' | 'lstat' | 'status'>,
  path: Buffer,
  { shown, isUpload }: { shown: string; isUpload: boolean },
): Promise<void> {
  const { type } = await drive.stat(path)
  if (type !== 'file' && type !== 'directory') throw fail('EOPNOTSUPP', `${shown} is a ${type}, which cannot be shared`)
  if (!isUpload) return
  if (type !== 'directory') throw fail('ENOTDIR', `an upload link requires a folder, but ${shown} is a file`)
  await refuseGitDirectory(drive, path)
  if ((await drive.status()).keyKind !== 'full') throw fail('EROFS', 'an upload link requires a device that can write')
}

export function isWorking(share: Share): boolean {
  return share.endedMs === undefined && isListed(share)
}

function isListed({ expiresMs, endedMs = Infinity }: Share): boolean {
  return Math.min(expiresMs ?? Infinity, endedMs + ENDED_MS) > Date.now()
}

/** Identifies a link in lists without granting access to it. */
export function idOf({ secret }: Share): string {
  return createHmac('sha256', secret).update('id').digest('hex').slice(0, ID_CHARS)
}

function proofOf({ secret, password }: Share): string {
  return createHmac('sha256', password!.hash).update(secret).digest('base64url')
}
