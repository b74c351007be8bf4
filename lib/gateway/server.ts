/**
 * The HTTP server of a node: files, uploads, the calls of the command line, and metrics. The caller supplies the drive,
 * and guard.ts authenticates requests. The manual is docs/reference/http.md.
 */
import swagger from '@fastify/swagger'
import type { FastifyInstance, onRequestAsyncHookHandler } from 'fastify'
import type { AddressInfo } from 'node:net'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { formatAddress, parseAddress } from '../swarm/net/address.js'
import { checkWhole } from './address.js'
import { FAULT, failureOf } from './answers.js'
import { addArchive } from './archive.js'
import { addByHash } from './by-hash.js'
import { addCalls } from './calls.js'
import { addChanges } from './changes.js'
import { ControlGate } from './control.js'
import { addFiles, Changed, routeOf } from './files.js'
import { addFind } from './find.js'
import { Guard, isReading, type Verdict } from './guard.js'
import { addLinks, linkMessage } from './link-routes.js'
import { LinkWatch } from './link-watch.js'
import { addOwnSocket, leaveBody, listen, listening, makeApp, type Listening, type ListenOptions } from './listener.js'
import { addLogins } from './logins.js'
import { Metrics } from './metrics.js'
import { NodeUploads, TOKENLESS } from './node-upload.js'
import { addOwnerRoutes } from './owner-routes.js'
import { Page } from './page.js'
import { plainRefuser, type Refuser } from './plain-http.js'
import { addPlots } from './plots.js'
import { addPulse } from './pulse.js'
import { reachOf, type Reach } from './reach.js'
import { sendRefusedHost } from './refused-host.js'
import { addResumable } from './resumable.js'
import { listenRelayed } from './relayed.js'
import { addSession } from './session.js'
import { addShares } from './share-routes.js'
import { Shares } from './shares.js'
import { Thumbnails } from './thumbnails/thumbnails.js'
import { TokenFolders } from './token-folders.js'
import { TokenBook, type Grant, type Scope } from './tokens.js'
import { addTrail } from './trail.js'
import { refusesNetwork, tlsOf } from './transport.js'
import { addUpload } from './upload.js'
import { checkWritable } from './writable.js'
import { Tasks } from '../faults/tasks.js'

declare module 'fastify' {
  interface FastifyRequest {
    scope: Grant
  }
  /** `isPublic`: the route needs no authentication. `isLink`: the route serves visitors of a share link. */
  interface FastifyContextConfig {
    isPublic?: boolean
    isLink?: boolean
  }
}

export interface HttpOptions extends Omit<ListenOptions, 'isShared'> {
  /** A resumable upload expires after being idle for this long (default: one day). */
  uploadExpiryMs?: number
  /** Set if HTTP shares the peer-to-peer port: the Unix socket to which its connections are relayed (relayed.ts). */
  relayedTo?: string | undefined
}

const NOTHING: Scope = { mayWrite: false, folder: '/nothing' }

/**
 * Throws USAGE if the address or the certificate cannot be used. Call `reset` when the drive is being replaced: it
 * disconnects the clients that have something open in it.
 */
export async function serveHttp(given: HttpOptions): Promise<Listening & { isShared: boolean; reset(): void }> {
  const { address, relayedTo } = given
  const options = { ...given, isShared: relayedTo !== undefined }
  if (options.isShared && tlsOf(options))
    throw fail(
      'USAGE',
      `${address} is the port that other devices connect to, and cannot be used with TLS; choose another port for HTTP`,
    )
  const { app, control, refuse } = await build(options)
  if (relayedTo !== undefined) await listenRelayed(app, relayedTo, refuse)
  const server = relayedTo === undefined ? await listen(app, address, 'HTTP') : listening(app, address)
  await addOwnSocket(app, options, 'http')
  return Object.assign(server, {
    isShared: options.isShared,
    reset: () => control.reset(),
    async close() {
      await control.close()
      await app.close()
    },
  })
}

interface Built {
  app: FastifyInstance
  control: ControlGate
  /** Set if other machines are refused. */
  refuse: Refuser | undefined
}

async function build(options: HttpOptions & ListenOptions): Promise<Built> {
  const { host, access, address, relayedTo, uploadExpiryMs, onFault } = options
  const app = await makeApp(options, routeOf)
  const { site } = app
  const metrics = new Metrics()
  const tokens = new TokenBook(access)
  const guard = new Guard({ site, tokens, folders: new TokenFolders(options), uid: process.getuid!() })
  const drive = (): DriveApi => host.drive
  const page = new Page(site.base)

  const control = new ControlGate({ server: app.server, site, guard, host, onFault })

  app.decorateRequest('scope')
  app.addHook('onRequest', async (request, reply) => {
    const { isPublic } = request.routeOptions.config
    const verdict: Verdict = isPublic
      ? (guard.refusePublic(request.raw) ?? { scope: NOTHING })
      : await guard.judge(request.raw)
    if (!('scope' in verdict)) {
      const isNodeUpload = options.isNode && verdict.status === 401 && request.routeOptions.url === '/upload'
      if (isNodeUpload && (await guard.isTokenlessProgram(request.raw))) {
        request.scope = TOKENLESS
        return host.ready?.()
      }
      if (verdict.status === 401) reply.header('www-authenticate', 'Bearer')
      // Close the connection instead of reading the body of a refused request.
      reply.header('connection', 'close')
      if (verdict.status === 421 && page.isWanted(request)) return sendRefusedHost(reply, request.headers.host)
      return reply.code(verdict.status).send({ code: 'REFUSED', message: verdict.message })
    }
    if (!isPublic && !isReading(request.method) && !verdict.scope.mayWrite) {
      reply.header('connection', 'close')
      return reply.code(403).send({ code: 'EACCES', message: 'the token is read-only' })
    }
    request.scope = verdict.scope
    await host.ready?.()
  })
  app.addHook('onSend', async (_request, reply) => {
    reply.header('x-content-type-options', 'nosniff')
  })
  app.addHook('onResponse', async (request, reply) => {
    metrics.count(request.method, request.routeOptions.url ?? 'none', reply.statusCode, reply.elapsedTime / 1000)
  })
  app.setErrorHandler(async (error, request, reply) => {
    if (error instanceof Changed) return reply.code(412).send(error.body)
    const failure = failureOf(error, drive())
    if (failure)
      return reply.code(failure.status).send({
        ...failure.body,
        ...((request.routeOptions.config.isLink || request.scope === TOKENLESS) && {
          message: linkMessage(error, request.method),
        }),
      })
    const { statusCode = 500, message } = error as { statusCode?: number; message: string }
    if (statusCode < 500) return reply.code(statusCode).send({ code: 'USAGE', message })
    if (!reply.raw.destroyed) onFault(`${request.method} ${request.routeOptions.url}`, error)
    return reply.code(500).send(FAULT)
  })
  app.setNotFoundHandler(async (_request, reply) =>
    reply.code(404).send({ code: 'ENOENT', message: 'no such route; see /openapi.json for the available routes' }),
  )

  await app.register(swagger, {
    openapi: {
      info: { title: 'dfs', description: 'The HTTP API of a dfs device', version: '1' },
      ...(site.base !== '' && { servers: [{ url: site.base }] }),
      components: { securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
      security: [{ token: [] }],
    },
  })
  const thumbnails = new Thumbnails(
    access,
    () => host.drive.tasks ?? new Tasks(),
    () => host.drive.keys?.epochs,
  )
  app.addHook('onClose', async () => thumbnails.close())
  const refuseUnlessWritable: onRequestAsyncHookHandler = async (request, reply) => {
    try {
      if (!isReading(request.method)) checkWritable(drive())
    } catch (error) {
      leaveBody(request, reply)
      throw error
    }
  }
  await app.register(async (files) => {
    files.addHook('onRequest', refuseUnlessWritable)
    // The body is the file's content, whatever its Content-Type is.
    files.removeAllContentTypeParsers()
    files.addContentTypeParser('*', (_request, payload, done) => done(null, payload))
    addFiles(files, drive, thumbnails)
  })
  addByHash(app, drive)
  addFind(app, drive)
  addChanges(app, drive, guard)
  addPulse(app, drive)
  addTrail(app, drive)
  addPlots(app, host)
  const reach = (): Reach =>
    reachOf({
      ...options,
      address:
        relayedTo === undefined
          ? formatAddress({ host: parseAddress(address, 0).host, port: (app.server.address() as AddressInfo).port })
          : address,
    })
  addSession(app, { guard, tokens, access, site, host, reach })
  addLogins(app, access)
  page.add(app)
  const watch = new LinkWatch(host, access, onFault)
  app.addHook('onClose', async () => {
    try {
      watch.close()
    } catch (error) {
      onFault('saving the state of share links', error)
    }
  })
  const links = { host, shares: new Shares(access), watch, site }
  addShares(app, { ...links, reach })
  addLinks(app, { ...links, page, thumbnails })
  await app.register(async (owner) => addOwnerRoutes(owner, host))
  addArchive(app, drive)
  await app.register(async (upload) =>
    addUpload(upload.addHook('onRequest', refuseUnlessWritable), drive, new NodeUploads(access.store)),
  )
  await app.register(async (resumable) =>
    addResumable(resumable.addHook('onRequest', refuseUnlessWritable), {
      drive,
      onFault,
      ...(uploadExpiryMs && { expiryMs: uploadExpiryMs }),
    }),
  )
  await app.register(async (calls) => addCalls(calls, host, onFault))
  app.get('/metrics', { schema: { summary: 'Get metrics in the Prometheus format' } }, async (request, reply) => {
    checkWhole(request.scope)
    return reply.type(metrics.type).send(await metrics.text(await host.status()))
  })
  app.get('/control', { schema: { hide: true } }, async (_request, reply) =>
    reply.code(426).header('upgrade', 'dfs').send({
      code: 'USAGE',
      message:
        'this route is used by dfs --node and requires the header Upgrade: dfs; if you use a proxy, configure it to forward that header',
    }),
  )
  app.get('/openapi.json', { schema: { hide: true } }, async () => app.swagger())
  app.get('/', { config: { isPublic: true }, schema: { hide: true } }, async (request, reply) =>
    page.isWanted(request)
      ? page.send(reply)
      : {
          files: `${site.base}/files/`,
          upload: `${site.base}/upload`,
          api: `${site.base}/openapi.json`,
          metrics: `${site.base}/metrics`,
        },
  )
  const refuse = refusesNetwork(options) ? plainRefuser(app, 'shared-port') : undefined
  await app.ready()
  return { app, control, refuse }
}
