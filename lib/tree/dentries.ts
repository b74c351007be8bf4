/**
 * The dentry table, behind a cache. A statement that runs between two kernel requests finds the CPU caches cold, and
 * takes several times as long as one in a loop. So rows are written in batches, and a busy directory is read whole.
 *
 * Invariants:
 * - the cache has every name with an unwritten change (as 0, if it was removed);
 * - the cache has every name of the directories in `#whole`.
 */
import { knob } from '../knobs.js'
import type { Database, Statement } from '../store/index/database.js'
import { ManyRows } from '../store/index/many-rows.js'
import { KEY_BYTES, NameCache } from './name-cache.js'
import type { Named } from './undo-record.js'

/** A name and the directory that contains it. */
export interface Place {
  parent: number
  key: Buffer
  name: Buffer
  op: number
}

/** Names in the cache, which is emptied when it is full: about 4 MiB. */
const CACHED_NAMES = knob('dentries.CACHED_NAMES', 65_536)
/** Changes that are written together, in about 1 ms. */
const BATCH_ROWS = knob('dentries.BATCH_ROWS', 256)
/** The largest directory that is read whole, in about 10 ms. */
const WHOLE_NAMES = knob('dentries.WHOLE_NAMES', 16_384)
/** Reading a directory whole is first tried after this many misses, and again whenever they have doubled. */
const FIRST_MISSES = 4
/** Reading this many names at once takes about as long as one miss. */
const NAMES_A_MISS = 16

/** `name` is null for a removal. */
interface Change {
  parent: number
  key: Buffer
  name: Buffer | null
  ino: number
  op: number
}

type Row = [name: Buffer, ino: number, op: number]

export class Dentries {
  readonly #cache = new NameCache()
  readonly #whole = new Set<number>()
  /** By directory. */
  readonly #misses = new Map<number, number>()
  /** In the order in which they were made. */
  #unwritten: Change[] = []
  /** The last unwritten name of each inode. */
  readonly #lastNames = new Map<number, Change>()
  /** The row that was read last, until any name changes. The merge rules ask for a name several times for one op. */
  readonly #read = { parent: 0, key: Buffer.alloc(KEY_BYTES), row: undefined as Row | undefined }
  /** Reusable buffers for the keys of `#unwritten`. */
  readonly #keys: Buffer[] = []

  readonly #getIno: Statement
  readonly #getRow: Statement
  readonly #count: Statement
  readonly #getAll: Statement
  readonly #put: ManyRows
  readonly #delete: Statement
  readonly #list: Statement
  readonly #findIn: Statement
  readonly #findAnywhere: Statement
  readonly #findAll: Statement

  constructor({ sql }: Pick<Database, 'sql'>) {
    // Queries for many rows concatenate them, since allocating a Buffer for each value would dominate the time. `LIMIT
    // ?+0`: with a bare parameter as the limit, SQLite recompiles the statement on each run.
    const rows = (text: string): Statement => sql.prepare(text).raw(true)
    this.#getIno = sql.prepare('SELECT ino FROM dentry WHERE parent=? AND key=?').pluck()
    this.#getRow = rows('SELECT name,ino,op FROM dentry WHERE parent=? AND key=?')
    this.#count = sql.prepare('SELECT count(*) FROM (SELECT 1 FROM dentry WHERE parent=? LIMIT ?+0)').pluck()
    this.#getAll = rows(`SELECT unhex(group_concat(hex(key),'')), json_group_array(ino) FROM dentry
      WHERE parent=? AND length(key)=${KEY_BYTES}`)
    this.#put = new ManyRows(sql, 'INSERT OR REPLACE INTO dentry', 5)
    this.#delete = sql.prepare('DELETE FROM dentry WHERE parent=? AND key=?')
    this.#list = rows(`SELECT unhex(group_concat(hex(key)||hex(name),'')), json_group_array(ino),
        json_group_array(json_array(octet_length(key),octet_length(name)))
      FROM (SELECT key,name,ino FROM dentry WHERE parent=? AND key>=? ORDER BY key LIMIT ?+0)`)
    this.#findIn = sql.prepare('SELECT parent,key,name,op FROM dentry WHERE parent=? AND ino=? ORDER BY key LIMIT 1')
    this.#findAll = sql.prepare('SELECT parent,key,name,op FROM dentry WHERE ino=? ORDER BY key')
    this.#findAnywhere = sql.prepare('SELECT parent,key,name,op FROM dentry WHERE ino=? ORDER BY key LIMIT 1')
  }

  get unwrittenCount(): number {
    return this.#unwritten.length
  }

  /** The inode number under a name's key; 0 if none. */
  ino(parent: number, key: Buffer): number {
    const cached = this.#cached(parent, key)
    if (cached !== undefined) return cached
    const ino = (this.#getIno.get(parent, key) as number | undefined) ?? 0
    this.#makeRoom(1)
    this.#cache.set(parent, key, ino)
    this.#missed(parent)
    return ino
  }

  /** A name, with its inode and the op that placed it. */
  named(parent: number, key: Buffer): Named | undefined {
    const cached = this.#cached(parent, key)
    if (cached === 0) return undefined
    const change = cached && this.#unwrittenName(parent, key, cached)
    if (change) return { name: change.name!, ino: change.ino, op: change.op }
    const row = this.#row(parent, key)
    return row && { name: row[0], ino: row[1], op: row[2] }
  }

  /** Some name of `ino`, in the directory `parent` if it has one there. */
  find(parent: number, ino: number): Place | undefined {
    this.flush()
    return (this.#findIn.get(parent, ino) ?? this.#findAnywhere.get(ino)) as Place | undefined
  }

  /** All names of an inode. */
  findAll(ino: number): Place[] {
    this.flush()
    return this.#findAll.all(ino) as Place[]
  }

  isEmpty(parent: number): boolean {
    this.flush()
    return this.#count.get(parent, 1) === 0
  }

  /** At most `limit` names from `key` on, in key order. */
  list(parent: number, key: Buffer, limit: number): [key: Buffer, name: Buffer, ino: number][] {
    this.flush()
    const [bytes, inos, sizes] = this.#list.get(parent, key, limit) as [Buffer, string, string]
    const lengths = JSON.parse(sizes) as [key: number, name: number][]
    let at = 0
    const next = (length: number) => bytes.subarray(at, (at += length))
    return (JSON.parse(inos) as number[]).map((ino, i) => [next(lengths[i][0]), next(lengths[i][1]), ino])
  }

  /** Marks a new directory as fully cached: it is empty, so lookups need not query the table. */
  made(dir: number): void {
    this.#whole.add(dir)
  }

  /** `key` is copied. `name` is sealed, and must not change. */
  set(parent: number, key: Buffer, name: Buffer, ino: number, op: number): void {
    this.#change(parent, key, name, ino, op)
  }

  remove(parent: number, key: Buffer): void {
    this.#change(parent, key, null, 0, 0)
  }

  /**
   * Writes all changes into the open transaction. After an error they stay unwritten, so that the commit fails, too.
   */
  flush(): void {
    if (this.#unwritten.length === 0) return
    const values: unknown[] = []
    // Delete first, so that the new names of renames can be inserted in batches, too. The cache shows which of them
    // were removed again.
    for (const { parent, key, name, ino, op } of this.#unwritten) {
      if (!name) this.#delete.run(parent, key)
      else if (this.#cache.get(parent, key) !== 0) values.push(parent, key, name, ino, op)
    }
    this.#put.insert(values)
    this.#unwritten = []
    this.#lastNames.clear()
  }

  /** Forgets everything, unwritten changes included: the table was changed by other means. */
  clear(): void {
    this.#unwritten = []
    this.#lastNames.clear()
    this.#read.parent = 0
    this.#cache.clear()
    this.#whole.clear()
    this.#misses.clear()
  }

  #cached(parent: number, key: Buffer): number | undefined {
    return this.#cache.get(parent, key) ?? (this.#whole.has(parent) ? 0 : undefined)
  }

  #unwrittenName(parent: number, key: Buffer, ino: number): Change | undefined {
    const last = this.#lastNames.get(ino)
    if (!last || (last.parent === parent && last.key.equals(key))) return last
    return this.#unwritten.findLast((c) => c.ino === ino && c.parent === parent && c.key.equals(key))
  }

  #row(parent: number, key: Buffer): Row | undefined {
    const read = this.#read
    if (read.parent === parent && read.key.equals(key)) return read.row
    read.row = this.#getRow.get(parent, key) as Row | undefined
    // A damaged index may have keys of other lengths.
    read.parent = key.length === KEY_BYTES ? parent : 0
    key.copy(read.key)
    return read.row
  }

  #change(parent: number, key: Buffer, name: Buffer | null, ino: number, op: number): void {
    if (this.#unwritten.length === BATCH_ROWS.value) this.flush()
    this.#makeRoom(1)
    const copy = (this.#keys[this.#unwritten.length] ??= Buffer.alloc(KEY_BYTES))
    for (let i = 0; i < KEY_BYTES; i++) copy[i] = key[i]
    const change = { parent, key: copy, name, ino, op }
    this.#unwritten.push(change)
    if (name) this.#lastNames.set(ino, change)
    this.#read.parent = 0
    this.#cache.set(parent, key, ino)
  }

  #makeRoom(names: number): void {
    if (this.#cache.size + names <= CACHED_NAMES.value) return
    this.flush()
    this.clear()
  }

  /** Reads the directory whole once its misses have cost as much as that does. */
  #missed(parent: number): void {
    const misses = (this.#misses.get(parent) ?? 0) + 1
    this.#misses.set(parent, misses)
    const most = misses * NAMES_A_MISS
    if (misses < FIRST_MISSES || (misses & (misses - 1)) !== 0 || most > WHOLE_NAMES.value) return
    this.flush()
    const count = this.#count.get(parent, most + 1) as number
    if (count > most) return
    this.#makeRoom(count)
    const [keys, inos] = this.#getAll.get(parent) as [Buffer, string]
    ;(JSON.parse(inos) as number[]).forEach((ino, i) => this.#cache.set(parent, keys, ino, i * KEY_BYTES))
    this.#misses.delete(parent)
    this.#whole.add(parent)
  }
}
