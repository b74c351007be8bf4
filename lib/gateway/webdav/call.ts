/** The context of one WebDAV request, and the preconditions that it must meet before it changes anything. */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { DriveApi, Stats } from '../../api.js'
import { ifThere, isDfsError } from '../../errors.js'
import { checkScope, isAbove, parentOf } from '../address.js'
import { conditionOf, etagOf } from '../content.js'
import type { Host } from '../host.js'
import { locate, shownStats, type Location } from '../locate.js'
import { hasConditions, holdPaths } from '../path-locks.js'
import { scopedTo } from '../scoped-drive.js'
import type { Scope } from '../tokens.js'
import { XML_HEAD } from '../xml.js'
import { hrefOf, pathAt, pathOf } from './addresses.js'
import { parseIf } from './if-header.js'
import type { Lock, Locks } from './locks.js'

export interface Call {
  request: FastifyRequest
  reply: FastifyReply
  host: Host
  locks: Locks
  scope: Scope
  path: Buffer
  /** Every href begins with it. */
  base: string
  /** The drive, confined to the token's folder. */
  drive: DriveApi
  /** The lock tokens that the client named in the If header. */
  tokens: ReadonlySet<string>
}

/** The paths by which one file can be named. */
export type Paths = Pick<Location, 'path' | 'entry' | 'real'>

/** An error with an HTTP status that no drive error maps to. `body` is the content of the DAV:error element. */
export class DavError extends Error {
  readonly status: number
  readonly body: string
  constructor(status: number, message: string, body = '') {
    super(message)
    this.status = status
    this.body = body
  }
}

export async function callOf(
  host: Host,
  locks: Locks,
  scope: Scope,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<Call> {
  const path = pathOf(request)
  const drive = scopedTo(host.drive, scope)
  const { base } = request.server.site
  const call = { request, reply, host, locks, scope, path, base, drive, tokens: new Set<string>() }
  await checkIf(call, call.tokens)
  return call
}

export function keyOf(path: Buffer): string {
  return path.toString('latin1')
}

/** The locks that cover a file, by whichever of its paths they were taken. */
export function locksOn(locks: Locks, { path, entry, real }: Paths): Lock[] {
  if (path.equals(real)) return locks.on(keyOf(path))
  return [...new Set([path, entry, real].flatMap((one) => locks.on(keyOf(one))))]
}

/** Throws 412 unless If-Match and the related headers hold. `stats` is undefined if there is no file. */
export function checkConditions({ request }: Call, stats: Stats | undefined): void {
  if (conditionOf(request.headers, stats && etagOf(stats), stats?.mtimeMs ?? 0, false)) {
    throw new DavError(
      412,
      'the file does not meet the preconditions of the request, such as If-Match or If-None-Match',
    )
  }
}

/** Runs `write` while no other request changes these paths. The If header must still hold then. */
export function holding<T>(call: Call, paths: Buffer[], write: () => Promise<T>): Promise<T> {
  const isConditional = hasConditions(call.request.headers)
  return holdPaths(call.host.drive, paths, { isConditional, client: call.reply.raw }, async () => {
    if (isConditional) await checkIf(call, new Set())
    return write()
  })
}

/** Throws 409 unless the parent folder of `path` exists. */
export async function checkParent({ host, drive, scope }: Call, path: Buffer): Promise<void> {
  const folder = parentOf(path)
  const stats = await (isAbove(scope, folder) ? host.drive : drive).stat(folder).catch((error: unknown) => {
    if (!isDfsError(error, 'ENOENT') && !isDfsError(error, 'ENOTDIR')) throw error
  })
  if (stats?.type !== 'directory') throw new DavError(409, 'the parent folder does not exist')
}

/** Throws 412 unless one of the lists in the If header holds. */
async function checkIf({ request, host, drive, locks, scope, path }: Call, tokens: Set<string>): Promise<void> {
  const header = request.headers['if']
  if (typeof header !== 'string') return
  const lists = parseIf(header)
  if (!lists) throw new DavError(400, 'the If header is malformed')
  let isAny = false
  for (const { resource, conditions } of lists) {
    // A resource of another server has neither an ETag nor locks here (RFC 4918, 10.4.4).
    const at = resource === undefined ? path : pathAt(request, resource)
    if (at && !isAbove(scope, at)) await checkScope(host.drive, scope, at, { isItself: true })
    const stats = at && (await ifThere(shownStats(drive, at)))
    const held = new Set(at && locksOn(locks, await locate(drive, at)).map(({ token }) => token))
    let isMet = true
    for (const { isNot, token, etag } of conditions) {
      if (token !== undefined && !isNot) tokens.add(token)
      const holds =
        token === undefined ? stats !== undefined && etagOf(stats) === etag?.replace(/^W\//, '') : held.has(token)
      if (holds === isNot) isMet = false
    }
    if (isMet) isAny = true
  }
  if (!isAny) throw new DavError(412, 'none of the conditions in the If header is met')
}

/**
 * Throws 423 unless the client submitted a lock token for each locked resource that it would change. `isTree` includes
 * the folder's contents. `isNamed` includes the parent, because a name in it changes.
 */
export function checkLocks(
  { locks, tokens, base }: Call,
  location: Paths,
  { isTree = false, isNamed = false } = {},
): void {
  const { path, entry } = location
  const groups = [locksOn(locks, location)]
  if (isNamed && path.length > 1) {
    groups.push(locksOn(locks, { path: parentOf(path), entry: parentOf(entry), real: parentOf(entry) }))
  }
  if (isTree) for (const lock of locks.below(keyOf(entry))) groups.push([lock])
  for (const group of groups) {
    // If there are several shared locks, holding one is enough.
    if (group.length === 0 || group.some(({ token }) => tokens.has(token))) continue
    const href = hrefOf(base, Buffer.from(group[0].root ?? group[0].path, 'latin1'))
    throw new DavError(
      423,
      'the resource is locked by another client',
      `<D:lock-token-submitted><D:href>${href}</D:href></D:lock-token-submitted>`,
    )
  }
}

export function xml(reply: FastifyReply, status: number, root: string, content: string): FastifyReply {
  return reply
    .code(status)
    .type('application/xml; charset=utf-8')
    .send(`${XML_HEAD}<D:${root} xmlns:D="DAV:">${content}</D:${root}>`)
}
