/**
 * Tokens for the HTTP servers. A token grants read or write access to a folder until it expires. The access file stores
 * their hashes.
 *
 * A token can create logins, sessions and links. These never allow more than the token does, expire with it at the
 * latest, and end when it is revoked.
 */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto'
import { fail } from '../errors.js'
import type { AccessFile } from './access-file.js'
import type { AccessRecords, Origin, Scope, Token, TokenRecord } from './access-records.js'
import type { FolderBinding } from './folder-binding.js'

export type { Scope, Token }

/** The permissions of a request, and the token that grants them. A program on the Unix socket has no token. */
export interface Grant extends Scope {
  token?: TokenRecord
  binding?: FolderBinding | undefined
}

export type TokenOptions = Partial<
  Pick<Token, 'name' | 'mayWrite' | 'folder' | 'expiresMs' | 'kind' | 'isLocal' | 'isOwner'>
> & {
  /** From `DriveApi.folderId`. */
  folderId?: string | undefined
  /** The token that creates this one. */
  maker?: TokenRecord | undefined
}

export interface NewToken {
  token: Token
  secret: string
}

const PREFIX = 'dfst_'
const SECRET_BYTES = 32
const S3_ID_BYTES = 8
const S3_SECRET_BYTES = 30
const ID_CHARS = 8
const MAX_TOKENS = 1000
/** Limits the logins and sessions derived from one token, so that its owner cannot use up MAX_TOKENS. */
const MAX_MADE = 100
const MAX_NAME_CHARS = 100
/** The lifetime of a browser session. */
const SESSION_MS = 30 * 86_400_000
/** The lifetime of the login link that `dfs web` prints. */
export const LOGIN_MS = 10 * 60_000

/** Returns the secret, which cannot be shown again. Throws USAGE, or EACCES if `maker` has just been revoked. */
export function createToken(access: AccessFile, options: TokenOptions): NewToken {
  return access.update((records) => add(records, options))
}

/** The one-time secret with which a command logs its user's browser in. */
export function ownerLogin(access: AccessFile): NewToken {
  const expiresMs = Date.now() + LOGIN_MS
  return createToken(access, { name: 'dfs web', mayWrite: true, kind: 'login', isOwner: true, expiresMs })
}

export function listTokens(access: AccessFile): Token[] {
  return access.read().tokens.filter(isValid).map(publicPart)
}

/**
 * Revokes a token by its id or name, along with the logins, sessions and links that it has created. Throws ENOENT if
 * there is no such token, and USAGE if several have the name.
 */
export function revokeToken(access: AccessFile, idOrName: string): Token {
  return access.update((records) => {
    const found = records.tokens.filter((t) => t.id === idOrName)
    const meant = found.length > 0 ? found : records.tokens.filter((t) => t.name === idOrName)
    if (meant.length === 0) throw fail('ENOENT', `unknown token ${idOrName}; list the tokens with dfs token list`)
    if (meant.length > 1)
      throw fail(
        'USAGE',
        `${meant.length} tokens are named ${idOrName}; specify one by its ID: ${meant.map((t) => t.id).join(', ')}`,
      )
    const [token] = meant
    records.tokens = records.tokens.filter((t) => t !== token && !t.makers?.includes(token.id))
    records.shares = records.shares.filter((share) => !share.makers?.includes(token.id))
    return publicPart(token)
  })
}

/**
 * The origin to record for a token or link that `maker` creates. Throws EACCES if `maker` has been revoked since the
 * request began.
 */
export function originOf({ tokens }: AccessRecords, maker: TokenRecord | undefined): Origin {
  if (!maker) return {}
  if (!tokens.some(({ id }) => id === maker.id)) throw fail('EACCES', 'the token is no longer valid')
  const limitMs = maker.kind ? maker.limitMs : maker.expiresMs
  return { makers: [...(maker.makers ?? []), maker.id], ...(limitMs !== undefined && { limitMs }) }
}

/** The earlier of two expiry times. Null means never. */
export function earlier(expiresMs: number | null, limitMs: number | null | undefined): number | null {
  return expiresMs === null ? (limitMs ?? null) : Math.min(expiresMs, limitMs ?? Infinity)
}

/**
 * The id of the token from `dfs token create` that a grant derives from, or of a login for one folder that the web page
 * has created. Undefined for the daemon's user and for `dfs web`.
 */
export function holderOf({ token }: Grant): string | undefined {
  if (!token?.kind) return token?.id
  if (token.limitMs !== undefined) return token.makers![0]
  return token.folder === '/' ? undefined : token.id
}

/** Looks up the tokens of a store for a server. */
export class TokenBook {
  readonly #access: AccessFile

  constructor(access: AccessFile) {
    this.#access = access
  }

  /** The valid token with this secret, or undefined. */
  find(secret: string): TokenRecord | undefined {
    const found = match(this.#access.read(), secret)
    return found?.kind === 'login' ? undefined : found
  }

  /** The valid token with this S3 access key and its secret key, or undefined. */
  findS3(accessKeyId: string): { token: Token; secretAccessKey: string } | undefined {
    const found = this.#access.read().tokens.find((token) => token.accessKeyId === accessKeyId)
    return found?.secretAccessKey !== undefined && isValid(found)
      ? { token: found, secretAccessKey: found.secretAccessKey }
      : undefined
  }

  /**
   * Starts a session from a token or a one-time login secret. `isLocal`: the request comes from the daemon's user.
   * `isSecure`: it came over HTTPS.
   */
  logIn(
    secret: string,
    { isSecure, ...session }: Pick<TokenOptions, 'name' | 'isLocal'> & { isSecure?: boolean },
  ): NewToken | undefined {
    const matching = (records: AccessRecords): TokenRecord | undefined => {
      const found = match(records, secret)
      return found?.isLocal && !session.isLocal ? undefined : found
    }
    // A wrong guess must not cost a write.
    return (
      matching(this.#access.read()) &&
      this.#access.update((records) => {
        const maker = matching(records)
        if (!maker) return undefined
        const isLogin = maker.kind === 'login'
        const expiresMs = earlier(Date.now() + SESSION_MS, isLogin ? null : maker.expiresMs)
        const made = add(records, {
          ...session,
          mayWrite: maker.mayWrite,
          folder: maker.folder,
          folderId: maker.folderId,
          expiresMs,
          kind: 'session',
          ...(isLogin && maker.isOwner && (session.isLocal || isSecure) && { isOwner: true }),
          maker,
        })
        if (isLogin) records.tokens = records.tokens.filter((token) => token !== maker)
        return made
      })
    )
  }

  /** Ends a session. Its links, and the browsers that it has invited, stay. */
  logOut(secret: string): void {
    const session = this.find(secret)
    if (session?.kind !== 'session') return
    this.#access.update((records) => {
      records.tokens = records.tokens.filter(({ id }) => id !== session.id)
    })
  }
}

function add(records: AccessRecords, options: TokenOptions): NewToken {
  const { name = '', mayWrite = false, folder = '/', expiresMs = null, kind, isLocal, isOwner, maker } = options
  const origin = originOf(records, maker)
  const all = records.tokens.filter(isValid)
  const [first] = origin.makers ?? []
  if (first !== undefined && all.filter(({ makers }) => makers?.[0] === first).length >= MAX_MADE) {
    throw fail(
      'USAGE',
      `too many browsers are logged in with this token (the limit is ${MAX_MADE}); log some out with dfs token revoke`,
    )
  }
  if (all.length >= MAX_TOKENS)
    throw fail('USAGE', `too many tokens (the limit is ${MAX_TOKENS}); revoke some with dfs token revoke`)
  if (name.length > MAX_NAME_CHARS)
    throw fail('USAGE', `a token name must not be longer than ${MAX_NAME_CHARS} characters`)
  if (!folder.startsWith('/'))
    throw fail('USAGE', `the folder of a token must start with /, for example ${JSON.stringify(`/${folder}`)}`)
  const isS3 = kind === 's3'
  // Some clients mishandle secrets with characters that are special in URLs.
  const secret = isS3
    ? randomBytes(S3_SECRET_BYTES).toString('base64').replace(/[+/]/g, 'x')
    : PREFIX + randomBytes(SECRET_BYTES).toString('base64url')
  const hash = hashOf(secret)
  const token: Token = {
    id: hash.slice(0, ID_CHARS),
    name,
    mayWrite,
    folder: folder.replace(/\/+$/, '') || '/',
    createdMs: Date.now(),
    expiresMs: earlier(expiresMs, origin.limitMs),
    ...(kind && { kind }),
    ...(isLocal && { isLocal }),
    ...(isOwner && { isOwner }),
    ...(maker && maker.kind !== 'login' && { from: maker.id }),
    ...(isS3 && { accessKeyId: `DFS${randomBytes(S3_ID_BYTES).toString('hex').toUpperCase()}` }),
  }
  const { folderId } = options
  records.tokens = [
    ...all,
    { ...token, ...origin, ...(folderId && { folderId }), hash, ...(isS3 && { secretAccessKey: secret }) },
  ]
  return { token, secret }
}

function match({ tokens }: AccessRecords, secret: string): TokenRecord | undefined {
  const hash = Buffer.from(hashOf(secret), 'hex')
  let found: TokenRecord | undefined
  // Compare with every token, so that the timing reveals nothing.
  for (const token of tokens) if (timingSafeEqual(hash, Buffer.from(token.hash, 'hex'))) found = token
  return found && found.kind !== 's3' && isValid(found) ? found : undefined
}

function publicPart({ hash, secretAccessKey, makers, limitMs, folderId, ...token }: TokenRecord): Token {
  return token
}

export function isValid({ expiresMs }: Token): boolean {
  return expiresMs === null || expiresMs > Date.now()
}

function hashOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex')
}
