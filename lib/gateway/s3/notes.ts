/**
 * What S3 knows about an object besides its content. It is stored as JSON in the extended attribute `user.s3` of the
 * file or folder. The attribute survives edits on a mount, so a note records which content it describes.
 */
import { createHash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { Stats } from '../../api.js'
import { INO_HIGH, type Inode } from '../../tree/inode.js'
import { statsOf, type PathApi } from '../../vfs/path-api.js'
import { contentHeaders, etagOf } from '../content.js'
import { isStoredChecksum, type StoredChecksum } from './checksums.js'
import { S3Error } from './errors.js'

export interface Note {
  /** Without quotes: the MD5 of the content, or the MD5 of its parts' MD5s followed by their number. */
  etag?: string
  /** The size and modification time of the content that the note describes. */
  size?: number
  mtimeMs?: number
  /** See `stampOf`. */
  stamp?: Stamp
  /** Headers that a client set, such as content-type and x-amz-meta-NAME. */
  headers?: Record<string, string>
  checksum?: StoredChecksum
  /** The object was uploaded in parts, which part-table.ts lists. */
  hasParts?: true
  /** Marks a part that was copied from an object, and has its permissions. */
  isCopy?: true
  /**
   * Marks a folder that S3 created. 'way': it leads to an object, and is removed with the last object in it.
   * 'object': it is itself an object, whose key ends with a slash. 'bucket': it is a bucket.
   */
  folder?: 'way' | 'object' | 'bucket'
}

/** `log` is that of the version. Releases up to 1.1 leave it out, and ignore it. */
type Stamp = [inode: string, contentVersion: number, log?: string]

/** A file or folder as S3 sees it. `etag` has no quotes. */
export interface Described {
  inode: Inode
  stats: Stats
  note: Note
  etag: string
}

export const NOTE = Buffer.from('user.s3')
export const FOLDER_TYPE = 'application/x-directory'
/** The MD5 of empty content. */
export const FOLDER_ETAG = 'd41d8cd98f00b204e9800998ecf8427e'
/** These say how to present a file, and stay true when its content is edited. */
const PRESENTATION = ['content-type', 'cache-control', 'content-disposition', 'content-language', 'expires']
export const KEPT_HEADERS = [...PRESENTATION, 'content-encoding']
/** All content of a drive is encrypted. A client that asked for that expects this header in the responses. */
export const ENCRYPTION = 'x-amz-server-side-encryption'
const METADATA = /^x-amz-meta-[\w.~!#$&'*+^`|%-]*$/
const MAX_METADATA_BYTES = 2048
const MAX_HEADER_BYTES = 8192

export function encodeNote(note: Note): Buffer {
  return Buffer.from(JSON.stringify(note))
}

/** Any program can write the attribute, so fields that are not well-formed are dropped. */
function decodeNote(value: Buffer | undefined): Note {
  if (!value) return {}
  let note: Note | null
  try {
    note = JSON.parse(value.toString()) as Note | null
  } catch {
    return {}
  }
  if (typeof note !== 'object' || note === null) return {}
  const { etag, headers, checksum, stamp } = note
  if (etag !== undefined && !(typeof etag === 'string' && /^[\w-]+$/.test(etag))) delete note.etag
  if (headers !== undefined && (typeof headers !== 'object' || headers === null)) delete note.headers
  if (checksum !== undefined && !isStoredChecksum(checksum)) delete note.checksum
  if (stamp !== undefined && !Array.isArray(stamp)) delete note.stamp
  return note
}

/** The note as it is stored, whether or not it still describes the content. */
export function noteAt({ tree }: PathApi, inode: Inode): Note {
  return decodeNote(tree.getXattr(inode, NOTE))
}

/**
 * Identifies the content of a file on every device, even if an editor keeps its size and modification time. The high
 * part of a version is local to a device.
 */
export function stampOf({ tree }: PathApi, inode: Inode): Stamp {
  const log = inode.version === 0 ? '' : tree.logIdOf(inode.version).toString('base64url')
  return [tree.globalId(inode).toString('base64url'), inode.version % INO_HIGH, log]
}

/**
 * If the file was edited after its upload, the note keeps only the headers that do not depend on the content. A copy
 * keeps all headers, but no ETag or checksum, because nothing shows whether it has been edited.
 */
export function describe(drive: PathApi, inode: Inode, stats = statsOf(inode)): Described {
  const note = noteAt(drive, inode)
  if (inode.isDir) return { inode, stats, note, etag: FOLDER_ETAG }
  const subject = subjectOf(drive, note, inode, stats)
  if (note.etag !== undefined && subject === 'this') return { inode, stats, note, etag: note.etag }
  const kept = Object.entries(note.headers ?? {})
  // A note without a size was written by hand, and is not tied to any content.
  const keepsAll = note.size === undefined || subject === 'original'
  const headers = Object.fromEntries(kept.filter(([name]) => keepsAll || PRESENTATION.includes(name)))
  // The suffix tells clients that this is not an MD5 of the content.
  const etag = `${createHash('md5')
    .update(etagOf({ ...stats, ino: stats.ino % INO_HIGH }))
    .digest('hex')}-1`
  return { inode, stats, note: { headers }, etag }
}

/** Which content a note describes: this, an earlier one, or that of the file from which this one was copied (cp -a). */
function subjectOf(
  drive: PathApi,
  { size, mtimeMs, stamp }: Note,
  inode: Inode,
  stats: Stats,
): 'this' | 'earlier' | 'original' {
  if (size !== stats.size || mtimeMs !== stats.mtimeMs) return 'earlier'
  if (!stamp) return 'this'
  const [ino, version, log] = stampOf(drive, inode)
  if (stamp[0] !== ino) return 'original'
  return stamp[1] === version && (stamp[2] ?? log) === log && !inode.pending ? 'this' : 'earlier'
}

/** The headers of an upload that are stored with the object. */
export function headersToKeep(headers: IncomingHttpHeaders): Record<string, string> {
  const kept: Record<string, string> = {}
  let metadataBytes = 0
  let otherBytes = 0
  for (const [name, value] of Object.entries(headers)) {
    const isMeta = name.startsWith('x-amz-meta-')
    if (!isMeta && !KEPT_HEADERS.includes(name) && name !== ENCRYPTION) continue
    const text = name === 'content-encoding' ? withoutChunked(String(value)) : String(value)
    if (text === '' && !isMeta) continue
    if (isMeta) metadataBytes += name.length - 'x-amz-meta-'.length + text.length
    else otherBytes += text.length
    kept[name] = text
  }
  if (metadataBytes > MAX_METADATA_BYTES || otherBytes > MAX_HEADER_BYTES) {
    throw new S3Error(
      'MetadataTooLarge',
      `an object is limited to ${MAX_METADATA_BYTES} bytes of metadata and ${MAX_HEADER_BYTES} bytes of other headers`,
    )
  }
  return kept
}

function withoutChunked(encodings: string): string {
  return encodings
    .split(',')
    .filter((one) => one.trim() !== 'aws-chunked')
    .join(',')
    .trim()
}

export function isHeaderValue(value: unknown): value is string {
  return typeof value === 'string' && /^[\t\x20-\x7e\x80-\xff]*$/.test(value)
}

/** The headers with which an object is served. */
export function headersFor(name: Buffer, { stats, note }: Described): Record<string, string> {
  const headers: Record<string, string> = {
    // A browser runs no scripts in the object, but pages of other sites may embed it by a presigned URL.
    'content-security-policy': 'sandbox',
    'cross-origin-resource-policy': 'cross-origin',
  }
  for (const [field, value] of Object.entries(note.headers ?? {})) {
    const isKnown = KEPT_HEADERS.includes(field) || METADATA.test(field) || field === ENCRYPTION
    if (isKnown && isHeaderValue(value)) headers[field] = value
  }
  headers['content-type'] ??= stats.type === 'directory' ? FOLDER_TYPE : contentHeaders(name)['content-type']
  return headers
}
