/**
 * The log tables: each incarnation's signed, hash-chained entries.
 *
 * Invariant: for each incarnation, `log_head` names the last entry's seq and
 * hash, and the entries first..seq are all there, each holding the hash of the
 * one before.
 */
import { knob } from '../knobs.js'
import { SIGNATURE_BYTES } from '../seal/entry.js'
import type { Database, Statement } from '../store/index/database.js'
import { fail } from '../errors.js'
import { decodeOp, type InodeCodec, type Op } from './ops.js'
import { Reader } from '../util/codec.js'
import { DroppedHashes } from './dropped-hashes.js'
import { entryAad, entryHash, hashOf, headerIn, type EntryHeader } from './entry.js'

/** The most entries that `stored` returns. */
const READ_ENTRIES = knob('log.READ_ENTRIES', 1024)

/**
 * Names a log. The device is part of the name: who claims another's incarnation
 * names a log of his own, which only he can sign.
 */
export interface LogName {
  /** 16 bytes. */
  incarnation: Buffer
  /** 32 bytes: the public key that signs the entries. */
  device: Buffer
}

/** How far a device has applied a log. */
export interface AppliedLog extends LogName { seq: number }

export interface Head { seq: number; hash: Buffer; first: number; bytes: number }

/** What the log needs of lib/seal. */
export interface EntrySealer {
  /** `aad` binds the ops to their place: entryAad. */
  /** Into `out`, if it is given. */
  sealOps(plain: Buffer, aad: Buffer, out?: Buffer): Buffer
  openOps(sealed: Buffer, aad: Buffer): Buffer
  sign(header: Buffer): Buffer
  verify(header: Buffer, signature: Buffer, device: Buffer): boolean
}

export class Log {
  readonly dropped: DroppedHashes
  readonly #db: Database
  readonly #sealer: EntrySealer
  readonly #insert: Statement
  readonly #setHead: Statement
  readonly #hashAt: Statement
  readonly #heads = new Map<number, Head>()
  readonly #incarnations: Buffer[] = []
  /** Their indexes, by their ids as latin1. */
  readonly #indexes = new Map<string, number>()
  readonly #devices: Buffer[] = []

  constructor(db: Database, sealer: EntrySealer) {
    this.#db = db
    this.#sealer = sealer
    this.dropped = new DroppedHashes(db)
    this.#insert = db.sql.prepare('INSERT INTO log VALUES (?,?,?,?,?)') as unknown as Statement
    this.#hashAt = db.sql.prepare('SELECT hash FROM log WHERE inc = ? AND seq = ?').raw(true) as unknown as Statement
    this.#setHead = db.sql.prepare('INSERT OR REPLACE INTO log_head VALUES (?,?,?,?,?)') as unknown as Statement
    this.reload()
  }

  head(inc: number): Head {
    return this.#heads.get(inc) ?? { seq: 0, hash: Buffer.alloc(32), first: 1, bytes: 0 }
  }

  incarnationId(index: number): Buffer {
    const id = this.#incarnations[index]
    if (!id) throw fail('EIO', `unknown incarnation ${index}`)
    return id
  }

  /** Appends an entry of our own; `header` is encoded and signed, `sealed` are its ops. */
  append(inc: number, seq: number, header: Buffer, signature: Buffer, sealed: Buffer): void {
    this.keep(inc, seq, Buffer.concat([header, signature]), sealed)
  }

  /** Appends an entry as it is stored; whoever has it from others has verified it. */
  keep(inc: number, seq: number, signed: Buffer, sealed: Buffer): void {
    const hash = entryHash(signed)
    const head = this.head(inc)
    if (seq !== head.seq + 1) throw new Error(`invariant: entry ${seq} after ${head.seq}`)
    this.#insert.run(inc, seq, hash, signed, sealed)
    const next: Head = { seq, hash, first: head.first, bytes: head.bytes + signed.length + sealed.length }
    this.#heads.set(inc, next)
    this.#setHead.run(inc, next.seq, next.hash, next.first, next.bytes)
  }

  /** The log goes on after entry `seq`, which has this hash: it and all before are not needed here. */
  skip(inc: number, seq: number, hash: Buffer): void {
    this.#db.sql.prepare('DELETE FROM log WHERE inc = ?').run(inc)
    this.#heads.set(inc, { seq, hash, first: seq + 1, bytes: 0 })
    this.#setHead.run(inc, seq, hash, seq + 1, 0)
  }

  /** Takes back the entries behind `seq`; with `seq` before the first that is here, all of the log. */
  cutBack(inc: number, seq: number): void {
    const { first, bytes } = this.head(inc)
    const gone = this.bytesAfter(inc, seq)
    const hash = seq >= first ? this.hashAt(inc, seq) : undefined
    this.#db.sql.prepare('DELETE FROM log WHERE inc = ? AND seq > ?').run(inc, hash ? seq : 0)
    const next: Head = hash ? { seq, hash, first, bytes: bytes - gone } : { seq: 0, hash: Buffer.alloc(32), first: 1, bytes: 0 }
    this.#heads.set(inc, next)
    this.#setHead.run(inc, next.seq, next.hash, next.first, next.bytes)
  }

  /** Sealed bytes of the entries behind `seq`. */
  bytesAfter(inc: number, seq: number): number {
    return (this.#db.sql.prepare('SELECT ifnull(sum(length(header) + length(ops)), 0) AS n FROM log WHERE inc = ? AND seq > ?').get(inc, seq) as { n: number }).n
  }

  /** The local index of an incarnation, made if it is new. */
  index(id: Buffer, device: Buffer): number {
    const known = this.find(id)
    if (known >= 0) return known
    const idx = this.#incarnations.length
    this.#db.sql.prepare('INSERT INTO incarnation VALUES (?,?,?)').run(idx, id, device)
    this.#incarnations[idx] = id
    this.#indexes.set(id.toString('latin1'), idx)
    this.#devices[idx] = device
    return idx
  }

  /** -1 if it is unknown. */
  find(id: Buffer): number { return this.#indexes.get(id.toString('latin1')) ?? -1 }

  /** Public key of the device that writes the log of this incarnation. */
  deviceOf(index: number): Buffer { return this.#devices[index]! }

  /** All incarnations that are known, by index; 0 is the root's. */
  get incarnations(): readonly Buffer[] { return this.#incarnations }

  /** The last entry of each log, by its incarnation (as latin1). */
  headsById(): Map<string, number> {
    return new Map([...this.heads()].map(([inc, seq]) => [this.incarnationId(inc).toString('latin1'), seq]))
  }

  /** Last seq of each log. */
  heads(): Map<number, number> {
    const out = new Map<number, number>()
    for (const [inc, head] of this.#heads) out.set(inc, head.seq)
    return out
  }

  /** Reads the heads and incarnations again: a snapshot has replaced them. */
  reload(): void {
    this.#heads.clear()
    this.#incarnations.length = 0
    this.#indexes.clear()
    this.#devices.length = 0
    for (const r of this.#db.sql.prepare('SELECT inc, seq, hash, first, bytes FROM log_head').all() as ({ inc: number } & Head)[]) {
      this.#heads.set(r.inc, { seq: r.seq, hash: r.hash, first: r.first, bytes: r.bytes })
    }
    for (const r of this.#db.sql.prepare('SELECT idx, id, device FROM incarnation').all() as { idx: number; id: Buffer; device: Buffer }[]) {
      this.#incarnations[r.idx] = r.id
      this.#indexes.set(r.id.toString('latin1'), r.idx)
      this.#devices[r.idx] = r.device
    }
  }

  /** Entries from `from` on as they are stored, up to `limitBytes` but at least one. */
  stored(inc: number, from: number, limitBytes: number): { signed: Buffer; sealed: Buffer }[] {
    const out: { signed: Buffer; sealed: Buffer }[] = []
    let bytes = 0
    for (const r of this.#db.sql.prepare(`SELECT header, ops FROM log WHERE inc = ? AND seq >= ? ORDER BY seq LIMIT ${READ_ENTRIES.value}`).iterate(inc, from) as Iterable<{ header: Buffer; ops: Buffer }>) {
      bytes += r.header.length + r.ops.length
      if (out.length > 0 && bytes > limitBytes) break
      out.push({ signed: r.header, sealed: r.ops })
    }
    return out
  }

  /** What the clock of its device said at the last entry that is held; 0 without one. */
  lastClockMs(inc: number): number {
    const row = this.#db.sql.prepare('SELECT header FROM log WHERE inc = ? ORDER BY seq DESC LIMIT 1').get(inc) as { header: Buffer } | undefined
    return row ? headerIn(row.header).clockMs : 0
  }

  /** The hash of a stored entry, or of the one before the first stored entry; undefined for all others. */
  hashAt(inc: number, seq: number): Buffer | undefined {
    const row = this.#hashAt.get(inc, seq) as [Buffer] | undefined
    if (row) return row[0]
    const head = this.head(inc)
    if (seq === 0 || seq !== head.first - 1) return undefined
    const [next] = head.seq === seq ? [] : this.stored(inc, head.first, 1)
    return next ? headerIn(next.signed).previous : head.hash
  }

  /** The ops of an entry that is held and was verified when it came. */
  ops(inc: number, seq: number): Op[] {
    const row = this.#db.sql.prepare('SELECT header, ops FROM log WHERE inc = ? AND seq = ?').get(inc, seq) as { header: Buffer; ops: Buffer } | undefined
    if (!row) throw fail('STORE_DAMAGED', `log entry ${seq} of incarnation ${inc} is missing`)
    return this.#decode(headerIn(row.header), row.ops)
  }

  /** Drops the oldest entries of `inc`, up to `upTo`, until at most `keepBytes` are left; the chain's head stays. */
  truncate(inc: number, keepBytes: number, upTo = Infinity, beforeDrop?: (from: number, to: number) => void): void {
    const head = this.head(inc)
    if (head.bytes <= keepBytes) return
    const sizes = this.#db.sql.prepare('SELECT seq, length(header) + length(ops) AS n FROM log WHERE inc = ? ORDER BY seq')
    let { first, bytes } = head
    for (const r of sizes.iterate(inc) as Iterable<{ seq: number; n: number }>) {
      if (bytes <= keepBytes || r.seq === head.seq || r.seq > upTo) break
      bytes -= r.n
      first = r.seq + 1
    }
    if (first === head.first) return
    beforeDrop?.(head.first, first)
    this.dropped.keep(inc, head.first, first)
    this.#db.sql.prepare('DELETE FROM log WHERE inc = ? AND seq < ?').run(inc, first)
    const next = { ...head, first, bytes }
    this.#heads.set(inc, next)
    this.#setHead.run(inc, next.seq, next.hash, next.first, next.bytes)
  }

  /** Checks a stored entry without decrypting it: its signature, the hash of its ops, and its place in the chain. Throws EIO. */
  check(inc: number, seq: number): void {
    const row = this.#db.sql.prepare('SELECT hash, header, ops FROM log WHERE inc = ? AND seq = ?').get(inc, seq) as { hash: Buffer; header: Buffer; ops: Buffer } | undefined
    if (!row) throw fail('EIO', `log entry ${seq} is missing`)
    const header = headerIn(row.header)
    this.#verify(row.header, row.ops, header, this.deviceOf(inc))
    const head = this.head(inc)
    if (header.seq !== seq) throw fail('EIO', `log entry ${seq} has the wrong sequence number (${header.seq})`)
    if (seq > head.first && !this.hashAt(inc, seq - 1)?.equals(header.previous)) throw fail('EIO', `log entry ${seq} does not link to the previous entry`)
    if (!entryHash(row.header).equals(row.hash)) throw fail('EIO', `the hash of log entry ${seq} does not match the index`)
    if (seq === head.seq && !row.hash.equals(head.hash)) throw fail('EIO', 'the end of the log does not match the index')
  }

  /**
   * As `open`, of another device: ENOENT if it refers to incarnations that are not known here yet. `isShared`: of the log that all devices
   * share. Its entries alone tell of others' number spaces.
   */
  openForeign(signed: Buffer, sealed: Buffer, device: Buffer, isShared = false): { header: EntryHeader; ops: Op[]; context: [inc: number, seq: number][] } {
    if (signed.length <= SIGNATURE_BYTES) throw fail('EIO', 'log entry: too short')
    const header = headerIn(signed)
    if (!header.incarnations[0]?.equals(header.incarnation)) throw fail('EIO', `log entry ${header.seq}: its own incarnation is not listed first`)
    if (!isShared) for (const id of header.incarnations.slice(1)) if (this.find(id) < 0) throw fail('ENOENT', `log entry ${header.seq} refers to a log that this device does not have`)
    this.#verify(signed, sealed, header, device)
    for (const id of header.incarnations) this.index(id, device)
    return { header, ops: this.#decode(header, sealed), context: this.#contextOf(header) }
  }

  /** The context of an entry by local indexes. */
  #contextOf(header: EntryHeader): [inc: number, seq: number][] {
    return header.context.map(([index, seq]) => {
      const id = header.incarnations[index]
      if (!id) throw fail('EIO', `log entry ${header.seq}: unknown incarnation`)
      return [this.find(id), seq]
    })
  }

  /** Whether `device` has signed a header of its own. */
  isSignedBy(signed: Buffer, device: Buffer): boolean {
    if (signed.length <= SIGNATURE_BYTES) return false
    const at = signed.length - SIGNATURE_BYTES
    return this.#sealer.verify(signed.subarray(0, at), signed.subarray(at), device)
  }

  /** Verifies and decodes one entry. `numberOf` gives the index under which the inodes of an incarnation are numbered. */
  open(signed: Buffer, sealed: Buffer, device: Buffer, numberOf?: (id: Buffer) => number): { header: EntryHeader; ops: Op[] } {
    const header = headerIn(signed)
    this.#verify(signed, sealed, header, device)
    return { header, ops: this.#decode(header, sealed, numberOf) }
  }

  #verify(signed: Buffer, sealed: Buffer, header: EntryHeader, device: Buffer): void {
    const bytes = signed.subarray(0, signed.length - SIGNATURE_BYTES)
    if (!this.#sealer.verify(bytes, signed.subarray(signed.length - SIGNATURE_BYTES), device)) {
      throw fail('EIO', `log entry ${header.seq}: invalid signature`)
    }
    if (!hashOf(sealed).equals(header.opsHash)) throw fail('EIO', `log entry ${header.seq}: the operations are damaged`)
  }

  #decode(header: EntryHeader, sealed: Buffer, numberOf = (id: Buffer): number => this.find(id)): Op[] {
    const r = new Reader(this.#sealer.openOps(sealed, entryAad(header.drive, header.incarnation, header.seq)))
    const table = header.incarnations.map((id) => numberOf(id))
    const codec: InodeCodec = {
      outgoing: () => { throw new Error('reading') },
      incoming: (i) => {
        const idx = table[i]
        if (idx === undefined || idx < 0) throw fail('EIO', `log entry ${header.seq}: unknown incarnation`)
        return idx
      },
    }
    const ops: Op[] = []
    for (let i = 0; i < header.opCount; i++) ops.push(decodeOp(r, codec))
    if (r.left !== 0) throw fail('EIO', `log entry ${header.seq}: unexpected bytes after the last operation`)
    return ops
  }
}

/** The first incarnations of an index, which opening it takes for granted: the root's, and the one that `device` writes. */
export function setOwnIncarnation(db: Database, { incarnation, publicKey }: { incarnation: Buffer; publicKey: Buffer }): void {
  const insert = db.sql.prepare('INSERT INTO incarnation VALUES (?,?,?)')
  insert.run(0, Buffer.alloc(16), Buffer.alloc(32))
  insert.run(1, incarnation, publicKey)
  db.setMeta('incarnation', 1)
}
