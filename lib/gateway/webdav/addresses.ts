/** Translates between paths of the drive and the addresses of WebDAV clients, which may begin with a proxy's path. */
import type { FastifyRequest } from 'fastify'
import type { DriveApi, Stats } from '../../api.js'
import { fail } from '../../errors.js'
import { encodePath, pathIn, pathInHeader } from '../address.js'
import { sentUrlOf } from '../listener.js'
import { lstatIfAny } from '../locate.js'
import { escapeXml } from '../xml.js'

/** The href of a path, escaped for XML. A folder's href ends with a slash, which some clients rely on. */
export function hrefOf(base: string, path: Buffer, stats?: Pick<Stats, 'type'>): string {
  return escapeXml(`${base}${encodePath(path)}${stats?.type === 'directory' && path.length > 1 ? '/' : ''}`)
}

/** The path that a request is about. EINVAL if it names none. */
export function pathOf(request: FastifyRequest): Buffer {
  const { originalUrl } = request
  if (originalUrl.startsWith('/') && !originalUrl.includes('#')) return pathIn(originalUrl)
  const path = pathAt(request, originalUrl)
  if (!path) throw fail('EINVAL', 'the URL of the request refers to another server')
  return path
}

/** The path that an address in Destination or If names; undefined if it is not on this server. EINVAL if malformed. */
export function pathAt({ server: { site }, headers }: FastifyRequest, address: string): Buffer | undefined {
  const [, origin, rest] = /^(https?:\/\/[^/?#]*)?(.*)$/is.exec(address)!
  if (origin === undefined && !rest.startsWith('/')) throw fail('EINVAL', 'a URL must start with / or http')
  const target = site.targetIn(address, headers)
  if (target === undefined) return undefined
  // Other paths of the proxy belong to other servers.
  const isPublic = origin !== undefined && URL.canParse(origin) && new URL(origin).origin === site.publicUrl?.origin
  return isPublic && site.base !== '' && target === (rest || '/') ? undefined : pathInHeader(target)
}

/**
 * With the base /dav, a request for /dav/a means the file /a if the proxy passed the path on, and /dav/a if it removed
 * the base. EINVAL if the drive has /dav and the proxy does not say which it did.
 */
export async function checkUnambiguous(drive: DriveApi, request: FastifyRequest): Promise<void> {
  const { base } = request.server.site
  if (base === '' || sentUrlOf(request) === request.originalUrl) return
  const removed = request.headers['x-forwarded-prefix']
  if (removed === '' || removed === '/') return
  const top = pathIn(base.split('/', 2).join('/'))
  if (!(await lstatIfAny(drive, top))) return
  throw fail(
    'EINVAL',
    `the URL is ambiguous, because ${top.toString()} exists in the drive; make the proxy ` +
      `send "X-Forwarded-Prefix: ${base}" if it removes that path, or "X-Forwarded-Prefix: /" if it does not`,
  )
}
