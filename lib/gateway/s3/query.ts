/** The parameters of a request. */
import type { IncomingHttpHeaders } from 'node:http'
import { percentDecode } from '../../util/percent.js'
import { S3Error } from './errors.js'
import { isHeaderValue, KEPT_HEADERS } from './notes.js'

const MAX_FIELDS = 200
const OF_SIGNATURE = /^x-amz-(algorithm|credential|date|expires|signedheaders|signature|content-sha256)$/
/** The SDK for JavaScript puts these into a presigned URL, too. */
const PLAIN_HEADERS = [...KEPT_HEADERS, 'content-md5']
const EMPTY_CRC32 = 'AAAAAA=='

/** Names and values are latin1. */
export function queryOf(url: string): Map<string, string> {
  const at = url.indexOf('?')
  const fields = new Map<string, string>()
  if (at < 0) return fields
  const pairs = url.slice(at + 1).split('&', MAX_FIELDS + 1)
  if (pairs.length > MAX_FIELDS) throw new S3Error('InvalidURI', `the URL has more than ${MAX_FIELDS} parameters`)
  for (const pair of pairs) {
    const [name, value = ''] = pair.split(/=(.*)/s, 2).map(decoded)
    if ((fields.get(name) ?? value) !== value)
      throw new S3Error('InvalidArgument', 'a query parameter is repeated with different values')
    if (name !== '') fields.set(name, value)
  }
  return fields
}

function decoded(text: string): string {
  const bytes = percentDecode(text.replaceAll('+', ' '))
  if (!bytes)
    throw new S3Error(
      'InvalidURI',
      'invalid URL: % must be followed by two hexadecimal digits; write a percent sign as %25',
    )
  return bytes.toString('latin1')
}

/** A presigned URL carries headers as parameters. This moves them from `query` to `headers`. */
export function moveToHeaders(query: Map<string, string>, headers: IncomingHttpHeaders): void {
  // The SDK for JavaScript presigns an upload with the CRC of an empty body, because it does not know the body yet.
  if (query.get('x-amz-checksum-crc32') === EMPTY_CRC32 && query.has('x-amz-sdk-checksum-algorithm')) {
    query.delete('x-amz-checksum-crc32')
  }
  for (const [field, value] of query) {
    const name = field.toLowerCase()
    const isAmz = name.startsWith('x-amz-')
    if (isAmz ? OF_SIGNATURE.test(name) : !PLAIN_HEADERS.includes(name)) continue
    if (!/^[\w.~!#$&'*+^`|%-]+$/.test(name) || !isHeaderValue(value)) {
      throw new S3Error('InvalidArgument', 'a header given as a query parameter contains an invalid character')
    }
    if (isAmz && (headers[name] ?? value) !== value) {
      throw new S3Error('InvalidArgument', `${name} has different values in the query and in the headers`)
    }
    headers[name] = value
    query.delete(field)
  }
}
