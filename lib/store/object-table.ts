/**
 * Records in the index which segments are in a back end, and under which names. A segment counts as stored only from
 * the transaction that records it, and its file is removed after that transaction is durable.
 *
 *   planned   the name is chosen; the object may or may not exist
 *   stored    the provider has confirmed the object
 *   dropped   the object is no longer needed, and is to be removed from the back end
 *
 * A store that never had a back end lacks these tables, so any dfs that knows the index version can open it.
 */
import { randomBytes } from 'node:crypto'
import type { Database } from './index/database.js'
import { INDEX_VERSION, WITH_BACKEND } from './index/database.js'

export const STATES = ['planned', 'stored', 'dropped'] as const
export type ObjectState = (typeof STATES)[number]

/** `backend`: id of the back end that has the object. */
export interface SegmentObject {
  name: string
  backend: number
  segment: number
  bytes: number
  state: ObjectState
  /** A stored object that was found at a new address, and of which only the size has been checked. */
  isUnverified?: boolean
}
export interface KnownBackend {
  id: number
  address: string
  credentials: Buffer
}

const SCHEMA = `
CREATE TABLE IF NOT EXISTS backend(id INTEGER PRIMARY KEY, address TEXT NOT NULL, credentials BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS object(name TEXT PRIMARY KEY, backend INTEGER NOT NULL, segment INTEGER NOT NULL, bytes INTEGER NOT NULL, state INTEGER NOT NULL) WITHOUT ROWID;
`
/** The value of the column `state` for a stored object that is unverified. */
const UNVERIFIED = 3
const TAG = 'backend_tag'
const TARGET = 'backend_now'
const CACHE = 'backend_cache'

/** Sizes of the segments that are in a back end, by number. */
export function storedSegments(db: Database): Map<number, number> {
  const stored = new Map<number, number>()
  if (hasBackend(db))
    for (const o of new ObjectTable(db).all()) if (o.state === 'stored') stored.set(o.segment, o.bytes)
  return stored
}

/** Whether two addresses refer to the same place. */
function isSamePlace(a: string, b: string): boolean {
  const [x, y] = [a, b].map((text) => {
    const url = new URL(text)
    // The region only affects how the bucket is reached.
    url.searchParams.delete('region')
    url.searchParams.sort()
    return url.href.replace(/\/+(?=\?|$)/, '')
  })
  return x === y
}

export function hasBackend(db: Database): boolean {
  return db.getMeta('index_version')! >= WITH_BACKEND
}

/** Copies the tables to an index that replaces this one. */
export function carryObjects(from: Database, to: Database): void {
  if (!hasBackend(from)) return
  const [old, table] = [new ObjectTable(from), new ObjectTable(to)]
  for (const backend of old.backends()) table.setBackend(backend)
  for (const object of old.all()) table.set(object)
}

export class ObjectTable {
  readonly #db: Database

  /** Creates the tables in the open transaction, and raises the index version to keep older versions of dfs out. */
  constructor(db: Database) {
    this.#db = db
    if (hasBackend(db)) return
    db.sql.exec(SCHEMA)
    db.setMeta('index_version', INDEX_VERSION + WITH_BACKEND)
    if (db.getMeta(TAG) === undefined) this.renewTag()
  }

  /**
   * The prefix of the object names that this store creates. An object with another prefix may be shared with another
   * store, and is never removed.
   */
  get tag(): string {
    return this.#db.getMeta(TAG)!
  }

  /** Call when the store was copied, or restored from a copy. */
  renewTag(): void {
    this.#db.setMeta(TAG, randomBytes(8).toString('hex'))
  }

  /** The name is random, so it reveals nothing about the content. */
  newName(): string {
    return `${this.tag}/${randomBytes(16).toString('hex')}`
  }

  all(): SegmentObject[] {
    const rows = this.#db.sql.prepare('SELECT name, backend, segment, bytes, state FROM object').all() as (Omit<
      SegmentObject,
      'state'
    > & { state: number })[]
    return rows.map((row) =>
      row.state === UNVERIFIED ? { ...row, state: 'stored', isUnverified: true } : { ...row, state: STATES[row.state] },
    )
  }

  set({ name, backend, segment, bytes, state, isUnverified }: SegmentObject): void {
    this.#db.sql
      .prepare('INSERT OR REPLACE INTO object VALUES (?,?,?,?,?)')
      .run(name, backend, segment, bytes, state === 'stored' && isUnverified ? UNVERIFIED : STATES.indexOf(state))
  }

  delete(name: string): void {
    this.#db.sql.prepare('DELETE FROM object WHERE name = ?').run(name)
  }

  backends(): KnownBackend[] {
    return this.#db.sql.prepare('SELECT id, address, credentials FROM backend ORDER BY id').all() as KnownBackend[]
  }

  setBackend({ id, address, credentials }: KnownBackend): void {
    this.#db.sql.prepare('INSERT OR REPLACE INTO backend VALUES (?,?,?)').run(id, address, credentials)
  }

  /** Sets the target for segments and returns its id, or 0 for this disk. Without `cacheBytes` the limit is kept. */
  choose(backend: Omit<KnownBackend, 'id'> | null, cacheBytes?: number): number {
    const known = this.backends()
    const id = backend
      ? (known.find((b) => isSamePlace(b.address, backend.address))?.id ?? 1 + Math.max(0, ...known.map((b) => b.id)))
      : 0
    if (backend) this.setBackend({ id, ...backend })
    this.#db.setMeta(TARGET, id)
    if (cacheBytes !== undefined) this.#db.setMeta(CACHE, cacheBytes)
    return id
  }

  get target(): number {
    return this.#db.getMeta(TARGET) ?? 0
  }

  /** Size limit of the local copies. */
  get cacheBytes(): number | undefined {
    return this.#db.getMeta(CACHE)
  }

  deleteBackend(id: number): void {
    this.#db.sql.prepare('DELETE FROM backend WHERE id = ?').run(id)
  }

  /** Call when no segment is in a back end any more. The store is then as if it had never had one. */
  end(): void {
    this.#db.sql.exec('DROP TABLE object; DROP TABLE backend')
    this.#db.setMeta('index_version', INDEX_VERSION)
  }
}
