/** The context of one S3 request, and helpers that the operations share. */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { IncomingHttpHeaders } from 'node:http'
import type { DriveApi } from '../../api.js'
import type { Host } from '../host.js'
import { scopedTo } from '../scoped-drive.js'
import type { Site } from '../site.js'
import type { TokenFolders } from '../token-folders.js'
import type { Scope } from '../tokens.js'
import { XML_HEAD } from '../xml.js'
import type { Signed } from './authorize.js'
import type { Digests } from './digests.js'
import { S3Error } from './errors.js'
import type { Folders } from './folders.js'
import { latin1Of, textOf } from './names.js'
import type { Uploads } from './uploads.js'
import { treeOf } from './walk.js'

export interface Gateway {
  host: Host
  site: Site
  folders: Folders
  tokenFolders: TokenFolders
  digests: Digests
  uploads: Uploads
}

export interface Call {
  gateway: Gateway
  request: FastifyRequest
  reply: FastifyReply
  /** Includes the headers that a presigned URL carries as parameters. */
  headers: IncomingHttpHeaders
  /** Values as latin1. */
  query: ReadonlyMap<string, string>
  signed: Signed
}

const NAMESPACE = 'http://s3.amazonaws.com/doc/2006-03-01/'
/** Clients cannot parse a year of more than four digits. */
const [MIN_TIME_MS, MAX_TIME_MS] = ['0001-01-01T00:00:00Z', '9999-12-31T23:59:59Z'].map((text) => Date.parse(text))

/**
 * Returns the drive confined to one bucket: no paths outside it, and no symlinks. Throws AccessDenied if `path` is
 * outside the token's folder.
 */
export function driveFor({ gateway, signed }: Call, bucket: string, path: Buffer): DriveApi {
  checkFolder(signed.token, path)
  return scopedTo(treeOf(gateway), { folder: `/${textOf(bucket)}`, binding: gateway.tokenFolders.of(signed.token) })
}

export function checkFolder({ folder }: Scope, path: Buffer): void {
  if (!isWithin(latin1Of(folder), path.toString('latin1')))
    throw new S3Error('AccessDenied', 'the access key does not grant access to this path')
}

/** Like `checkFolder`, but also accepts a bucket that contains the token's folder. */
export function checkBucket({ folder }: Scope, bucket: string): void {
  if (!isWithin(latin1Of(folder), `/${bucket}`) && !isWithin(`/${bucket}`, latin1Of(folder)))
    throw new S3Error('AccessDenied', 'the access key does not grant access to this path')
}

function isWithin(folder: string, path: string): boolean {
  return folder === '/' || path === folder || path.startsWith(`${folder}/`)
}

export function sendXml({ reply }: Pick<Call, 'reply'>, name: string, content: string): FastifyReply {
  return reply.type('application/xml').send(`${XML_HEAD}<${name} xmlns="${NAMESPACE}">${content}</${name}>`)
}

export function dateOf(ms: number): Date {
  return new Date(Math.min(MAX_TIME_MS, Math.max(MIN_TIME_MS, ms)))
}

export function timeText(ms: number): string {
  return dateOf(ms).toISOString()
}

export function numberIn(query: Call['query'], name: string, otherwise: number): number {
  return numberOf(name, query.get(name), otherwise)
}

/** `text` is the value of the parameter or header `name`. */
export function numberOf(name: string, text: string | undefined, otherwise: number): number {
  if (text === undefined || text === '') return otherwise
  if (/^\d{1,10}$/.test(text)) return Number(text)
  throw new S3Error('InvalidArgument', `${name} must be a whole number`, { ArgumentName: name })
}

/** In a bucket without versioning, the only version of an object has the id `null`. */
export function checkVersion(id: string | undefined): void {
  if (!id || id === 'null') return
  throw new S3Error('NotImplemented', 'object versioning is not supported; to see the history of a file, use dfs log')
}

/** A continuation token holds the last name of the previous page. */
export function toToken(name: string): string {
  return Buffer.from(name, 'latin1').toString('base64url')
}

export function fromToken(token: string): string {
  return Buffer.from(token, 'base64url').toString('latin1')
}

export function isCancelled({ reply }: Pick<Call, 'reply'>): boolean {
  return reply.raw.destroyed
}
