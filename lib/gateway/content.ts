/**
 * Headers for serving file content to a browser. The content is untrusted, and must not run scripts on this origin.
 * HTML, SVG and similar types are served as downloads, and everything is sandboxed into an opaque origin.
 */
import { extname } from 'node:path'
import type { Stats } from '../api.js'
import { fail } from '../errors.js'

/** Types that browsers handle without running code. */
const TYPES: Record<string, string> = {
  '.txt': 'text/plain; charset=utf-8',
  '.md': 'text/plain; charset=utf-8',
  '.log': 'text/plain; charset=utf-8',
  '.csv': 'text/csv; charset=utf-8',
  '.json': 'application/json',
  '.png': 'image/png',
  '.jpg': 'image/jpeg',
  '.jpeg': 'image/jpeg',
  '.gif': 'image/gif',
  '.webp': 'image/webp',
  '.avif': 'image/avif',
  '.bmp': 'image/bmp',
  '.ico': 'image/x-icon',
  '.mp4': 'video/mp4',
  '.m4v': 'video/mp4',
  '.webm': 'video/webm',
  '.mov': 'video/quicktime',
  '.mp3': 'audio/mpeg',
  '.m4a': 'audio/mp4',
  '.ogg': 'audio/ogg',
  '.opus': 'audio/ogg',
  '.flac': 'audio/flac',
  '.wav': 'audio/wav',
  '.pdf': 'application/pdf',
  '.zip': 'application/zip',
  '.gz': 'application/gzip',
  '.tar': 'application/x-tar',
}
const SHOWN = /^(text\/|image\/|video\/|audio\/|application\/(json|pdf))/

/** Names that need no escaping in a header or a URL. */
const PLAIN = /^[\w.-]+$/

export function contentHeaders(name: Buffer): Record<string, string> {
  const text = name.toString()
  const [ascii, encoded] = PLAIN.test(text)
    ? [text, text]
    : [
        text.replace(/[^\x20-\x7e]|["\\%]/g, '_'),
        encodeURIComponent(text).replace(/['()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`),
      ]
  const type = TYPES[extname(text).toLowerCase()] ?? 'application/octet-stream'
  return {
    'content-type': type,
    'content-disposition': `${SHOWN.test(type) ? 'inline' : 'attachment'}; filename="${ascii}"; filename*=UTF-8''${encoded}`,
    'content-security-policy':
      "sandbox; default-src 'none'; img-src 'self'; media-src 'self'; style-src 'unsafe-inline'",
    'x-content-type-options': 'nosniff',
    'cross-origin-resource-policy': 'same-origin',
    'referrer-policy': 'no-referrer',
  }
}

/**
 * A new change updates the ctime. One that a merge puts before another may update only the mtime, or neither of them until
 * a device that may write reveals it (lib/vfs/hidden-edits.ts).
 */
export function etagOf({ ino, size, ctimeMs, mtimeMs, hiddenEdits }: Stats): string {
  const times = [...new Set([ctimeMs, mtimeMs])].map((timeMs) => Math.round(timeMs * 1e3))
  return `"${[ino, size, ...times].map((part) => part.toString(36)).join('-')}${hiddenEdits ? `.${hiddenEdits}` : ''}"`
}

const FIRST_DATE_MS = Date.parse('0001-01-01T00:00:00Z')
const LAST_DATE_MS = Date.parse('9999-12-31T23:59:59Z')

/** The nearest date with a year of four digits, as HTTP and XML require. A file's time can lie far outside of that. */
export function dateOf(timeMs: number): Date {
  return new Date(Math.min(LAST_DATE_MS, Math.max(FIRST_DATE_MS, timeMs)))
}

export type Range = { from: number; to: number }

/**
 * Parses a single range (RFC 9110, 14.2). Returns 'none' if it is unsatisfiable. Returns undefined, which means the
 * whole file, if the header is missing, is invalid, or has several ranges.
 */
export function rangeIn(header: string | undefined, size: number): Range | 'none' | undefined {
  const match = /^bytes=(\d*)-(\d*)$/.exec(header?.trim() ?? '')
  if (!match || (match[1] === '' && match[2] === '')) return undefined
  const [first, last] = [match[1], match[2]].map((n) => (n === '' ? undefined : Number(n)))
  if (first === undefined) return last === 0 || size === 0 ? 'none' : { from: Math.max(0, size - last!), to: size }
  if (last !== undefined && last < first) return undefined
  return first >= size ? 'none' : { from: first, to: Math.min(size, (last ?? Infinity) + 1) }
}

/** Evaluates the preconditions of RFC 9110, 13. Returns the status to respond with, or undefined to proceed. */
export function conditionOf(
  headers: Record<string, string | string[] | undefined>,
  etag: string | undefined,
  mtimeMs: number,
  isReading: boolean,
): 304 | 412 | undefined {
  const names = (value: string | string[] | undefined): string[] | undefined =>
    value === undefined
      ? undefined
      : String(value)
          .split(',')
          .map((tag) => tag.trim())
  const has = (tags: string[]): boolean => etag !== undefined && (tags.includes('*') || tags.includes(etag))
  // If-Match compares strongly, so a weak tag never matches. If-None-Match compares weakly (RFC 9110, 8.8.3.2).
  const wanted = names(headers['if-match'])
  if (wanted && !has(wanted)) return 412
  if (
    !wanted &&
    etag !== undefined &&
    Math.floor(mtimeMs / 1000) * 1000 > Date.parse(String(headers['if-unmodified-since'] ?? ''))
  )
    return 412
  const known = names(headers['if-none-match'])?.map((tag) => tag.replace(/^W\//, ''))
  if (known) return has(known) ? (isReading ? 304 : 412) : undefined
  const since = Date.parse(String(headers['if-modified-since'] ?? ''))
  return isReading && etag !== undefined && Math.floor(mtimeMs / 1000) * 1000 <= since ? 304 : undefined
}

/** Parses the Overwrite header of COPY and MOVE (RFC 4918, 10.6). Throws EINVAL unless it is T or F. */
export function mayOverwriteIn({ overwrite = 'T' }: Record<string, string | string[] | undefined>): boolean {
  const value = String(overwrite).toUpperCase()
  if (value !== 'T' && value !== 'F') throw fail('EINVAL', 'the Overwrite header must be T or F')
  return value === 'T'
}
