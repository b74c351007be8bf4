/**
 * Maps buckets and keys to paths. Keys are bytes, stored as latin1 strings, so they compare in S3's order and need not
 * be UTF-8. A key that ends with a slash is a folder.
 */
import { MAX_NAME_BYTES } from '../../limits.js'
import { percentDecode } from '../../util/percent.js'
import { S3Error } from './errors.js'

export interface Target {
  /** Undefined in a request to the service itself. */
  bucket: string | undefined
  /** Undefined in a request to the bucket itself. */
  key: string | undefined
}

export const MAX_KEY_BYTES = 1024
/** S3's own rules, and the capitals and underscores that it once allowed. */
const NEW_BUCKET = /^[a-z0-9][\w.-]{1,61}[a-z0-9]$/i

/** Parses `http://HOST/BUCKET/KEY`, or `http://BUCKET.HOST/KEY` if HOST is one of `names`. */
export function targetOf(path: string, host: string, names: readonly string[]): Target {
  const name = host.replace(/:\d*$/, '').toLowerCase()
  const own = names.includes(name) ? undefined : names.find((one) => name.endsWith(`.${one.toLowerCase()}`))
  if (!path.startsWith('/')) throw new S3Error('InvalidURI', 'the request path must start with a slash')
  const full = own === undefined ? path.slice(1) : `${name.slice(0, -own.length - 1)}/${path.slice(1)}`
  const bytes = percentDecode(full)
  if (!bytes)
    throw new S3Error(
      'InvalidURI',
      'invalid URL: % must be followed by two hexadecimal digits; write a percent sign as %25',
    )
  return split(bytes.toString('latin1'))
}

/** Splits `BUCKET/KEY`, given as latin1. */
export function split(text: string): Target {
  const slash = text.indexOf('/')
  const bucket = slash < 0 ? text : text.slice(0, slash)
  const key = slash < 0 ? '' : text.slice(slash + 1)
  if (bucket === '' && key !== '') throw new S3Error('InvalidBucketName', 'the bucket name is empty')
  // Top-level names that begin with a dot are reserved for local programs.
  if (bucket.startsWith('.') || bucket.includes('\0'))
    throw new S3Error('InvalidBucketName', 'a bucket name must not start with a dot or contain a NUL byte')
  return { bucket: bucket || undefined, key: key || undefined }
}

export function checkNewBucket(name: string): void {
  if (NEW_BUCKET.test(name)) return
  const message = 'a bucket name must consist of 3 to 63 letters, digits, dots and hyphens'
  throw new S3Error('InvalidBucketName', message, { BucketName: textOf(name) })
}

/** The path of an object. Throws if the key is not valid as a path. */
export function pathOf(bucket: string, key = ''): Buffer {
  if (key.length > MAX_KEY_BYTES)
    throw new S3Error('KeyTooLongError', `a key must not be longer than ${MAX_KEY_BYTES} bytes`)
  const names = key.replace(/\/$/, '').split('/')
  if (key !== '' && names.some((name) => name === '' || name === '.' || name === '..' || name.includes('\0'))) {
    throw new S3Error(
      'InvalidArgument',
      'the key is not a valid file path: its components must not be empty, "." or "..", or contain a NUL byte',
    )
  }
  if (names.some((name) => name.length > MAX_NAME_BYTES))
    throw new S3Error('KeyTooLongError', `each path component of a key is limited to ${MAX_NAME_BYTES} bytes`)
  return Buffer.from(key === '' ? `/${bucket}` : `/${bucket}/${names.join('/')}`, 'latin1')
}

/** Decodes a latin1 string of bytes as UTF-8, for messages and XML. */
export function textOf(latin1: string): string {
  return Buffer.from(latin1, 'latin1').toString()
}

export function latin1Of(text: string): string {
  return Buffer.from(text).toString('latin1')
}
