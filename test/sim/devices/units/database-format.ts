/**
 * The files of a model database. They begin with SQLite's magic numbers, and the rest is JSON in blocks of a fixed size.
 * Page 0 names the transaction that last wrote each other page, so a mixture of two versions is always noticed.
 */
import { createHash } from 'node:crypto'

export const PAGE_BYTES = 512
export const FRAME_BYTES = 640
export const LOG_HEADER_BYTES = 64
const MAGIC = { '-journal': 'd9d505f920a163d7', '-wal': '377f0682002de218' }
const PAGE_HEADER_BYTES = 20

export type LogSuffix = keyof typeof MAGIC

export interface Page {
  /** The transaction that wrote the page. */
  stamp: string
  /** In page 0, the stamps of the other pages. In those, the transactions that have inserted a row. */
  rows: string[]
}

/** A page that cannot be parsed is undefined. */
export type Pages = (Page | undefined)[]

export interface Frame {
  index: number
  page: Page
  /** In a write-ahead log, the last frame of a transaction. */
  isCommit?: boolean
}

interface LogHeader {
  salt: string
  /** In a rollback journal, the size of the database before the transaction. */
  pageCount?: number
}

/** The valid part of a rollback journal or write-ahead log. */
export interface Log extends LogHeader {
  frames: Frame[]
}

function block(bytes: number, prefix: Buffer, value: unknown): Buffer {
  const used = Buffer.concat([prefix, Buffer.from(JSON.stringify(value))])
  return Buffer.concat([used, Buffer.alloc(bytes - used.length)])
}

function parsed<T>(data: Buffer, start: number, end: number): T | undefined {
  try {
    return end > data.length ? undefined : (JSON.parse(data.toString('latin1', start, end).replace(/\0+$/, '')) as T)
  } catch {
    return undefined
  }
}

export function encodePage({ index, page }: Frame, isWal: boolean): Buffer {
  const header = `SQLite format 3\0\x02\0${isWal ? '\x02\x02' : '\x01\x01'}`
  return block(PAGE_BYTES, index === 0 ? Buffer.from(header) : Buffer.alloc(PAGE_HEADER_BYTES, 13), page)
}

export function pagesIn(data: Buffer): Pages {
  return Array.from({ length: Math.ceil(data.length / PAGE_BYTES) }, (_, i) =>
    parsed<Page>(data, i * PAGE_BYTES + PAGE_HEADER_BYTES, (i + 1) * PAGE_BYTES),
  )
}

/** Without a suffix the magic number is zero, as in a journal that has not been synced yet. */
export function encodeLogHeader(suffix: LogSuffix | undefined, { salt, pageCount }: LogHeader): Buffer {
  return block(LOG_HEADER_BYTES, suffix ? Buffer.from(MAGIC[suffix], 'hex') : Buffer.alloc(8), { salt, pageCount })
}

/** As in SQLite, the checksum of a frame covers the salt and all frames before it. */
function checksum(salt: string, frames: Frame[]): string {
  return createHash('sha1')
    .update(JSON.stringify([salt, frames]))
    .digest('hex')
    .slice(0, 8)
}

/** Adds a frame to `log`, and returns its offset and its bytes. */
export function addFrame(log: Log, frame: Frame): [offset: number, data: Buffer] {
  const offset = LOG_HEADER_BYTES + (log.frames.push(frame) - 1) * FRAME_BYTES
  return [offset, block(FRAME_BYTES, Buffer.alloc(4), [frame, checksum(log.salt, log.frames)])]
}

/** Undefined if SQLite would ignore the file. */
export function logIn(suffix: LogSuffix, data: Buffer | undefined): Log | undefined {
  const header = data?.toString('hex', 0, 8) === MAGIC[suffix] && parsed<LogHeader>(data, 8, LOG_HEADER_BYTES)
  if (!header) return undefined
  const frames: Frame[] = []
  for (let at = LOG_HEADER_BYTES; ; at += FRAME_BYTES) {
    const [frame, sum] = parsed<[Frame, string]>(data, at + 4, at + FRAME_BYTES) ?? []
    if (!frame || sum !== checksum(header.salt, [...frames, frame])) break
    frames.push(frame)
  }
  while (suffix === '-wal' && frames.length > 0 && !frames.at(-1)!.isCommit) frames.pop()
  return { ...header, frames }
}

/** The database after a rollback or a checkpoint. */
export function withLog(pages: Pages, log: Log | undefined): Pages {
  const result = pages.slice(0, log?.pageCount)
  for (const { index, page } of log?.frames ?? []) result[index] = page
  return result
}

/** Describes why the pages are not one version. Undefined if they are. */
export function inconsistency([first, ...others]: Pages): string | undefined {
  const [expected, found] = [first?.rows.join(), others.map((page) => page?.stamp ?? '?').join()]
  return expected === found ? undefined : `its header expects the pages [${expected ?? '?'}], but it has [${found}]`
}
