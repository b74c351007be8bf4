/** ListObjects in both versions, and ListObjectVersions. */
import type { FastifyReply } from 'fastify'
import { turn } from '../../clock.js'
import { percentEncode } from '../../util/percent.js'
import { element } from '../xml.js'
import { checkIsThere, OWNER } from './buckets.js'
import { checkVersion, fromToken, numberIn, sendXml, timeText, toToken, type Call } from './call.js'
import { checksumTypeOf, planElements } from './checksums.js'
import { sizeOf } from './conditions.js'
import { S3Error } from './errors.js'
import { latin1Of, textOf } from './names.js'
import { describe } from './notes.js'
import { treeOf, walk, type Step } from './walk.js'
import { isAwaited } from './ways.js'

const MAX_KEYS = 1000
const STEPS_A_TURN = 10_000

interface Asked {
  prefix: string
  delimiter: string
  after: string
  limit: number
}
/** `next` is the key after which the next page begins, or undefined on the last page. */
interface Page {
  items: Step[]
  next: string | undefined
}
/** `shown` encodes a key for the response, and `encoding` is the element that says how. */
interface KeyFormat {
  shown(key: string): string
  encoding: string
}

export async function listObjects(call: Call, bucket: string): Promise<FastifyReply> {
  const { query } = call
  const type = query.get('list-type') ?? '1'
  if (type !== '1' && type !== '2') throw new S3Error('InvalidArgument', 'list-type must be 2')
  const { shown } = keyFormatOf(query)
  const token = query.get('continuation-token')
  const startAfter = query.get('start-after')
  const asked = askedIn(call, token ? fromToken(token) : (startAfter ?? query.get('marker') ?? ''))
  const page = await pageOf(call, bucket, asked)
  const { items, next } = page
  const position =
    type === '1'
      ? element('Marker', shown(asked.after)) + (next === undefined ? '' : element('NextMarker', shown(next)))
      : element('KeyCount', items.length) +
        (token === undefined ? '' : element('ContinuationToken', textOf(token))) +
        (startAfter === undefined ? '' : element('StartAfter', shown(startAfter))) +
        (next === undefined ? '' : element('NextContinuationToken', toToken(next)))
  const owner = type === '1' || query.get('fetch-owner') === 'true' ? OWNER : ''
  const entry = (fields: string): string => `<Contents>${fields}${owner}</Contents>`
  return sendXml(call, 'ListBucketResult', listingOf(call, bucket, asked, page, position, entry))
}

/** As in an S3 bucket that never had versioning, each object has one version with the id `null`. */
export async function listObjectVersions(call: Call, bucket: string): Promise<FastifyReply> {
  const { query } = call
  const { shown } = keyFormatOf(query)
  const version = query.get('version-id-marker') ?? ''
  checkVersion(version)
  const asked = askedIn(call, query.get('key-marker') ?? '')
  const page = await pageOf(call, bucket, asked)
  const position =
    element('KeyMarker', shown(asked.after)) +
    element('VersionIdMarker', version) +
    (page.next === undefined ? '' : element('NextKeyMarker', shown(page.next))) +
    (page.next === undefined ? '' : element('NextVersionIdMarker', 'null'))
  const entry = (fields: string): string =>
    `<Version>${fields}<VersionId>null</VersionId><IsLatest>true</IsLatest>${OWNER}</Version>`
  return sendXml(call, 'ListVersionsResult', listingOf(call, bucket, asked, page, position, entry))
}

function askedIn({ query }: Call, after: string): Asked {
  const limit = Math.min(MAX_KEYS, numberIn(query, 'max-keys', MAX_KEYS))
  return { prefix: query.get('prefix') ?? '', delimiter: query.get('delimiter') ?? '', after, limit }
}

/** `position` holds the pagination elements. `entry` wraps the elements that describe one object. */
function listingOf(
  call: Call,
  bucket: string,
  { prefix, delimiter, limit }: Asked,
  { items, next }: Page,
  position: string,
  entry: (fields: string) => string,
): string {
  const drive = treeOf(call.gateway)
  const { shown, encoding } = keyFormatOf(call.query)
  let entries = ''
  let prefixes = ''
  for (const { key, inode, isWhole } of items) {
    if (isWhole) {
      prefixes += `<CommonPrefixes>${element('Prefix', shown(key))}</CommonPrefixes>`
      continue
    }
    const object = describe(drive, inode)
    const {
      stats,
      etag,
      note: { checksum },
    } = object
    entries += entry(
      element('Key', shown(key)) +
        element('LastModified', timeText(stats.mtimeMs)) +
        element('ETag', `"${etag}"`) +
        (checksum ? planElements({ ...checksum, type: checksumTypeOf(checksum) }) : '') +
        element('Size', sizeOf(object)) +
        '<StorageClass>STANDARD</StorageClass>',
    )
  }
  return (
    element('Name', textOf(bucket)) +
    element('Prefix', shown(prefix)) +
    position +
    element('MaxKeys', limit) +
    (delimiter === '' ? '' : element('Delimiter', shown(delimiter))) +
    encoding +
    element('IsTruncated', next !== undefined) +
    entries +
    prefixes
  )
}

/** The prefix of all keys that the token of a call may see in a bucket. */
export function ownPrefixOf({ signed: { token } }: Call, bucket: string): string {
  const own = latin1Of(token.folder).slice(bucket.length + 2)
  return own === '' ? '' : `${own}/`
}

async function pageOf(call: Call, bucket: string, { prefix, delimiter, after, limit }: Asked): Promise<Page> {
  const { gateway } = call
  const drive = treeOf(gateway)
  const dir = checkIsThere(call, bucket)
  const ownPrefix = ownPrefixOf(call, bucket)
  if (limit === 0) return { items: [], next: undefined }
  // A token for one folder sees nothing outside that folder.
  if (!prefix.startsWith(ownPrefix) && !ownPrefix.startsWith(prefix)) return { items: [], next: undefined }
  const items: Step[] = []
  let last = after
  let steps = 0
  const common = (key: string): string | undefined => {
    const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length)
    return at < 0 ? undefined : key.slice(0, at + delimiter.length)
  }
  // With the delimiter '/', a folder is a common prefix and need not be read, unless it is above the token's folder.
  const isWhole = (key: string): boolean => delimiter === '/' && key.length > prefix.length && key.startsWith(ownPrefix)
  const wanted = {
    prefix: prefix.length > ownPrefix.length ? prefix : ownPrefix,
    after,
    isWhole,
    isAwaited: (key: string): boolean => isAwaited(bucket, key),
  }
  for await (const step of walk(drive, gateway.folders, dir, '', wanted)) {
    if (++steps % STEPS_A_TURN === 0) await turn()
    const group = common(step.key)
    if (group !== undefined && (group === last || after === group)) continue
    if (items.length === limit) return { items, next: last }
    items.push(group === undefined ? step : { ...step, key: group, isWhole: true })
    last = group ?? step.key
  }
  return { items, next: undefined }
}

/** Clients ask for percent-encoded keys because XML cannot hold every key. */
export function keyFormatOf(query: Call['query']): KeyFormat {
  const encoding = query.get('encoding-type')
  if (encoding === undefined) return { shown: textOf, encoding: '' }
  if (encoding !== 'url') throw new S3Error('InvalidArgument', 'encoding-type must be url')
  return { shown: (key) => percentEncode(Buffer.from(key, 'latin1'), true), encoding: element('EncodingType', 'url') }
}
