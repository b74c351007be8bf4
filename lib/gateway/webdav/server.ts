/**
 * Serves the drive as a network folder for file managers, phones and programs: WebDAV classes 1 and 2 (RFC 4918). The
 * manual is docs/reference/webdav.md.
 */
import type { FastifyReply } from 'fastify'
import { checkScope, isAbove } from '../address.js'
import { failureOf } from '../answers.js'
import { Guard, isReading } from '../guard.js'
import {
  addOwnSocket,
  checkTokens,
  goOn,
  leaveBody,
  listen,
  makeGateway,
  streamOf,
  type Listening,
  type ListenOptions,
} from '../listener.js'
import { locate, writtenAt } from '../locate.js'
import { TokenFolders } from '../token-folders.js'
import { TokenBook } from '../tokens.js'
import { Confirmation } from '../confirmation.js'
import { checkWritable } from '../writable.js'
import { bodyText, escapeXml, parseXml } from '../xml.js'
import { checkUnambiguous } from './addresses.js'
import { callOf, checkConditions, checkLocks, checkParent, DavError, keyOf, locksOn, xml, type Call } from './call.js'
import { Cors } from './cors.js'
import { copyOrMove, get, makeFolder, put, remove } from './files.js'
import { Locks, timeoutIn } from './locks.js'
import { propfind, proppatch } from './propfind.js'
import { activeLock, DAV } from './properties.js'
import { ifThere } from '../../errors.js'

const METHODS: Record<string, (call: Call) => Promise<FastifyReply>> = {
  GET: get,
  HEAD: get,
  PUT: put,
  DELETE: remove,
  MKCOL: makeFolder,
  COPY: copyOrMove,
  MOVE: copyOrMove,
  PROPFIND: propfind,
  PROPPATCH: proppatch,
  LOCK: lock,
  UNLOCK: unlock,
}
const ALLOW = ['OPTIONS', ...Object.keys(METHODS)].join(', ')
const MAX_LOCK_BYTES = 64 << 10
/** The owner element stays in memory as long as its lock exists. */
const MAX_OWNER_BYTES = 4 << 10

/** Throws USAGE if the address cannot be bound, or is reachable by others while no token exists. */
export async function serveWebDav(options: ListenOptions): Promise<Listening> {
  const { host, access, address, onFault } = options
  checkTokens(options)
  const app = await makeGateway(options)
  const guard = new Guard({
    site: app.site,
    tokens: new TokenBook(access),
    folders: new TokenFolders(options),
    uid: process.getuid!(),
  })
  const locks = new Locks()
  const cors = new Cors(options.corsOrigins ?? [], ALLOW)
  for (const method of Object.keys(METHODS))
    if (!app.supportedMethods.includes(method)) app.addHttpMethod(method, { hasBody: true })
  app.addHook('onRequest', (request, reply, done) => {
    // No method looks at the type of a body, and Fastify would refuse one that is malformed or empty.
    if (request.headers['content-type'] !== undefined) request.raw.headers['content-type'] = undefined
    cors.addHeaders(request, reply)
    reply.header('x-content-type-options', 'nosniff')
    done()
  })
  app.setErrorHandler(async (error, request, reply) => {
    const known = failureOf(error, host.drive)
    const { statusCode = 500 } = error as { statusCode?: number }
    const status = error instanceof DavError ? error.status : (known?.status ?? statusCode)
    if (status >= 500 && !known && !(error instanceof DavError) && !reply.raw.destroyed)
      onFault(`${request.method} over WebDAV`, error)
    leaveBody(request, reply)
    const message =
      status === 500
        ? 'internal error in the daemon; see daemon.log in the store for details'
        : (error as Error).message
    return xml(
      reply,
      status,
      'error',
      `${error instanceof DavError ? error.body : ''}<message xmlns="dfs:">${escapeXml(message)}</message>`,
    )
  })
  app.route({
    method: ['OPTIONS', ...Object.keys(METHODS)],
    url: '/',
    handler: async (request, reply) => {
      reply.headers({ dav: '1, 2', 'ms-author-via': 'DAV' })
      const { method } = request
      const verdict = await cors.judge(guard, request)
      if (verdict && !('scope' in verdict)) {
        if (verdict.status === 401) reply.header('www-authenticate', 'Basic realm="dfs", charset="UTF-8"')
        throw new DavError(verdict.status, verdict.message)
      }
      if (!verdict) return reply.header('allow', ALLOW).send()
      const { scope } = verdict
      if (!isReading(method) && method !== 'PROPFIND' && !scope.mayWrite)
        throw new DavError(403, 'the token is read-only')
      await host.ready?.()
      if (!isReading(method) && method !== 'PROPFIND' && method !== 'UNLOCK') checkWritable(host.drive)
      if (app.site.base !== '') await checkUnambiguous(host.drive, request)
      const call = await callOf(host, locks, scope, request, reply)
      // Clients list the folders above their token's folder, and try to create them before an upload.
      if (!((method === 'PROPFIND' || method === 'MKCOL') && isAbove(scope, call.path))) {
        await checkScope(host.drive, scope, call.path, { isItself: method === 'DELETE' })
      }
      goOn(request, reply)
      return METHODS[method](call)
    },
  })
  await app.ready()
  const server = await listen(app, address, 'WebDAV')
  await addOwnSocket(app, options, 'webdav')
  return server
}

async function lock(call: Call): Promise<FastifyReply> {
  const { request, reply, path, drive, locks, tokens, base } = call
  const timeoutS = timeoutIn(request.headers.timeout as string | undefined)
  const root = parseXml(await bodyText(streamOf(request), MAX_LOCK_BYTES))
  const location = await locate(drive, path)
  if (!root) {
    const known = locksOn(locks, location).find(({ token }) => tokens.has(token))
    if (!known) throw new DavError(412, 'to refresh a lock, send its token in the If header')
    locks.refresh(known, timeoutS)
    return xml(reply, 200, 'prop', `<D:lockdiscovery>${activeLock(base, known)}</D:lockdiscovery>`)
  }
  const has = (parent: string, name: string): boolean =>
    root.children.some(
      (one) =>
        one.space === DAV &&
        one.name === parent &&
        one.children.some((child) => child.space === DAV && child.name === name),
    )
  const isShared = has('lockscope', 'shared')
  const depth = String(request.headers.depth ?? 'infinity').toLowerCase()
  if (
    root.space !== DAV ||
    root.name !== 'lockinfo' ||
    !has('locktype', 'write') ||
    !(isShared || has('lockscope', 'exclusive')) ||
    !['0', 'infinity'].includes(depth)
  ) {
    throw new DavError(
      400,
      'LOCK requires a DAV:lockinfo element for an exclusive or shared write lock, and Depth 0 or infinity',
    )
  }
  const owner = Buffer.from(root.children.find(({ space, name }) => space === DAV && name === 'owner')?.outer ?? '')
  if (owner.length > MAX_OWNER_BYTES) throw new DavError(413, `a lock's owner is limited to ${MAX_OWNER_BYTES} bytes`)
  const wanted = { path: keyOf(location.real), root: keyOf(path), isDeep: depth === 'infinity', isShared }
  if (locks.conflicts(wanted).length > 0)
    throw new DavError(423, 'the resource is already locked', '<D:no-conflicting-lock/>')
  const stats = await ifThere(drive.stat(path))
  checkConditions(call, stats)
  const isNew = !stats
  if (isNew) {
    const real = await writtenAt(drive, path)
    await checkParent(call, real)
    checkLocks(call, location, { isNamed: true })
    const confirmation = new Confirmation(call.host.drive)
    // Locking a name that does not exist creates an empty file.
    await (await drive.open(real, 'wx', 0o644)).close()
    await confirmation.waitForNames(reply.raw)
  }
  // Another client may have taken a lock in the meantime.
  const isTaken = locks.conflicts(wanted).length > 0
  const made = isTaken ? undefined : locks.add({ ...wanted, owner: owner.toString(), timeoutS })
  if (!made)
    throw new DavError(423, 'the resource is already locked, or there are too many locks', '<D:no-conflicting-lock/>')
  reply.header('lock-token', `<${made.token}>`)
  return xml(reply, isNew ? 201 : 200, 'prop', `<D:lockdiscovery>${activeLock(base, made)}</D:lockdiscovery>`)
}

async function unlock({ request, reply, path, drive, locks }: Call): Promise<FastifyReply> {
  const token = /^<([^>]+)>$/.exec(String(request.headers['lock-token'] ?? ''))?.[1]
  if (token === undefined) throw new DavError(400, 'the Lock-Token header is missing')
  if (!locksOn(locks, await locate(drive, path)).some((one) => one.token === token)) {
    throw new DavError(
      409,
      'the lock token does not match any lock on this resource',
      '<D:lock-token-matches-request-uri/>',
    )
  }
  locks.remove(token)
  return reply.code(204).send()
}
