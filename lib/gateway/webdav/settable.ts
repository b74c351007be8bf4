/** Properties by which clients set the times and the mode of a file. They act on the file, and are not stored. */
import type { Stats } from '../../api.js'
import { dateOf } from '../content.js'

export type Attributes = Pick<Stats, 'atimeMs' | 'mtimeMs' | 'mode'>

export interface Settable {
  /** Undefined: this file has no such property. */
  read(stats: Stats): string | undefined
  /** Undefined: the value is not valid for this file. */
  parse(text: string, stats: Stats): Partial<Attributes> | undefined
}

const WINDOWS = '{urn:schemas-microsoft-com:}'
export const EXECUTABLE = '{http://apache.org/dav/props/}executable'

/** By `{namespace}name`. */
export const SETTABLE: ReadonlyMap<string, Settable> = new Map([
  // ownCloud's, which rclone and sync apps use.
  ['{DAV:}lastmodified', time('mtimeMs')],
  [`${WINDOWS}Win32LastModifiedTime`, time('mtimeMs')],
  [`${WINDOWS}Win32LastAccessTime`, time('atimeMs')],
  // mod_dav's, which davfs2 and cadaver use.
  [
    EXECUTABLE,
    {
      read: ({ type, mode }) => (type !== 'file' ? undefined : mode & 0o100 ? 'T' : 'F'),
      parse(text, { type, mode }) {
        if (type !== 'file' || (text !== 'T' && text !== 'F')) return undefined
        return { mode: text === 'T' ? mode | 0o100 | ((mode & 0o044) >> 2) : mode & ~0o111 }
      },
    },
  ],
])

function time(field: 'atimeMs' | 'mtimeMs'): Settable {
  return {
    read: (stats) => dateOf(stats[field]).toUTCString(),
    parse(text) {
      const timeMs = timeIn(text)
      return timeMs === undefined ? undefined : { [field]: timeMs }
    },
  }
}

/** Converts seconds since 1970, an HTTP date or an ISO 8601 date to milliseconds. Undefined for anything else. */
export function timeIn(text: string): number | undefined {
  const isSeconds = /^-?\d+(\.\d+)?$/.test(text)
  // Date.parse finds a date in almost any text.
  if (!isSeconds && !/\d\d:\d\d/.test(text)) return undefined
  const timeMs = isSeconds ? Number(text) * 1000 : Date.parse(text)
  return Number.isNaN(new Date(timeMs).getTime()) ? undefined : timeMs
}
