/** The conditions of requests that change an object. */
import type { IncomingHttpHeaders } from 'node:http'
import { conditionOf } from '../content.js'
import { S3Error } from './errors.js'
import type { Described } from './notes.js'

export const CONDITIONS = [
  'if-match',
  'if-none-match',
  'if-unmodified-since',
  'x-amz-if-match-size',
  'x-amz-if-match-last-modified-time',
]

export function isConditional(headers: IncomingHttpHeaders): boolean {
  return CONDITIONS.some((name) => headers[name] !== undefined)
}

/** Some clients send an ETag without its quotes. */
export function quoted(etag: string): string {
  return /^[\w-]+$/.test(etag) ? `"${etag}"` : etag
}

/** Throws unless the conditions hold for `object`, which is undefined if the key does not exist. */
export function checkConditions(headers: IncomingHttpHeaders, object: Described | undefined): void {
  if (!object) {
    if (headers['if-match'] !== undefined) throw new S3Error('NoSuchKey', 'the object does not exist')
    return
  }
  const { etag, stats } = object
  if (conditionOf(headers, `"${etag}"`, stats.mtimeMs, false)) {
    throw preconditionFailed(headers['if-match'] === undefined ? 'If-None-Match' : 'If-Match')
  }
  const size = headers['x-amz-if-match-size']
  if (size !== undefined && String(size) !== String(sizeOf(object))) throw preconditionFailed('x-amz-if-match-size')
  checkTime(headers, 'x-amz-if-match-last-modified-time', stats.mtimeMs)
}

/** Throws unless the header is absent or matches `timeMs` to the second. */
export function checkTime(headers: IncomingHttpHeaders, name: string, timeMs: number): void {
  if (headers[name] === undefined) return
  if (Math.floor(Date.parse(String(headers[name])) / 1000) !== Math.floor(timeMs / 1000)) throw preconditionFailed(name)
}

export function sizeOf({ stats }: Described): number {
  return stats.type === 'directory' ? 0 : stats.size
}

export function preconditionFailed(condition: string): S3Error {
  const message = 'at least one precondition of the request failed'
  return new S3Error('PreconditionFailed', message, { Condition: condition })
}
