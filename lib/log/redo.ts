/**
 * The redo file: ops that an fsync has made durable ahead of their commit, and small writes ahead of their op (journaled-writes.ts).
 *
 * A commit writes every page of the index that a change touched, ten for one
 * small append; its ops and the content that came with them are a page or two.
 * So an fsync writes these here, with one aligned write past the page cache, and
 * the commit comes later, for many of them. What a crash took from the index is
 * applied again at open (Journal.recover): the tree is deterministic.
 *
 * Two halves, filled in turn: while one is filled, the commit that covers the
 * other becomes durable. Records are never removed. A reader takes those of the
 * session that the index names, in the order of their ops, from the index's next
 * op on: what the index has already is skipped (redo-scan.ts).
 *
 * Owns its descriptor. Format: docs/internals/formats.md, "Redo file".
 */
import { closeSync, constants, existsSync, fdatasync, fdatasyncSync, fstatSync, fsyncSync, readFileSync, write, writeSync } from 'node:fs'
import { dirname } from 'node:path'
import { fail } from '../errors.js'
import { MAX_REDO_RECORD_BYTES, REDO_HALF_BYTES } from '../limits.js'
import { OPS_OVERHEAD_BYTES } from '../seal/entry.js'
import { Reader, Writer } from '../util/codec.js'
import { fsyncPath } from '../util/fsync-path.js'
import { hashOf } from './entry.js'
import type { Covered, JournaledWrite } from './journaled-writes.js'
import type { EntrySealer } from './log.js'
import { decodeOp, type InodeCodec, type Op, type PlacedChunk } from './ops.js'
import { openSync } from '../util/store-fs.js'
import { diskSize } from '../util/disk-size.js'

const MAGIC = 0x52534644 // 'DFSR'
const VERSION = 2
export const HEADER_BYTES = 48
export const BLOCK = 4096
export const SESSION_BYTES = 16
/** The file is made only where this many times its size is free. */
const FREE_TIMES = 32

/** What a record holds: ops without a gap, and the chunks of their content, one after another. */
export interface Batch {
  firstOp: number
  opCount: number
  /** As encodeOp wrote them, by indexes into `table`. */
  ops: Buffer
  /** Local indexes of incarnations. */
  table: readonly number[]
  chunks: readonly PlacedChunk[]
  /** What these ops have of journaled writes. */
  covered: readonly Covered[]
  writes: readonly JournaledWrite[]
}

/** Binds a record to its drive and incarnation. */
export interface RedoOwner { sealer: EntrySealer; drive: Buffer; incarnation: Buffer }

export class RedoFile {
  readonly #owner: RedoOwner
  readonly #session: Buffer
  readonly #area: Buffer
  readonly #body = new Writer()
  /** Drive, incarnation, and the header of the record. */
  readonly #aad: Buffer
  #fd: number
  /** Written past the page cache, durable when the write returns; else a sync follows. */
  readonly #direct: boolean
  #isWriting = false
  #isClosed = false
  #half = 0
  #at = 0
  /** Bytes of the record that is prepared. */
  #pending = 0
  /** Number of the commit that covers the last record of each half. */
  readonly #coveredBy = [0, 0]
  /** The last record of each half that has bytes of files. */
  readonly #lastWrite = [0, 0]
  /** Of the record that was prepared last; they begin at 1. */
  number = 0

  /** The file at `path`, written to its full length. Undefined where there is little room. */
  static open(path: string, session: Buffer, owner: RedoOwner): RedoFile | undefined {
    const bytes = REDO_HALF_BYTES * 2
    const made = existsSync(path)
    if (!made) {
      if (diskSize(dirname(path)).freeBytes < bytes * FREE_TIMES) return undefined
    }
    // Overwriting what was written once changes no block map, so that a sync need not wait for the file system's journal.
    const fd = openSync(path, made ? 'r+' : 'w+', 0o600)
    try {
      const zeros = Buffer.alloc(1 << 20)
      for (let at = fstatSync(fd).size; at < bytes;) at += writeSync(fd, zeros, 0, Math.min(zeros.length, bytes - at), at)
      fsyncSync(fd)
    } finally {
      closeSync(fd)
    }
    if (!made) fsyncPath(dirname(path))
    return new RedoFile(path, session, owner)
  }

  private constructor(path: string, session: Buffer, owner: RedoOwner) {
    this.#owner = owner
    this.#session = session
    this.#aad = Buffer.concat([owner.drive, owner.incarnation, Buffer.alloc(HEADER_BYTES)])
    this.#area = aligned(MAX_REDO_RECORD_BYTES)
    const direct = openDirect(path)
    this.#direct = direct >= 0
    this.#fd = this.#direct ? direct : openSync(path, 'r+')
  }

  /**
   * Prepares a record for `write`; it will be covered by the commit with number `commit`, and `synced` is the last one
   * that is durable. That one has the bytes of files up to record `doneTo`. 'none': there is no room until a commit is
   * durable; 'turned': it is the first of its half, so that it is time for one.
   */
  prepare(batch: Batch, commit: number, synced: number, doneTo: number): 'none' | 'same' | 'turned' {
    if (batch.ops.length > this.#area.length) return 'none'
    const w = this.#body
    w.reset()
    w.uint(batch.table.length)
    for (const i of batch.table) w.uint(i)
    w.bytes(batch.ops)
    let data = 0
    for (const c of batch.chunks) {
      if (c.data) {
        w.uint(2)
        w.uint(c.data.length)
        data += c.data.length
      } else if (c.seg > 0) {
        w.uint(1)
        w.uint(c.seg)
        w.uint(c.off)
      } else w.uint(0)
    }
    w.uint(batch.covered.length)
    for (const { ino, upTo } of batch.covered) {
      w.uint(ino)
      w.uint(upTo)
    }
    w.uint(batch.writes.length)
    for (const write of batch.writes) encodeWrite(w, write)
    const plain = w.since(0)
    const length = HEADER_BYTES + plain.length + OPS_OVERHEAD_BYTES + data
    const padded = Math.ceil(length / BLOCK) * BLOCK
    if (padded > this.#area.length) return 'none'
    const room = this.#place(padded, (half) => this.#coveredBy[half]! <= synced && this.#lastWrite[half]! <= doneTo)
    if (room === 'none') return room
    this.number++
    const area = this.#area
    area.writeUInt32LE(MAGIC, 0)
    area.writeUInt32LE(VERSION, 4)
    this.#session.copy(area, 8)
    area.writeUIntLE(batch.firstOp, 24, 6)
    area.writeUInt16LE(Math.floor(this.number / 2 ** 32), 30)
    area.writeUInt32LE(batch.opCount, 32)
    area.writeUInt32LE(plain.length + OPS_OVERHEAD_BYTES, 36)
    area.writeUInt32LE(data, 40)
    area.writeUInt32LE(this.number % 2 ** 32, 44)
    area.copy(this.#aad, this.#aad.length - HEADER_BYTES, 0, HEADER_BYTES)
    let at = length - data
    this.#owner.sealer.sealOps(plain, this.#aad, area.subarray(HEADER_BYTES, at))
    for (const c of batch.chunks) if (c.data) at += c.data.copy(area, at)
    area.fill(0, at, padded)
    this.#pending = padded
    this.#coveredBy[this.#half] = commit
    if (batch.writes.length > 0) this.#lastWrite[this.#half] = this.number
    return room
  }

  /** As RedoTail.rebind. */
  rebind(incarnation: Buffer): void { incarnation.copy(this.#aad, this.#owner.drive.length) }

  /** `isFree`: the index has for good what is in that half. */
  #place(bytes: number, isFree: (half: number) => boolean): 'none' | 'same' | 'turned' {
    if (isFree(this.#half)) this.#at = 0
    if (this.#at + bytes <= REDO_HALF_BYTES) return 'same'
    const other = 1 - this.#half
    if (!isFree(other)) return 'none'
    this.#half = other
    this.#at = 0
    return 'turned'
  }

  #take(): { length: number; at: number } {
    const length = this.#pending
    const at = this.#half * REDO_HALF_BYTES + this.#at
    this.#at += length
    return { length, at }
  }

  /** The prepared record is durable when it returns. */
  writeNow(): void {
    const { length, at } = this.#take()
    if (writeSync(this.#fd, this.#area, 0, length, at) !== length) throw fail('EIO', 'incomplete write to the redo file')
    if (!this.#direct) fdatasyncSync(this.#fd)
  }

  /** As writeNow, in the thread pool; nothing may be prepared until it settles. */
  write(): Promise<void> {
    const { length, at } = this.#take()
    const written = new Promise<void>((resolve, reject) => {
      write(this.#fd, this.#area, 0, length, at, (e, n) => {
        if (e) reject(e)
        else if (n !== length) reject(fail('EIO', 'incomplete write to the redo file'))
        else if (this.#direct) resolve()
        else fdatasync(this.#fd, (error) => (error ? reject(error) : resolve()))
      })
    }).finally(() => {
      this.#isWriting = false
      if (this.#isClosed) this.close()
    })
    this.#isWriting = true
    return written
  }

  /** May be called twice. A write that is under way ends first: another file could get the descriptor. */
  close(): void {
    this.#isClosed = true
    if (this.#isWriting) return
    if (this.#fd >= 0) closeSync(this.#fd)
    this.#fd = -1
  }
}

/** `number`: 0 in version 1, which has only ops. */
export interface RedoRecord { number: number; firstOp: number; ops: Op[]; covered: Covered[]; writes: JournaledWrite[] }

/** The session that a header names, before it is authenticated. */
export function sessionOf(bytes: Buffer): Buffer { return bytes.subarray(8, 8 + SESSION_BYTES) }

/** What a header says before it is authenticated. Half of the session id identifies it, in case the other half is damaged. */
export function headerOf(bytes: Buffer, session: Buffer): { isOfSession: boolean; isNewer: boolean; number: number; length: number } {
  const half = SESSION_BYTES / 2
  return {
    isOfSession: [0, half].some((at) => bytes.subarray(8 + at, 8 + at + half).equals(session.subarray(at, at + half))),
    isNewer: bytes.readUInt32LE(4) > VERSION,
    number: bytes.readUInt16LE(30) * 2 ** 32 + bytes.readUInt32LE(44),
    length: HEADER_BYTES + bytes.readUInt32LE(36) + bytes.readUInt32LE(40),
  }
}

/** Returns undefined unless `bytes` begin with an intact record of the session. A content op's chunks are PlacedChunks. */
export function readRecord(bytes: Buffer, session: Buffer, { sealer, drive, incarnation }: RedoOwner): RedoRecord | undefined {
  const { isOfSession, isNewer, number, length } = headerOf(bytes, session)
  if (!isOfSession || isNewer) return undefined
  const version = bytes.readUInt32LE(4)
  const firstOp = bytes.readUIntLE(24, 6)
  const opCount = bytes.readUInt32LE(32)
  const bodyBytes = bytes.readUInt32LE(36)
  if (length > bytes.length) return undefined
  let plain: Buffer
  try {
    plain = sealer.openOps(bytes.subarray(HEADER_BYTES, HEADER_BYTES + bodyBytes), Buffer.concat([drive, incarnation, bytes.subarray(0, HEADER_BYTES)]))
  } catch {
    return undefined
  }
  const body = new Reader(plain)
  const table: number[] = []
  for (let n = body.count(1 << 16); n > 0; n--) table.push(body.uint())
  const codec: InodeCodec = {
    outgoing: () => { throw new Error('reading') },
    incoming: (i) => {
      const index = table[i]
      if (index === undefined) throw fail('EIO', 'redo file: unknown incarnation')
      return index
    },
  }
  const reader = new Reader(body.bytes(bodyBytes))
  const ops: Op[] = []
  let at = HEADER_BYTES + bodyBytes
  for (let i = 0; i < opCount; i++) {
    const op = decodeOp(reader, codec)
    ops.push(op)
    if (op.type !== 'content') continue
    for (const c of op.chunks as PlacedChunk[]) {
      const kind = body.uint()
      c.seg = kind === 1 ? body.uint() : 0
      c.off = kind === 1 ? body.uint() : 0
      if (kind !== 2) continue
      const n = body.uint()
      c.data = Buffer.from(bytes.subarray(at, at + n))
      at += n
      // Outside of what is sealed with the ops: the id, inside, says whether all of it was written.
      if (!hashOf(c.data).equals(c.id)) return undefined
    }
  }
  const record: RedoRecord = { number, firstOp, ops, covered: [], writes: [] }
  if (version > 1) {
    for (let n = body.count(MAX_REDO_RECORD_BYTES); n > 0; n--) record.covered.push({ ino: body.uint(), upTo: body.uint() })
    for (let n = body.count(MAX_REDO_RECORD_BYTES); n > 0; n--) record.writes.push(decodeWrite(body))
  }
  return record
}

function encodeWrite(w: Writer, { ino, pieces, mtime, ctime }: JournaledWrite): void {
  w.uint(ino)
  for (const t of [mtime, ctime]) {
    w.int(t.sec)
    w.uint(t.nsec)
  }
  w.uint(pieces.length)
  for (const { off, data } of pieces) {
    w.uint(off)
    w.bytes(data)
  }
}

function decodeWrite(r: Reader): JournaledWrite {
  const ino = r.uint()
  const time = () => ({ sec: r.int(), nsec: r.uint() })
  const write: JournaledWrite = { ino, mtime: time(), ctime: time(), pieces: [] }
  for (let n = r.count(MAX_REDO_RECORD_BYTES); n > 0; n--) write.pieces.push({ off: r.uint(), data: Buffer.from(r.bytes(MAX_REDO_RECORD_BYTES)) })
  return write
}

/** -1 where the file system cannot. */
function openDirect(path: string): number {
  try {
    const fd = openSync(path, constants.O_RDWR | constants.O_DIRECT | constants.O_DSYNC)
    try {
      // Some take the flag and refuse the first write: the last block is rewritten as it is.
      const block = aligned(BLOCK)
      const copy = readFileSync(path).subarray(REDO_HALF_BYTES * 2 - BLOCK, REDO_HALF_BYTES * 2)
      copy.copy(block)
      writeSync(fd, block, 0, BLOCK, REDO_HALF_BYTES * 2 - BLOCK)
      return fd
    } catch {
      closeSync(fd)
      return -1
    }
  } catch {
    return -1
  }
}

declare const WebAssembly: { Memory: new (pages: { initial: number; maximum: number }) => { buffer: ArrayBuffer } }

/** Zeroed memory that begins at a page, as direct writes want it: that of WebAssembly does, and node has no other. */
function aligned(bytes: number): Buffer {
  try {
    const memory = new WebAssembly.Memory({ initial: Math.ceil(bytes / 65536), maximum: Math.ceil(bytes / 65536) })
    return Buffer.from(memory.buffer, 0, bytes)
  } catch {
    return Buffer.alloc(bytes)
  }
}
