/**
 * The chunk table: which chunks are known, where their sealed bytes lie, and how
 * many extents refer to each.
 *
 * Invariant: a row says of a chunk that its sealed bytes are durable in a
 * segment, or inline in the same transaction, or not here (ELSEWHERE). `refs` equals the number of
 * extents that name the chunk once `flush` ran (before each commit); between
 * commits the differences are gathered here, since a run of random writes
 * changes one chunk's count many times.
 */
import { knob } from '../knobs.js'
import { sealedLength } from '../seal/chunk.js'
import { DamagedChunks } from './damaged-chunks.js'
import { PAGE_BYTES } from './index/connect.js'
import type { Database, Statement } from './index/database.js'
import { unlessDamaged } from './index/page-checks.js'
import { MANY_ROWS, ManyRows } from './index/many-rows.js'
import { byDelta, IS_SPARE, SpareChunks } from './spare-chunks.js'
import { RecentMap } from '../util/recent-map.js'
import { Signal } from '../util/signal.js'

/** In place of a segment: the chunk is known, and its bytes must be fetched (file/fetch.ts). */
export const ELSEWHERE = -1

export interface ChunkRow {
  num: number
  /** Plaintext bytes. */
  len: number
  /** Segment number; 0 = inline; ELSEWHERE. */
  seg: number
  /** Of the sealed bytes in the segment. */
  off: number
  h: Buffer
}

export interface NewChunk {
  id: Buffer
  h: Buffer
  len: number
  /** In a segment... */
  seg: number
  off: number
  /** ...or inline: the sealed bytes. */
  data?: Buffer
}

/**
 * From so many chunks on the indexes of `indexIds` are made when the table is opened, before anybody waits: when another device
 * joins, that would hold the loop for a second for each million chunks. A smaller drive that is alone saves their upkeep.
 */
const INDEX_EARLY_CHUNKS = knob('chunk-table.INDEX_EARLY_CHUNKS', 50_000)

/** Hashes of which it is remembered that no chunk has them: those of all flushes under way. */
const MAX_ABSENT = knob('chunk-table.MAX_ABSENT', 16_384)
/** Ids whose numbers are remembered. A chunk that is being transferred is looked up several times within moments. */
const MAX_FOUND = knob('chunk-table.MAX_FOUND', 8192)
/** The numbers in a JSON array. */
const LISTED = '(SELECT value FROM json_each(?))'

export class ChunkTable {
  /** Chunks that were found damaged: not to be deduplicated against, nor said to be here. */
  readonly bad: DamagedChunks
  /** Chunks that only the automatic history refers to. They have `refs`, but are not needed (`isNeeded`). */
  readonly spare: SpareChunks
  readonly #db: Database
  #byId: Statement | undefined
  #elsewhere: Statement | undefined
  #needed: Statement | undefined
  #countElsewhere: Statement | undefined
  #scan: Statement | undefined
  #mark: Statement | undefined
  #next: number
  readonly #deltas = new Map<number, number>()
  /** No row has one of these as its h48. */
  readonly #absent = new Set<number>()
  /** Numbers by id in latin1. */
  readonly #found = new RecentMap<string, number>(MAX_FOUND.value)
  readonly #watches = new Set<Set<number>>()
  readonly #holds = new Set<(num: number) => boolean>()
  readonly #byH: Statement
  readonly #byNum: Statement
  readonly #insert: ManyRows
  readonly #insertInline: Statement
  readonly #inline: Statement
  readonly #idOf: Statement
  readonly #addRefs: Statement
  readonly #turned: Statement
  readonly #knownOf: Statement
  readonly #remove: Statement
  readonly #removeInline: Statement
  readonly #move: Statement
  readonly #place: Statement
  readonly #use: Statement
  readonly #setLength: Statement

  constructor(db: Database) {
    const sql = db.sql
    this.#db = db
    this.bad = new DamagedChunks(db)
    this.spare = new SpareChunks(db)
    this.#next = ((sql.prepare('SELECT max(num) AS n FROM chunk').get() as { n: number | null }).n ?? 0) + 1
    if (this.#next > INDEX_EARLY_CHUNKS.value) {
      // On a full disk, or with a damaged page, the drive opens all the same.
      try { this.#makeIndexes() } catch { /* made, or told, when others join */ }
    }
    this.#byH = sql.prepare('SELECT num, h FROM chunk WHERE h48 = ?').raw(true) as Statement
    this.#byNum = sql.prepare('SELECT len, seg, off, h FROM chunk WHERE num = ?').raw(true) as Statement
    this.#insert = new ManyRows(sql, 'INSERT INTO chunk(num, h48, len, refs, seg, off, id, h)', 8)
    this.#insertInline = sql.prepare('INSERT INTO chunk_inline VALUES (?,?)')
    this.#inline = sql.prepare('SELECT data FROM chunk_inline WHERE num = ?').raw(true) as Statement
    this.#idOf = sql.prepare('SELECT id, h, len, refs, past FROM chunk WHERE num = ?').raw(true) as Statement
    this.#addRefs = sql.prepare(`UPDATE chunk SET refs = refs + ? WHERE num IN ${LISTED}`)
    this.#turned = sql.prepare(`SELECT json_group_array(json_array(refs, seg, len, num)) FROM chunk
      WHERE num IN ${LISTED} AND seg > 0 AND +refs IN (0, ?)`).pluck()
    this.#knownOf = sql.prepare('SELECT value FROM json_each(?) WHERE EXISTS (SELECT 1 FROM chunk WHERE h48 = value)').pluck()
    this.#remove = sql.prepare('DELETE FROM chunk WHERE num = ?')
    this.#removeInline = sql.prepare('DELETE FROM chunk_inline WHERE num = ?')
    this.#move = sql.prepare('UPDATE chunk SET seg = ?, off = ? WHERE num = ?')
    this.#place = sql.prepare('SELECT len, seg, off FROM chunk WHERE num = ?').raw(true) as Statement
    this.#use = sql.prepare(`SELECT len, seg, refs, ${IS_SPARE} FROM chunk WHERE num = ?`).raw(true) as Statement
    this.#setLength = sql.prepare('UPDATE chunk SET len = ? WHERE num = ?')
  }

  /** Number of the chunk whose plaintext has the keyed hash `h`; 0 if there is none. */
  findByHash(h: Buffer): number {
    const h48 = h.readUIntBE(0, 6)
    if (this.#absent.has(h48)) return 0
    const rows = this.#byH.all(h48) as [number, Buffer][]
    for (const row of rows) if (row[1].equals(h)) return row[0]
    if (rows.length === 0) this.#noteAbsent(h48)
    return 0
  }

  /** `findByHash` is about to be asked for these: one statement finds all that are new. */
  expect(chunks: readonly { h: Buffer }[]): void {
    const asked = chunks.map(({ h }) => h.readUIntBE(0, 6))
    const known = new Set(this.#knownOf.all(JSON.stringify(asked)))
    for (const h48 of asked) if (!known.has(h48)) this.#noteAbsent(h48)
  }

  #noteAbsent(h48: number): void {
    if (this.#absent.size >= MAX_ABSENT.value) this.#absent.clear()
    this.#absent.add(h48)
  }

  /** Makes chunks findable by their id, and those that are elsewhere countable: what a drive of several devices needs. */
  indexIds(): void {
    this.#makeIndexes()
    this.#byId ??= this.#db.sql.prepare('SELECT num FROM chunk WHERE substr(id,1,8) = substr(?,1,8) AND id = ?').pluck()
  }

  #makeIndexes(): void {
    this.#db.sql.exec(`CREATE INDEX IF NOT EXISTS chunk_id ON chunk(substr(id,1,8)); CREATE INDEX IF NOT EXISTS chunk_elsewhere ON chunk(num) WHERE seg = ${ELSEWHERE}`)
    // A device that has just joined lacks all chunks of the automatic history, and must not read them in every search.
    this.#db.sql.exec(`CREATE INDEX IF NOT EXISTS chunk_needed ON chunk(seg, num) WHERE seg = ${ELSEWHERE} AND refs > past`)
  }

  /** Number of the chunk with this id; 0 if it is not known. After indexIds. */
  findById(id: Buffer): number {
    const key = id.toString('latin1')
    const known = this.#found.get(key)
    if (known !== undefined) return known
    const num = this.#byId?.get(id, id) as number | undefined
    if (num === undefined) return 0
    this.#found.set(key, num)
    return num
  }

  /** Whether the chunk with this id is not needed, or it is not known. After indexIds; before, of none can it be said. */
  isUnused(id: Buffer): boolean {
    if (!this.#byId) return false
    const num = this.findById(id)
    return num === 0 || !this.identity(num)!.isNeeded
  }

  /** Chunks from `num` on that are not here. */
  elsewhere(num: number, limit: number): { num: number; id: Buffer; len: number; isNeeded: boolean }[] {
    this.#elsewhere ??= this.#db.sql.prepare(`SELECT num, id, len, refs > past FROM chunk WHERE seg = ${ELSEWHERE} AND num > ? ORDER BY num LIMIT ?+0`).raw(true) as Statement
    return (this.#elsewhere.all(num, limit) as [number, Buffer, number, number][]).map((r) => ({ num: r[0], id: r[1], len: r[2], isNeeded: r[3] === 1 }))
  }

  /** The needed chunks after `num` that are not here. */
  needed(num: number, limit: number): { num: number; id: Buffer; len: number }[] {
    this.#needed ??= this.#db.sql.prepare(`SELECT num, id, len FROM chunk WHERE seg = ${ELSEWHERE} AND refs > past AND num > ? ORDER BY num LIMIT ?+0`) as Statement
    return this.#needed.all(num, limit) as { num: number; id: Buffer; len: number }[]
  }

  /** Chunks behind `num`, in the order of their numbers, dead ones too. */
  scan(num: number, limit: number): { num: number; id: Buffer; len: number; seg: number; isNeeded: boolean }[] {
    this.#scan ??= this.#db.sql.prepare('SELECT num, id, len, seg, refs > past FROM chunk WHERE num > ? ORDER BY num LIMIT ?').raw(true) as Statement
    return (this.#scan.all(num, limit) as [number, Buffer, number, number, number][]).map((r) => ({ num: r[0], id: r[1], len: r[2], seg: r[3], isNeeded: r[4] === 1 }))
  }

  /** Where nothing is counted, since nothing can be read: marks that nobody needs a chunk, or takes that back. False: it was so. */
  mark(num: number, isDead: boolean): boolean {
    this.#mark ??= this.#db.sql.prepare('UPDATE chunk SET refs = ? WHERE num = ? AND refs <> ?')
    const refs = isDead ? 0 : 1
    return this.#mark.run(refs, num, refs).changes > 0
  }

  /** Those behind `num` that nobody needs, in the order of their numbers. */
  dead(num: number, limit: number): { num: number; id: Buffer }[] {
    return this.#db.sql.prepare('SELECT num, id FROM chunk WHERE refs = 0 AND num > ? ORDER BY num LIMIT ?').all(num, limit) as { num: number; id: Buffer }[]
  }

  get deadCount(): number { return this.#db.sql.prepare('SELECT count(*) FROM chunk WHERE refs = 0').pluck().get() as number }

  /** The greatest number; 0: there is none. */
  get last(): number { return this.#next - 1 }

  /** Damaged ones that are not dead. */
  damaged(): number[] {
    return [...this.bad].filter((num) => this.identity(num)?.isNeeded)
  }

  /** How many are not here, or damaged; dead ones that are still to be dropped among them. Cheap: counts an index. */
  get lackedCount(): number {
    this.#countElsewhere ??= this.#db.sql.prepare(`SELECT count(*) FROM chunk WHERE seg = ${ELSEWHERE}`).pluck()
    const bad = this.spare.isInUse ? this.damaged().length : this.bad.size
    // The chunks on a damaged page are lacking too.
    return (unlessDamaged(() => (this.#countElsewhere!.get() as number) - this.spare.totals.elsewhere) ?? 1) + bad
  }

  /** Some that are not here, or damaged, and not dead. */
  lacking(limit: number): { id: Buffer; len: number }[] {
    // One text for all rows: a buffer from SQLite for each id takes several times as long.
    const all = this.#db.sql.prepare(`SELECT json_group_array(json_array(hex(id), len)) FROM (SELECT id, len FROM chunk WHERE seg = ${ELSEWHERE} AND refs > past LIMIT ?+0)`).pluck().get(limit) as string
    const rows = (JSON.parse(all) as [string, number][]).map(([id, len]): { id: Buffer; len: number } => ({ id: Buffer.from(id, 'hex'), len }))
    return [...rows, ...this.damaged().slice(0, limit - rows.length).map((num) => this.identity(num)!)]
  }

  /** The number and size of the chunks that `lacking` would return. Reading their ids takes ten times as long. */
  countLacking(limit: number): { chunks: number; bytes: number } {
    const [chunks, bytes] = this.#db.sql.prepare(`SELECT count(*), total(len) FROM (SELECT len FROM chunk WHERE seg = ${ELSEWHERE} AND refs > past LIMIT ?+0)`).raw(true).get(limit) as [number, number]
    const damaged = this.damaged().slice(0, limit - chunks)
    return { chunks: chunks + damaged.length, bytes: damaged.reduce((sum, num) => sum + this.placeOf(num)!.len, bytes) }
  }

  get(num: number): ChunkRow | undefined {
    const row = this.#byNum.get(num) as [number, number, number, Buffer] | undefined
    return row && { num, len: row[0], seg: row[1], off: row[2], h: row[3] }
  }

  /** As `get`, without the hash, which takes most of the time. */
  placeOf(num: number): Pick<ChunkRow, 'len' | 'seg' | 'off'> | undefined {
    const row = this.#place.get(num) as [number, number, number] | undefined
    return row && { len: row[0], seg: row[1], off: row[2] }
  }

  /** Whether the sealed bytes of a chunk can be expected where the row says. */
  isThere(num: number, store: { holds(segment: number, offset: number, length: number): boolean }): boolean {
    const row = this.placeOf(num)
    if (!row || this.bad.has(num)) return false
    return row.seg === 0 || store.holds(row.seg, row.off, sealedLength(row.len))
  }

  identity(num: number): { id: Buffer; h: Buffer; len: number; refs: number; isNeeded: boolean } | undefined {
    const row = this.#idOf.get(num) as [Buffer, Buffer, number, number, number] | undefined
    if (!row) return undefined
    const refs = row[3] + (this.#deltas.get(num) ?? 0)
    return { id: row[0], h: row[1], len: row[2], refs, isNeeded: refs > row[4] + this.spare.pending(num) }
  }

  /** The sealed bytes of an inline chunk. */
  inlineData(num: number): Buffer | undefined {
    return (this.#inline.get(num) as [Buffer] | undefined)?.[0]
  }

  /** Adds a chunk; its refs follow from the extents. */
  add(chunk: NewChunk): number {
    const num = this.#next++
    const h48 = chunk.h.readUIntBE(0, 6)
    this.#absent.delete(h48)
    this.#insert.insert([num, h48, chunk.len, 1, chunk.seg, chunk.off, chunk.id, chunk.h])
    if (this.#byId) this.#found.set(chunk.id.toString('latin1'), num)
    if (chunk.data) this.#keepInline(num, chunk.data)
    else if (chunk.seg > 0) this.stored.emit(num)
    else if (chunk.seg === ELSEWHERE) this.ownShare?.named(num, chunk.id)
    // The row counts one, which the extent to come makes true: no second write, nor a visit to the index of the dead.
    this.#deltas.set(num, -1)
    return num
  }

  /** Chunks in segments that ops are about to name: adds and numbers as many of them as is quicker together. */
  addMany(chunks: readonly (NewChunk & { num: number })[]): void {
    const batch: (NewChunk & { num: number })[] = []
    let values: unknown[] = []
    for (const chunk of chunks) {
      const h48 = chunk.h.readUIntBE(0, 6)
      if (chunk.num > 0 || chunk.seg <= 0 || !this.#absent.delete(h48)) continue
      values.push(this.#next + batch.length, h48, chunk.len, 1, chunk.seg, chunk.off, chunk.id, chunk.h)
      if (batch.push(chunk) < MANY_ROWS.value) continue
      this.#insert.insert(values)
      values = []
      for (const added of batch.splice(0)) {
        added.num = this.#next++
        this.#deltas.set(added.num, -1)
        this.stored.emit(added.num)
      }
    }
    for (const { h } of batch) this.#noteAbsent(h.readUIntBE(0, 6))
  }

  /** Notes the chunks that something comes to name from now on, until `stop`. */
  watch(): { named: ReadonlySet<number>; stop(): void } {
    const named = new Set<number>()
    this.#watches.add(named)
    return { named, stop: () => void this.#watches.delete(named) }
  }

  /** Keeps these chunks from garbage collection even if nothing refers to them, until the result is called. */
  hold(isHeld: (num: number) => boolean): () => void {
    this.#holds.add(isHeld)
    return () => void this.#holds.delete(isHeld)
  }

  isHeld(num: number): boolean {
    for (const isHeld of this.#holds) if (isHeld(num)) return true
    return false
  }

  /** Something names `num` now: an extent, or an entry that cannot be read here. */
  noteNamed(num: number): void { for (const named of this.#watches) named.add(num) }

  /** An extent that names `num` came (+1) or went (-1). */
  ref(num: number, delta: number): void {
    if (delta > 0) this.noteNamed(num)
    this.#deltas.set(num, (this.#deltas.get(num) ?? 0) + delta)
  }

  /** Before each commit. */
  flush(): void {
    for (const num of this.bad.flush()) this.#follow(num)
    this.spare.flush(this.#deltas, () => this.#writeRefs())
  }

  #writeRefs(): void {
    if (this.#deltas.size === 0) return
    for (const [delta, nums] of byDelta(this.#deltas)) {
      const list = JSON.stringify(nums)
      this.#addRefs.run(delta, list)
      // These had references before or have some now, and not both.
      const turned = JSON.parse(this.#turned.get(list, delta) as string) as [refs: number, seg: number, len: number, num: number][]
      for (const [refs, seg, len, num] of turned) this.useChanged.emit(seg, len, refs > 0, num)
    }
    this.#deltas.clear()
  }

  /** A chunk that is damaged is lacked like one that is elsewhere. */
  #follow(num: number): void {
    if (!this.ownShare) return
    const row = this.get(num)
    if (!row) return
    if (this.bad.has(num)) this.ownShare.named(num, this.identity(num)!.id)
    else if (row.seg !== ELSEWHERE) this.ownShare.came(num)
  }

  /** Follows which chunks are elsewhere or damaged that are to be here (placement/own-share.ts). */
  ownShare: { named(num: number, id: Buffer): void; came(num: number): void } | null = null

  /** Told of chunks that lie in a segment now. */
  readonly stored = new Signal<[num: number]>()

  /** Told when the last reference to a chunk in a segment has gone, it has one again, or it moves there without one. */
  readonly useChanged = new Signal<[seg: number, len: number, isUsed: boolean, num: number]>()

  /** Told of a chunk whose row is about to go. */
  readonly removing = new Signal<[num: number]>()

  /** Told of chunks that are no more. */
  readonly removed = new Signal<[num: number]>()

  /** Told when sealed bytes have moved. */
  readonly moved = new Signal()

  /** Other sealed bytes came (seg > 0), or they went (ELSEWHERE). */
  move(num: number, seg: number, off: number): void {
    this.bad.mended(num)
    this.relocate(num, seg, off)
  }

  /** The same sealed bytes lie elsewhere in the store now (compaction, from inline into a segment), damaged or not. */
  relocate(num: number, seg: number, off: number): void {
    this.moved.emit()
    const [len, from, refs, isSpare] = (this.#use.get(num) ?? []) as number[]
    this.#move.run(seg, off, num)
    if (isSpare) this.spare.moved(len!, from!, seg)
    if (seg > 0 && refs === 0) this.useChanged.emit(seg, len!, false, num)
    if (from === 0 || seg === 0) this.#removeInline.run(num)
    if (this.bad.has(num)) return
    if (seg !== ELSEWHERE) this.ownShare?.came(num)
    else if (this.ownShare) {
      const known = this.identity(num)
      if (known) this.ownShare.named(num, known.id)
    }
  }

  /** The sealed bytes, which were lost or not here, came as small content. */
  moveInline(num: number, data: Buffer): void {
    this.move(num, 0, 0)
    this.#keepInline(num, data)
  }

  #keepInline(num: number, data: Buffer): void {
    this.#insertInline.run(num, data)
    // A row that is larger than half a page has a page to itself.
    this.#db.inlinedBytes += data.length + Math.min(data.length, PAGE_BYTES / 2)
  }

  /** Its plaintext bytes, where they were not known (0): on a device that cannot read. */
  setLength(num: number, len: number): void {
    this.#setLength.run(len, num)
  }

  remove(num: number): void {
    this.removing.emit(num)
    this.ownShare?.came(num)
    this.bad.delete(num)
    this.#remove.run(num)
    this.#found.clear()
    this.#removeInline.run(num)
    this.removed.emit(num)
  }
}
