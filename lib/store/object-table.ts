/**
 * Which segments lie in a back end, and under which names. Kept in the index: a segment is counted as elsewhere only in the transaction that
 * says so, and its file goes after that is durable.
 *
 *   planned   its name is chosen; the object may be there, or a part of nothing
 *   stored    the provider has confirmed it
 *   dropped   nothing needs it; it is to be removed there
 *
 * A store that never had a back end has none of this, and any dfs that knows the index opens it.
 */
import { randomBytes } from 'node:crypto'
import type { Database } from './index/database.js'
import { INDEX_VERSION, WITH_BACKEND } from './index/database.js'

export const STATES = ['planned', 'stored', 'dropped'] as const
export type ObjectState = (typeof STATES)[number]

/** `backend`: number of the back end that has it. */
export interface SegmentObject {
  name: string
  backend: number
  segment: number
  bytes: number
  state: ObjectState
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
const TAG = 'backend_tag'
const TARGET = 'backend_now'
const CACHE = 'backend_cache'

/** Bytes of the segments that lie in a back end, by number. */
export function storedSegments(db: Database): Map<number, number> {
  const stored = new Map<number, number>()
  if (hasBackend(db))
    for (const o of new ObjectTable(db).all()) if (o.state === 'stored') stored.set(o.segment, o.bytes)
  return stored
}

/** Whether two addresses mean one place. */
function isSamePlace(a: string, b: string): boolean {
  const [x, y] = [a, b].map((text) => {
    const url = new URL(text)
    // The same bucket, however it is reached.
    url.searchParams.delete('region')
    url.searchParams.sort()
    return url.href.replace(/\/+(?=\?|$)/, '')
  })
  return x === y
}

export function hasBackend(db: Database): boolean {
  return (db.getMeta('index_version') as number) >= WITH_BACKEND
}

/** For another index that takes the place of this one. */
export function carryObjects(from: Database, to: Database): void {
  if (!hasBackend(from)) return
  const [old, table] = [new ObjectTable(from), new ObjectTable(to)]
  for (const backend of old.backends()) table.setBackend(backend)
  for (const object of old.all()) table.set(object)
}

export class ObjectTable {
  readonly #db: Database

  /** Makes the tables, and keeps older programs from the store, from the transaction on that is open. */
  constructor(db: Database) {
    this.#db = db
    if (hasBackend(db)) return
    db.sql.exec(SCHEMA)
    db.setMeta('index_version', INDEX_VERSION + WITH_BACKEND)
    if (db.getMeta(TAG) === undefined) this.renewTag()
  }

  /** The first part of the names that this store gives: what begins otherwise may be another store's, too, and is not removed. */
  get tag(): string {
    return this.#db.getMeta(TAG) as string
  }

  /** The store was copied, or put back from a copy. */
  renewTag(): void {
    this.#db.setMeta(TAG, randomBytes(8).toString('hex'))
  }

  /** Says nothing of what it holds. */
  newName(): string {
    return `${this.tag}/${randomBytes(16).toString('hex')}`
  }

  all(): SegmentObject[] {
    const rows = this.#db.sql.prepare('SELECT name, backend, segment, bytes, state FROM object').all() as (Omit<
      SegmentObject,
      'state'
    > & { state: number })[]
    return rows.map((row) => ({ ...row, state: STATES[row.state] }))
  }

  set({ name, backend, segment, bytes, state }: SegmentObject): void {
    this.#db.sql
      .prepare('INSERT OR REPLACE INTO object VALUES (?,?,?,?,?)')
      .run(name, backend, segment, bytes, STATES.indexOf(state))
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

  /** Number of the back end that segments go to from now on; 0: this disk. What is not given stays. */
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
    return (this.#db.getMeta(TARGET) as number | undefined) ?? 0
  }

  /** What copies here may take. */
  get cacheBytes(): number | undefined {
    return this.#db.getMeta(CACHE) as number | undefined
  }

  deleteBackend(id: number): void {
    this.#db.sql.prepare('DELETE FROM backend WHERE id = ?').run(id)
  }

  /** No segment lies elsewhere any more: the store is as if it had never had a back end. */
  end(): void {
    this.#db.sql.exec('DROP TABLE object; DROP TABLE backend')
    this.#db.setMeta('index_version', INDEX_VERSION)
  }
}
