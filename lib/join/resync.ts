/**
 * Beginning anew in place: a device whose log others have ended, or which lacks
 * what they have dropped, takes all metadata of one of them, keeps its chunks
 * and its settings, and does again what only it had (rebase.ts).
 *
 *   taking   a second index, anew.db, is filled beside the one in use
 *   ready    closed; the index is before.db too, and anew.db takes its name
 *   rescued  what only before.db had is in the new index, durable; it goes
 *
 * A crash leaves the one index or the other, never a mixture: the name changes
 * once. Until then nothing was changed; from then on before.db stays until what
 * it had is elsewhere.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Clock, Timers } from '../clock.js'
import { fail } from '../errors.js'
import { certify } from '../keys/certificate.js'
import type { DriveKeys } from '../keys/derive.js'
import { newIncarnation, type Device } from '../keys/device.js'
import { deviceNameIn } from '../keys/device-name.js'
import { setIncarnation } from '../keys/keyfile.js'
import { Backoff } from '../util/backoff.js'
import { delay } from '../util/wait.js'
import { fsyncPath } from '../util/fsync-path.js'
import { becomeMember } from './join.js'
import { SnapshotIntake, type Linked } from '../swarm/snapshots/download.js'
import { Reader } from '../util/codec.js'
import { Forks } from '../replica/members/forks.js'
import { decodeAside } from '../log/ops.js'
import { carryPins } from '../cache/pinned-names.js'
import type { Replica } from '../replica/replica.js'
import { carryClones } from './carry-clones.js'
import { keepUnsharedFiles } from './kept-files.js'
import { rescue, rebased } from './rebase.js'
import { ChunkTable } from '../store/chunk-table.js'
import { DAMAGE_SUFFIX, forgetDamagedPages } from '../store/index/damage-notes.js'
import { Database } from '../store/index/database.js'
import type { MetaKey } from '../store/index/meta.js'
import { scopeOf, type TableOf } from '../store/index/scopes.js'
import { carryObjects } from '../store/object-table.js'
import { ChangeSet } from '../tree/changes.js'
import { treeSealer } from '../tree/sealer.js'
import { loadRecords, saveRecords } from '../membership/record-table.js'
import { activity } from '../faults/activity.js'
import { loadRivals, saveRivals } from '../membership/rival-table.js'
import type { Membership } from '../membership/membership.js'
import { copyFileSync, linkSync, renameSync, rmSync } from '../util/store-fs.js'
import type { OnProgress } from '../api.js'

const TAKEN = 'anew.db'
const BEFORE = 'before.db'
/** After a snapshot that can not be used. */
const AGAIN_MS = 5000
/** On the word of others alone a device does not begin anew again sooner, twice as long each time, at most this long: they may lie. */
const WAIT_MS = 60_000
const MAX_WAIT_MS = 3_600_000

export interface AnewParts {
  /** Empty. */
  taken: Database
  links: Linked
  membership: Membership
  keys: DriveKeys
  /** The incarnation that ends. Without it, this device's logs go on. */
  incarnation?: Buffer | undefined
  onProgress?: OnProgress | undefined
  timers: Timers
  signal: AbortSignal
  onNotice: (text: string) => void
}

/** Fills `taken` from one of the links. Rejects with EINTR when the signal comes. */
export async function resync(p: AnewParts): Promise<void> {
  for (;;) {
    await new SnapshotIntake(p.taken, p.links, p.keys, p.timers, { membership: p.membership, signal: p.signal, onNotice: p.onNotice, onProgress: p.onProgress, keepsLogs: !p.incarnation }).run()
    if (!p.incarnation || endsLog(p.taken, p.incarnation)) return
    // What this device has stated would go on to count.
    p.onNotice("the metadata received does not record this device's resync yet; requesting it again")
    await delay(p.timers, AGAIN_MS)
    if (p.signal.aborted) throw fail('EINTR', 'interrupted before another device sent the drive metadata')
  }
}

/** Whether others will not wait for an incarnation, nor count on what it said: they do not know it, or it was ended. */
function endsLog(taken: Database, incarnation: Buffer): boolean {
  if (!taken.sql.prepare('SELECT 1 FROM incarnation i JOIN log_head l ON l.inc = i.idx WHERE i.id = ?').get(incarnation)) return true
  return (taken.sql.prepare('SELECT op FROM aside').all() as { op: Buffer }[]).some((r) => decodeAside(new Reader(r.op)).logs.some((l) => l.id.equals(incarnation)))
}

/** For each table that belongs to the device, the function that copies it. */
const CARRIERS: Record<TableOf<'device'>, (old: Database, taken: Database, keys: DriveKeys) => void> = {
  chunk_inline: carryChunks,
  chunk_bad: carryChunks,
  pin: carryPins,
  pinned_name: carryPins,
  backend: carryObjects,
  object: carryObjects,
  membership: (old, taken, keys) => saveRecords(taken, loadRecords(old, keys.driveId)),
  rival: (old, taken) => saveRivals(taken, loadRivals(old)),
  fork: (old, taken) => new Forks(taken).addAll(new Forks(old).all()),
}

/** Makes `taken` the index of this device: with the chunks that are here, its settings, and an incarnation of its own, whose id it gives. Durable when it resolves. */
export async function adopt(old: Database, taken: Database, keys: DriveKeys, device: Pick<Device, 'publicKey'>, nowMs: number): Promise<Buffer> {
  taken.sql.exec('BEGIN')
  for (const carry of new Set(Object.values(CARRIERS))) carry(old, taken, keys)
  for (const [key, value] of old.sql.prepare('SELECT key, value FROM meta').raw(true).all() as [string, string | number | Buffer][]) {
    if (scopeOf(key) === 'device' && taken.getMeta(key as MetaKey) === undefined) taken.setMeta(key as MetaKey, value)
  }
  // Whoever was copied may be gone: Metadata sees to it.
  const former = old.getMeta('formerly') as Buffer | undefined
  if (former) {
    taken.setMeta('copy_of', former.subarray(-32))
    taken.setMeta('copy_ms', Math.floor(nowMs))
  }
  taken.setMeta('anew', 1)
  const isRecent = Math.abs(nowMs - ((old.getMeta('anew_at') as number | undefined) ?? 0)) < MAX_WAIT_MS
  taken.setMeta('anew_at', Math.floor(nowMs))
  // A copy that becomes a separate device must not be held back by the resyncs of its original.
  taken.setMeta('anew_times', former ? 0 : 1 + (isRecent ? (old.getMeta('anew_times') as number | undefined) ?? 0 : 0))
  taken.sql.exec('COMMIT')
  const name = deviceNameIn(old)
  const known = taken.sql.prepare('SELECT certificate FROM device WHERE key = ?').get(device.publicKey) as { certificate: Buffer } | undefined
  const certificate = known?.certificate ?? (keys.canWrite ? certify(keys, { device: device.publicKey, role: keys.kind, name }) : undefined)
  const incarnation = newIncarnation()
  await becomeMember(taken, { publicKey: device.publicKey, incarnation }, certificate)
  return incarnation
}

/**
 * Chunks that are here stay where they are, and known until gc drops them: what this device had alone may name them, or what another
 * had that was away with it.
 */
function carryChunks(old: Database, taken: Database): void {
  const chunks = new ChunkTable(taken)
  chunks.indexIds()
  const inline = old.sql.prepare('SELECT data FROM chunk_inline WHERE num = ?').raw(true)
  const insert = taken.sql.prepare('INSERT INTO chunk(num, h48, len, refs, seg, off, id, h) VALUES (?,?,?,0,?,?,?,?)')
  const insertInline = taken.sql.prepare('INSERT INTO chunk_inline VALUES (?,?)')
  const bad = new ChunkTable(old).bad
  let next = (taken.sql.prepare('SELECT ifnull(max(num), 0) + 1 AS n FROM chunk').get() as { n: number }).n
  for (const [num, seg, off, id, h48, len, h] of old.sql.prepare('SELECT num, seg, off, id, h48, len, h FROM chunk WHERE seg >= 0').raw(true).iterate() as Iterable<[number, number, number, Buffer, number, number, Buffer]>) {
    const at = chunks.findById(id)
    if (at === 0) {
      const bytes = seg === 0 ? (inline.get(num) as [Buffer] | undefined)?.[0] : undefined
      if (seg === 0 && !bytes) continue
      insert.run(next, h48, len, seg, off, id, h)
      if (bytes) insertInline.run(next, bytes)
      if (bad.has(num)) chunks.bad.add(next)
      next++
      continue
    }
    const data = seg === 0 ? (inline.get(num) as [Buffer] | undefined)?.[0] : undefined
    if (data) chunks.moveInline(at, data)
    else if (seg > 0) chunks.move(at, seg, off)
    if (bad.has(num)) chunks.bad.add(at)
  }
  chunks.flush()
}

/** Whether it was long enough ago. */
export function mayBeginResync(db: Database, nowMs: number): boolean {
  const times = (db.getMeta('anew_times') as number | undefined) ?? 0
  return times === 0 || Math.abs(nowMs - (db.getMeta('anew_at') as number)) >= Backoff.delayMs(WAIT_MS, MAX_WAIT_MS, times - 1)
}

// --- of a drive on a disk -----------------------------------------------------

export interface ResyncHost {
  dir: string
  keys: DriveKeys
  device: Device
  clock: Pick<Clock, 'nowMs'>
  timers: Timers
  membership: Membership
  life: { readonly isClosing: boolean }
}

export interface ResyncOptions {
  links: Linked
  /** As AnewParts.incarnation. */
  incarnation?: Buffer
  onNotice: (text: string) => void
  onProgress?: OnProgress
  /** Called with both indexes, right before `taken` replaces the former one. */
  complete?: (former: Database, taken: Database) => Promise<void>
  /** Throws if what came must not take the place of this device's metadata. */
  check?: (taken: Database) => void
  /** All of it is here: close the drive, and open it again. Not called while the drive is closing. */
  onReady: () => void
}

/** The metadata of others is taken in while the drive goes on, and takes the place of its own when it is closed. */
export class Resync {
  readonly #p: ResyncHost & ResyncOptions
  readonly #taken: Database
  readonly #abort = new AbortController()
  readonly #over: Promise<void>
  #isReady = false

  /** Undefined, and told, when there is no room for it. */
  static begin({ dir, keys, device, clock, timers, membership, life }: ResyncHost, options: ResyncOptions): Resync | undefined {
    const parts = { dir, keys, device, clock, timers, membership, life, ...options }
    try {
      return new Resync(parts, createTaken(parts.dir))
    } catch (e) {
      parts.onNotice(`cannot apply the metadata from other devices: ${(e as Error).message}`)
      return undefined
    }
  }

  private constructor(parts: ResyncHost & ResyncOptions, taken: Database) {
    this.#p = parts
    this.#taken = taken
    const { links, keys, membership, incarnation, timers, onNotice, onProgress, onReady } = parts
    this.#over = resync({ taken, links, keys, membership, incarnation, timers, signal: this.#abort.signal, onNotice, onProgress }).then(() => parts.check?.(taken)).then(() => {
      this.#isReady = true
      if (!parts.life.isClosing) onReady()
    }, (e: Error) => { if (!this.#abort.signal.aborted) onNotice(`cannot apply the metadata from other devices: ${e.message}`) })
  }

  get isReady(): boolean { return this.#isReady }

  /** Takes no more. */
  async end(): Promise<void> {
    this.#abort.abort()
    await this.#over
  }

  /** The store is closed but for its lock, and `isSound`: what was taken in is its index from now on. */
  async close(isSound: boolean): Promise<void> {
    const { dir, keys, device, clock } = this.#p
    this.#taken.close()
    if (!isSound) return
    if (!this.#isReady) return dropTaken(dir)
    const old = Database.open(join(dir, 'index.db'))
    const taken = Database.open(join(dir, TAKEN))
    let incarnation: Buffer | undefined
    try {
      // The index before that one still has the only copy of some changes.
      if (old.getMeta('anew') !== 1) incarnation = await adopt(old, taken, keys, device, clock.nowMs())
      if (incarnation) await this.#p.complete?.(old, taken)
    } finally {
      old.close()
      taken.close()
    }
    if (!incarnation) return dropTaken(dir)
    exchangeIndex(dir)
    await setIncarnation(join(dir, 'keys'), incarnation)
  }
}

/** The index that a resync has replaced. */
export interface FormerIndex {
  /** For messages. */
  readonly name: string
  open(): Database
  remove(): void
}

/** When a drive is opened: what only the index of before had is done again, as soon as changes can be made. What fails stays for the next time. */
export function finishResync(p: { former: FormerIndex | undefined; db: Database; replica: Replica; keys: DriveKeys; device: Pick<Device, 'publicKey'> }): void {
  const { former, db, replica, keys } = p
  if (db.getMeta('anew') !== 1) return
  // With metadata from a storage device, the log is held at first. The drive is mounted by the time that ends.
  const isLate = replica.localLog.isHeld
  replica.localLog.whenReady(() => {
    const { journal } = replica
    if (journal.stopped) return
    const before = keys.canWrite || replica.engine.ownLog ? former?.open() : undefined
    const watchAgain = activity.unwatched()
    const changes = replica.tree.rows.changes = isLate ? new ChangeSet() : null
    try {
      if (before && !keys.canWrite) keepUnsharedFiles(before, replica, keys, p.device.publicKey)
      else if (before && replica.engine.ownLog) rescue(before, replica, keys, treeSealer(keys), p.device.publicKey)
      if (before) carryClones(before, replica, keys, p.device.publicKey)
    } catch (e) {
      process.emitWarning(`cannot reapply the changes that existed only on this device (they remain in ${former!.name}): ${(e as Error).message}`)
      return
    } finally {
      watchAgain()
      before?.close()
      replica.tree.rows.changes = null
      replica.reapplied.emit(changes ?? new ChangeSet())
    }
    rebased(db)
    db.setMeta('anew', 0)
    journal.touched()
    journal.settle().then(() => former?.remove(), () => { /* stopped; every caller learns from check() */ })
  })
}

/** An empty second index in a store. */
function createTaken(dir: string): Database {
  removeIndex(join(dir, TAKEN))
  return Database.create(join(dir, TAKEN))
}

/** It is not wanted any more. */
function dropTaken(dir: string): void { removeIndex(join(dir, TAKEN)) }

/** With the store closed: what `adopt` has made is its index from here on. */
export function exchangeIndex(dir: string): void {
  const [index, taken, before] = ['index.db', TAKEN, BEFORE].map((name) => join(dir, name)) as [string, string, string]
  for (const path of [index, taken]) {
    Database.settle(path)
    rmSync(path + '-wal', { force: true })
    rmSync(path + '-shm', { force: true })
  }
  rmSync(before, { force: true })
  try { linkSync(index, before) } catch { copyFileSync(index, before) }
  fsyncPath(before)
  fsyncPath(taken)
  fsyncPath(dir)
  renameSync(taken, index)
  fsyncPath(dir)
  // Of the index before.
  for (const name of ['redo', 'intents']) rmSync(join(dir, name), { force: true })
  forgetDamagedPages(index, 'history')
}

/** When a store is opened: clears what is left of an attempt that did not come to its end. Gives the index of before, if what only it had is still to be done. */
export function formerIndexIn(dir: string, db: Database): FormerIndex | undefined {
  dropTaken(dir)
  const path = join(dir, BEFORE)
  if (!existsSync(path)) return undefined
  if (db.getMeta('anew') === 1) return { name: path, open: () => Database.open(path), remove: () => removeIndex(path) }
  removeIndex(path)
  return undefined
}

function removeIndex(path: string): void {
  for (const suffix of ['', '-wal', '-shm', DAMAGE_SUFFIX]) rmSync(path + suffix, { force: true })
}

