/**
 * Cross-origin requests from browsers: https://docs.aws.amazon.com/AmazonS3/latest/userguide/cors.html
 *
 * A bucket without rules allows every origin. That gives a page no rights, because each request must be signed and
 * browsers add no credentials of their own. Rules are stored as JSON in an extended attribute of the bucket's folder.
 */
import type { FastifyReply } from 'fastify'
import type { IncomingHttpHeaders } from 'node:http'
import { MAX_XATTR_VALUE_BYTES } from '../../limits.js'
import type { PathApi } from '../../vfs/path-api.js'
import { Confirmation } from '../confirmation.js'
import { element } from '../xml.js'
import { checkIsThere } from './buckets.js'
import { checkFolder, sendXml, type Call } from './call.js'
import { S3Error } from './errors.js'
import { pathOf, textOf } from './names.js'
import { checkNames, xmlBody } from './small-body.js'
import { folderAt, treeOf } from './walk.js'

const FIELDS = ['ID', 'AllowedOrigin', 'AllowedMethod', 'AllowedHeader', 'ExposeHeader', 'MaxAgeSeconds'] as const
/** The texts of the elements of a CORSRule. */
type Rule = Record<(typeof FIELDS)[number], string[]>

const RULES = Buffer.from('user.s3.cors')
const MAX_RULES = 100
const METHODS = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE']
const ALLOW_ALL: Rule = {
  ID: [],
  AllowedOrigin: ['*'],
  AllowedMethod: METHODS,
  AllowedHeader: ['*'],
  ExposeHeader: ['ETag', '*'],
  MaxAgeSeconds: ['600'],
}
/** A pattern has at most one wildcard. */
const PATTERN = /^[!-)+-~]*(\*[!-)+-~]*)?$/
const FORMS: Record<keyof Rule, RegExp> = {
  ID: /^.{0,255}$/,
  AllowedOrigin: PATTERN,
  AllowedMethod: new RegExp(`^(${METHODS.join('|')})$`),
  AllowedHeader: PATTERN,
  ExposeHeader: /^[!-~]+$/,
  MaxAgeSeconds: /^\d{1,9}$/,
}

/** Adds the CORS headers for a request from `origin`, if a rule allows it. Returns whether one does. */
export function allowOrigin(
  drive: PathApi,
  bucket: string | undefined,
  method: string,
  headers: IncomingHttpHeaders,
  reply: FastifyReply,
): boolean {
  const { origin = '' } = headers
  const asked = (headers['access-control-request-headers'] ?? '')
    .toLowerCase()
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '')
  const rules = (bucket === undefined ? undefined : rulesOf(drive, bucket)) ?? [ALLOW_ALL]
  const rule = rules.find(
    ({ AllowedOrigin, AllowedMethod, AllowedHeader }) =>
      AllowedMethod.includes(method) &&
      AllowedOrigin.some((pattern) => matches(pattern, origin)) &&
      asked.every((name) => AllowedHeader.some((pattern) => matches(pattern.toLowerCase(), name))),
  )
  if (!rule) return false
  reply.header('access-control-allow-origin', rule.AllowedOrigin.includes('*') ? '*' : origin)
  reply.header('access-control-allow-methods', rule.AllowedMethod.join(', '))
  if (asked.length > 0) reply.header('access-control-allow-headers', asked.join(', '))
  if (rule.ExposeHeader.length > 0) reply.header('access-control-expose-headers', rule.ExposeHeader.join(', '))
  if (rule.MaxAgeSeconds.length > 0) reply.header('access-control-max-age', rule.MaxAgeSeconds[0])
  return true
}

/** Answers OPTIONS, which browsers send without a signature. */
export function preflight(
  drive: PathApi,
  bucket: string | undefined,
  headers: IncomingHttpHeaders,
  reply: FastifyReply,
): FastifyReply {
  const method = headers['access-control-request-method']
  if (headers.origin === undefined || method === undefined) {
    throw new S3Error('BadRequest', 'OPTIONS requires the Origin and Access-Control-Request-Method headers')
  }
  if (!allowOrigin(drive, bucket, method, headers, reply)) {
    throw new S3Error('AccessForbidden', 'the CORS rules of the bucket do not allow this request')
  }
  return reply.header('vary', 'Origin, Access-Control-Request-Method, Access-Control-Request-Headers').send()
}

function matches(pattern: string, text: string): boolean {
  const [start, end] = pattern.split('*') as [string, string?]
  if (end === undefined) return text === pattern
  return text.length >= start.length + end.length && text.startsWith(start) && text.endsWith(end)
}

/** Undefined if the bucket has no rules. If another program has damaged the attribute, no origin is allowed. */
function rulesOf(drive: PathApi, bucket: string): Rule[] | undefined {
  const dir = folderAt(drive, [bucket])
  const value = dir && drive.tree.getXattr(dir, RULES)
  if (!value) return undefined
  try {
    return (JSON.parse(value.toString()) as Rule[]).filter(isValid)
  } catch {
    return []
  }
}

function isValid(rule: Rule): boolean {
  return (
    FIELDS.every((name) => rule[name].every((text) => typeof text === 'string' && FORMS[name].test(text))) &&
    rule.AllowedOrigin.length > 0 &&
    rule.AllowedMethod.length > 0
  )
}

export function getBucketCors(call: Call, bucket: string): FastifyReply {
  checkIsThere(call, bucket)
  const rules = rulesOf(treeOf(call.gateway), bucket)
  if (!rules) {
    const message = 'the bucket has no CORS rules, and allows every origin'
    throw new S3Error('NoSuchCORSConfiguration', message, { BucketName: textOf(bucket) })
  }
  const xmlOf = (rule: Rule): string => FIELDS.flatMap((name) => rule[name].map((text) => element(name, text))).join('')
  return sendXml(call, 'CORSConfiguration', rules.map((rule) => `<CORSRule>${xmlOf(rule)}</CORSRule>`).join(''))
}

export async function putBucketCors(call: Call, bucket: string): Promise<FastifyReply> {
  checkFolder(call.signed.token, pathOf(bucket))
  const elements = await xmlBody(call, 'CORSConfiguration')
  checkNames(elements, ['CORSRule'])
  const rules = elements.map(({ children }) => {
    checkNames(children, FIELDS)
    const textsOf = (name: string): string[] =>
      children.filter((one) => one.name === name).map((one) => one.text.trim())
    return Object.fromEntries(FIELDS.map((name) => [name, textsOf(name)])) as Rule
  })
  const value = Buffer.from(JSON.stringify(rules))
  if (rules.length === 0 || rules.length > MAX_RULES || value.length > MAX_XATTR_VALUE_BYTES || !rules.every(isValid)) {
    throw new S3Error(
      'MalformedXML',
      `CORSConfiguration must contain 1 to ${MAX_RULES} rules, each with ` +
        `an AllowedOrigin that has at most one * and an AllowedMethod that is one of ${METHODS.join(', ')}`,
    )
  }
  await setRules(call, bucket, value)
  return call.reply.send()
}

export async function deleteBucketCors(call: Call, bucket: string): Promise<FastifyReply> {
  checkFolder(call.signed.token, pathOf(bucket))
  await setRules(call, bucket, null)
  return call.reply.code(204).send()
}

async function setRules(call: Call, bucket: string, value: Buffer | null): Promise<void> {
  const dir = checkIsThere(call, bucket)
  const drive = treeOf(call.gateway)
  const confirmation = new Confirmation(drive)
  const outcome = await drive.posix.setXattr(dir.ino, RULES, value, 0, false)
  if (outcome !== '' && outcome !== 'ENODATA') {
    throw new S3Error('ServiceUnavailable', `the CORS rules cannot be stored: ${outcome}`)
  }
  drive.changed(dir)
  await confirmation.waitForNames(call.reply.raw)
}
