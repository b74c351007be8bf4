/**
 * Writes a zip archive as a stream, without compression (PKWARE's APPNOTE.TXT 6.3, whose sections are cited below).
 * Zip64 records appear only where a size, an offset or the number of entries needs them: older programs reject them.
 */
import { crc32 } from 'node:zlib'
import { fail } from '../errors.js'

export interface ZipEntry {
  /** The path in the archive. A folder's path ends with a slash. */
  name: string
  /** As st_mode, with the type. */
  mode: number
  mtimeMs: number
  /** All of the content, or its blocks and an upper bound of their total size. */
  content: Buffer | { maxBytes: number; blocks: AsyncIterable<Buffer> }
}

/** What the headers say about an entry. */
interface Description {
  name: Buffer
  mode: number
  mtimeMs: number
  offset: number
  size: number
  crc: number
  /** The checksum and the size follow the content. */
  hasDescriptor: boolean
  isZip64: boolean
}

const MAX_16 = 0xffff
const MAX_32 = 0xffffffff
const HAS_DESCRIPTOR = 1 << 3
const IS_UTF8 = 1 << 11
const MADE_BY_UNIX = (3 << 8) | 63
const VERSION = 20
const VERSION_ZIP64 = 45
/** Headers and small files are sent together in parts of about this size. */
const PART_BYTES = 64 << 10
const NOTHING = Buffer.alloc(0)

/** The bytes of an archive. ENAMETOOLONG for a path of more than 65,535 bytes. */
export async function* zip(entries: AsyncIterable<ZipEntry>): AsyncGenerator<Buffer> {
  const pending = new Parts()
  const directory = new Parts()
  const directoryParts: Buffer[] = []
  let count = 0
  for await (const entry of entries) {
    const about = describe(entry, pending.totalBytes)
    pending.add(localHeader(about))
    if (Buffer.isBuffer(entry.content)) pending.add(entry.content)
    else {
      about.crc = 0
      for await (const block of entry.content.blocks) {
        about.crc = crc32(block, about.crc)
        about.size += block.length
        pending.add(block)
        yield pending.take()
      }
      pending.add(descriptor(about))
    }
    count++
    directory.add(centralHeader(about))
    if (directory.isFull) directoryParts.push(directory.take())
    if (pending.isFull) yield pending.take()
  }
  if (pending.heldBytes > 0) yield pending.take()
  yield* directoryParts
  yield Buffer.concat([directory.take(), endRecords(count, directory.totalBytes, pending.totalBytes)])
}

/** Collects small buffers. */
class Parts {
  totalBytes = 0
  heldBytes = 0
  #held: Buffer[] = []

  get isFull(): boolean {
    return this.heldBytes >= PART_BYTES
  }

  add(part: Buffer): void {
    this.#held.push(part)
    this.heldBytes += part.length
    this.totalBytes += part.length
  }

  take(): Buffer {
    const all = this.#held.length === 1 ? this.#held[0] : Buffer.concat(this.#held)
    this.#held = []
    this.heldBytes = 0
    return all
  }
}

function describe({ name, mode, mtimeMs, content }: ZipEntry, offset: number): Description {
  const common = { name: Buffer.from(name), mode, mtimeMs, offset }
  if (common.name.length > MAX_16) throw fail('ENAMETOOLONG', 'a path is too long for a zip archive')
  if (!Buffer.isBuffer(content)) {
    return { ...common, size: 0, crc: 0, hasDescriptor: true, isZip64: content.maxBytes >= MAX_32 }
  }
  return { ...common, size: content.length, crc: crc32(content), hasDescriptor: false, isZip64: false }
}

/** 4.3.7 */
function localHeader(about: Description): Buffer {
  const extra = Buffer.concat([timestampField(about.mtimeMs), about.isZip64 ? zip64Field([0, 0]) : NOTHING])
  return Buffer.concat([u32(0x04034b50), sharedFields(about, about.isZip64, extra), about.name, extra])
}

/** 4.3.9. The signature is optional, but the Archive Utility of macOS requires it. */
function descriptor({ crc, size, isZip64 }: Description): Buffer {
  return Buffer.concat([u32(0x08074b50, crc), isZip64 ? u64(size, size) : u32(size, size)])
}

/** 4.3.12 */
function centralHeader(about: Description): Buffer {
  const { name, mode, mtimeMs, size, offset } = about
  const isZip64 = about.isZip64 || offset >= MAX_32
  const extra = Buffer.concat([timestampField(mtimeMs), isZip64 ? zip64Field([size, size, offset]) : NOTHING])
  return Buffer.concat([
    u32(0x02014b50),
    u16(MADE_BY_UNIX),
    sharedFields(about, isZip64, extra),
    u16(0, 0, 0),
    u16(0, mode),
    u32(isZip64 ? MAX_32 : offset),
    name,
    extra,
  ])
}

/** The fields that both headers have, from "version needed to extract" to "extra field length". */
function sharedFields(about: Description, isZip64: boolean, extra: Buffer): Buffer {
  const size = isZip64 ? MAX_32 : about.size
  const flags = IS_UTF8 | (about.hasDescriptor ? HAS_DESCRIPTOR : 0)
  return Buffer.concat([
    u16(isZip64 ? VERSION_ZIP64 : VERSION, flags, 0, ...dosTime(about.mtimeMs)),
    u32(about.crc, size, size),
    u16(about.name.length, extra.length),
  ])
}

/** 4.3.14 to 4.3.16 */
function endRecords(count: number, size: number, offset: number): Buffer {
  const shortCount = Math.min(count, MAX_16)
  const end = [
    u32(0x06054b50),
    u16(0, 0, shortCount, shortCount),
    u32(Math.min(size, MAX_32), Math.min(offset, MAX_32)),
  ]
  const zip64 =
    count < MAX_16 && size < MAX_32 && offset < MAX_32
      ? []
      : [
          u32(0x06064b50),
          u64(44),
          u16(MADE_BY_UNIX, VERSION_ZIP64),
          u32(0, 0),
          u64(count, count, size, offset),
          u32(0x07064b50, 0),
          u64(offset + size),
          u32(1),
        ]
  return Buffer.concat([...zip64, ...end, u16(0)])
}

/** 4.5.3 */
function zip64Field(values: number[]): Buffer {
  return Buffer.concat([u16(1, 8 * values.length), u64(...values)])
}

/** Info-ZIP's extended timestamp: signed seconds in 32 bits. From 2038 on there is only the DOS time. */
function timestampField(mtimeMs: number): Buffer {
  const seconds = Math.max(-(2 ** 31), Math.floor(mtimeMs / 1000))
  return seconds < 2 ** 31 ? Buffer.concat([u16(0x5455, 5), Buffer.of(1), u32(seconds >>> 0)]) : NOTHING
}

const FIRST_DOS_MS = new Date(1980, 0, 1).getTime()
const LAST_DOS_MS = new Date(2107, 11, 31, 23, 59, 58).getTime()

/** 4.4.6: the nearest local time that the format can hold. */
function dosTime(mtimeMs: number): [time: number, date: number] {
  const at = new Date(Math.min(LAST_DOS_MS, Math.max(FIRST_DOS_MS, mtimeMs)))
  return [
    (at.getHours() << 11) | (at.getMinutes() << 5) | (at.getSeconds() >> 1),
    ((at.getFullYear() - 1980) << 9) | ((at.getMonth() + 1) << 5) | at.getDate(),
  ]
}

function u16(...values: number[]): Buffer {
  return littleEndian(2, values)
}

function u32(...values: number[]): Buffer {
  return littleEndian(4, values)
}

function u64(...values: number[]): Buffer {
  return littleEndian(
    4,
    values.flatMap((value) => [value % 2 ** 32, Math.floor(value / 2 ** 32)]),
  )
}

function littleEndian(width: number, values: number[]): Buffer {
  const bytes = Buffer.allocUnsafe(width * values.length)
  for (const [i, value] of values.entries()) bytes.writeUIntLE(value, i * width, width)
  return bytes
}
