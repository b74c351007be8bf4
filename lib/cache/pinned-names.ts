/**
 * The paths that the user has pinned on this device, and the inodes that they currently resolve to.
 *
 * A pin belongs to its path, so it covers whatever is saved or created there, and it remains while the path is vacant.
 * When a pinned file or directory is moved and nothing takes its place, the new path is pinned too. If the old path is
 * reused within SAVE_MS, the move was the first step of a save (`mv file file~`), and the second pin is removed.
 *
 * Paths are stored encrypted, like all names.
 */
import type { Timers } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { convertInodePins } from '../migrations/inode-pins.js'
import { ValueSealer } from '../seal/value.js'
import type { Database } from '../store/index/database.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'

const SAVE_MS = 60_000
const SEAL_CONTEXT = Buffer.from('pinned path')
/** The table `pin` holds the inode pins of older releases. They are converted to paths when the store is opened. */
const TABLES = `
  CREATE TABLE IF NOT EXISTS pinned_name(id INTEGER PRIMARY KEY, path BLOB NOT NULL, ino INTEGER NOT NULL);
  CREATE TABLE IF NOT EXISTS pin(ino INTEGER PRIMARY KEY)`

export interface PinnedNamesHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly tree: Tree
  readonly timers: Pick<Timers, 'nowMs'>
  readonly journal: { touched(kind?: 'derived'): void }
  readonly posix: { readonly holders: Set<(ino: number) => boolean>; forget(ino: number): void }
}

export interface Entry {
  parent: Inode
  name: Buffer
}

interface Pin {
  readonly id: number
  /** From the root, without symlinks, as latin1 so that any bytes fit. The root is ''. */
  readonly path: string
  /** The inode that the path resolved to at the last refresh, or 0 if there was none. */
  ino: number
  /** The pin that was created when the inode moved away from this path, and the time of that move. */
  moved?: { to: Pin; atMs: number } | undefined
}

export class PinnedNames {
  readonly #host: PinnedNamesHost
  readonly #sealer: ValueSealer
  readonly #pins = new Map<string, Pin>()
  #inodes = new Set<number>()

  constructor(host: PinnedNamesHost) {
    this.#host = host
    this.#sealer = new ValueSealer(host.keys)
    const { sql } = host.db
    sql.exec(TABLES)
    const rows = sql.prepare('SELECT id, path, ino FROM pinned_name').raw(true).all() as [number, Buffer, number][]
    for (const [id, sealed, ino] of rows) {
      const path = this.#open(sealed)
      if (path !== undefined) this.#pins.set(path, { id, path, ino })
    }
    if (convertInodePins(sql, (ino) => this.#pinLastPath(ino))) host.journal.touched('derived')
    this.#collectInodes()
    // An inode that was moved and then replaced records where it went, so it must not be reaped before `refresh`.
    host.posix.holders.add((ino) => this.#inodes.has(ino))
  }

  get isEmpty(): boolean {
    return this.#pins.size === 0
  }

  /** Sorted, and as text for people. */
  get paths(): string[] {
    return [...this.#pins.keys()].sort().map((path) => Buffer.from(path || '/', 'latin1').toString())
  }

  /** The inodes that the paths resolved to at the last refresh. */
  get inodes(): ReadonlySet<number> {
    return this.#inodes
  }

  /** Pins the path of `inode`. For a file with several names, `entry` says which one. */
  add(inode: Inode, entry?: Entry): void {
    const own = entry && inode.isFile ? entry : undefined
    const above = this.#pathOf(own?.parent ?? inode)
    if (above === undefined) return
    const path = own ? `${above}/${own.name.toString('latin1')}` : above
    const known = this.#pins.get(path)
    // The pin is now explicit, so it must stay even if a move created it.
    if (known) for (const pin of this.#pins.values()) if (pin.moved?.to === known) pin.moved = undefined
    const { ino } = known ?? this.#insert(path)
    if (ino !== 0) this.#inodes.add(ino)
  }

  /** Removes all pins on an inode, or the pin on a vacant path. Returns false if there was none. */
  remove(target: Inode | Buffer[]): boolean {
    const found = Array.isArray(target)
      ? [this.#pins.get(target.map((name) => `/${name.toString('latin1')}`).join(''))].filter((pin) => pin?.ino === 0)
      : [...this.#pins.values()].filter((pin) => pin.ino === target.ino)
    for (const pin of found) this.#delete(pin!)
    this.#collectInodes()
    return found.length > 0
  }

  /** Resolves all paths again, and follows inodes that have moved. */
  refresh(): void {
    const { db, journal, posix, timers } = this.#host
    const released: number[] = []
    for (const pin of [...this.#pins.values()]) {
      const ino = this.#lookup(pin.path)
      if (ino === pin.ino || this.#pins.get(pin.path) !== pin) continue
      if (ino === 0) this.#follow(pin)
      else {
        if (pin.moved && timers.nowMs() - pin.moved.atMs < SAVE_MS) this.#delete(pin.moved.to)
        pin.moved = undefined
      }
      released.push(pin.ino)
      pin.ino = ino
      db.sql.prepare('UPDATE pinned_name SET ino = ? WHERE id = ?').run(ino, pin.id)
    }
    if (released.length === 0) return
    journal.touched('derived')
    const before = this.#inodes
    this.#collectInodes()
    for (const ino of before) if (!this.#inodes.has(ino)) posix.forget(ino)
  }

  /** The path of `pin` has become vacant: pins the path that its inode went to. */
  #follow(pin: Pin): void {
    const path = this.#lastPathOf(pin.ino)
    if (path === undefined || this.#pins.has(path) || this.#lookup(path) === 0) return
    pin.moved = { to: this.#insert(path), atMs: this.#host.timers.nowMs() }
  }

  #pinLastPath(ino: number): void {
    const path = this.#lastPathOf(ino)
    if (path !== undefined && !this.#pins.has(path)) this.#insert(path)
  }

  #insert(path: string): Pin {
    const ino = this.#lookup(path)
    const sealed = this.#sealer.sealValue('meta', SEAL_CONTEXT, Buffer.from(path, 'latin1'))
    const row = this.#host.db.sql.prepare('INSERT INTO pinned_name(path, ino) VALUES (?,?)').run(sealed, ino)
    const pin = { id: Number(row.lastInsertRowid), path, ino }
    this.#pins.set(path, pin)
    return pin
  }

  #delete(pin: Pin): void {
    if (this.#pins.get(pin.path) !== pin) return
    this.#pins.delete(pin.path)
    this.#host.db.sql.prepare('DELETE FROM pinned_name WHERE id = ?').run(pin.id)
  }

  /** A damaged row must not keep the store from opening. */
  #open(sealed: Buffer): string | undefined {
    try {
      return this.#sealer.openValue('meta', SEAL_CONTEXT, sealed).toString('latin1')
    } catch {
      process.emitWarning('ignoring a damaged pin; check your pins with dfs status PATH')
      return undefined
    }
  }

  #collectInodes(): void {
    this.#inodes = new Set([...this.#pins.values()].map((pin) => pin.ino))
    this.#inodes.delete(0)
  }

  /** The inode at `path`, or 0. */
  #lookup(path: string): number {
    const { tree } = this.#host
    let inode = tree.get(ROOT_INO)
    for (const name of path.split('/').slice(1)) {
      const ino = inode?.isDir ? tree.lookup(inode, Buffer.from(name, 'latin1')) : 0
      inode = ino === 0 ? undefined : tree.get(ino)
    }
    return inode?.ino ?? 0
  }

  #pathOf(inode: Inode | undefined): string | undefined {
    const { tree } = this.#host
    const seen = new Set<number>()
    let path = ''
    for (let at = inode; at && at.nlink > 0 && !seen.has(at.ino);) {
      if (at.ino === ROOT_INO) return path
      seen.add(at.ino)
      const place = tree.rows.findName(at.parent, at.ino)
      if (!place) break
      path = `/${tree.openName(place.key, place.name).toString('latin1')}${path}`
      at = tree.get(place.parent)
    }
    return undefined
  }

  /** The path of an inode or, if it has been unlinked, its last path. */
  #lastPathOf(ino: number): string | undefined {
    const { tree } = this.#host
    const grave = tree.rows.orphan(ino)
    if (!grave) return this.#pathOf(tree.get(ino))
    const above = grave.parent === 0 ? undefined : this.#pathOf(tree.get(grave.parent))
    return above === undefined ? undefined : `${above}/${tree.openName(grave.key, grave.name).toString('latin1')}`
  }
}

/** Copies the pins of the index `old` to `taken`, which replaces it and numbers its inodes differently. */
export function carryPins(old: Database, taken: Database): void {
  const has = (table: string) => old.sql.prepare('SELECT 1 FROM sqlite_master WHERE name = ?').get(table) !== undefined
  const logsOf = (db: Database) =>
    db.sql.prepare('SELECT idx, hex(id) FROM incarnation').raw(true).all() as [number, string][]
  const idOf = new Map(logsOf(old))
  const indexOf = new Map(logsOf(taken).map(([index, id]) => [id, index]))
  const renumbered = (ino: number): number => {
    const index = ino < INO_HIGH ? 0 : indexOf.get(idOf.get(Math.floor(ino / INO_HIGH)) ?? '')
    return index === undefined ? 0 : index * INO_HIGH + (ino % INO_HIGH)
  }
  taken.sql.exec(TABLES)
  if (has('pinned_name')) {
    const insert = taken.sql.prepare('INSERT INTO pinned_name(path, ino) VALUES (?,?)')
    const rows = old.sql.prepare('SELECT path, ino FROM pinned_name').raw(true).all() as [Buffer, number][]
    for (const [path, ino] of rows) insert.run(path, renumbered(ino))
  }
  if (has('pin')) {
    const insert = taken.sql.prepare('INSERT OR IGNORE INTO pin VALUES (?)')
    for (const ino of old.sql.prepare('SELECT ino FROM pin').pluck().all() as number[]) insert.run(renumbered(ino))
  }
}
