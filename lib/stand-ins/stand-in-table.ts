/** The tracked files and their stand-ins, and the steps between the states that former-content.ts describes. */
import type { Timers } from '../clock.js'
import type { Files } from '../file/files.js'
import type { Posix } from '../vfs/posix.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { copyAttributes } from '../tree/clone.js'
import { authorOf, type Inode } from '../tree/inode.js'
import { RecentMap } from '../util/recent-map.js'
import type { Warnings } from '../util/warnings.js'
import type { Cache } from '../cache/cache.js'
import type { PeerStatus } from '../api.js'
import type { Replica } from '../replica/replica.js'
import { createStandIn, hasNewContent, isTemporary, namesOf } from './stand-in.js'
import type { TrackedFile } from './tracked-file.js'
import type { Tasks } from '../faults/tasks.js'

/** Removed stand-ins are remembered, because the kernel may still have their names cached. */
const MAX_ENDED = 16_384

export interface FormerContentHost {
  readonly tasks: Tasks
  readonly db: Database
  readonly chunks: ChunkTable
  readonly files: Files
  readonly space: { takeMeta(): void }
  readonly posix: Posix
  readonly replica: Replica
  readonly timers: Timers
  readonly warnings: Warnings
  readonly keys: { readonly canWrite: boolean }
  readonly cache: Pick<Cache, 'keepsEverything' | 'roomBytes' | 'pins'>
  /** Connected devices. */
  readonly connection: {
    readonly network: { peers(): PeerStatus[]; indirect(): { device: string; isDialable: boolean }[] } | null
  }
}

export class StandInTable {
  readonly #p: FormerContentHost
  readonly tracked = new Map<number, TrackedFile>()
  /** Tracked files that have changed since they were last checked. */
  readonly changed = new Set<number>()
  /** `shown` maps a file to its shown stand-in. `fileOf` maps every stand-in to its file. */
  readonly shown = new Map<number, number>()
  readonly fileOf = new Map<number, number>()
  readonly ended = new RecentMap<number, true>(MAX_ENDED)
  /** The sum of `TrackedFile.reservedBytes`. */
  reservedBytes = 0

  constructor(host: FormerContentHost) {
    this.#p = host
  }

  isShown(ino: number): boolean {
    const of = this.fileOf.get(ino)
    return of !== undefined && this.shown.get(of) === ino
  }

  warn(): void {
    const {
      warnings,
      replica: { tree },
    } = this.#p
    const [ino] = this.shown.keys()
    const first = ino === undefined ? undefined : tree.get(ino)
    if (!first) return warnings.clear('former')
    const place = tree.rows.findName(first.parent, first.ino)
    const name = place ? tree.openName(place.key, place.name).toString() : ''
    const author = tree.rows.author(authorOf(first)) || 'another device'
    const what =
      this.shown.size === 1
        ? `"${name}" shows its old contents`
        : `${this.shown.size} files, including "${name}", show their old contents`
    warnings.set('former', `${what} on this device: the newer data exists only on ${author}, which is not connected`)
  }

  reserve(t: TrackedFile, bytes: number): void {
    this.reservedBytes += bytes - t.reservedBytes
    t.reservedBytes = bytes
  }

  /** Creates the stand-in. If the former version is unknown, incomplete or too large, untracks and returns false. */
  keep(inode: Inode, t: TrackedFile): boolean {
    const { replica } = this.#p
    // A stand-in for the beginning of an upload would make a device with a share fetch all the rest.
    const isUpload = t.isBeginningOf(replica.tree, inode) && isTemporary(replica.tree, inode)
    const standIn = isUpload ? undefined : createStandIn(replica, inode, t.source)
    if (!standIn) {
      this.untrack(inode.ino)
      return false
    }
    t.standIn = standIn.ino
    this.fileOf.set(standIn.ino, inode.ino)
    this.store(inode.ino, standIn.ino)
    // A cache learns of it at its next scan, before it evicts anything.
    if (!this.#p.cache.keepsEverything) this.#p.cache.pins.changed()
    return true
  }

  /** A stand-in has the permissions that its file has now, so that a file that was made private stays private. */
  followAttributes(file: Inode, t: TrackedFile): void {
    const { tree, journal } = this.#p.replica
    const standIn = t.standIn === 0 ? undefined : tree.get(t.standIn)
    if (!standIn || !copyAttributes(tree, file, standIn)) return
    journal.touched()
    this.#p.posix.watchers.tell(null, (w) => w.inodeChanged(standIn.ino, -1, 0))
  }

  store(ino: number, standIn: number): void {
    this.#p.db.sql.prepare('INSERT OR REPLACE INTO former VALUES (?,?)').run(ino, standIn)
    this.#p.replica.journal.touched()
  }

  /** Makes the name resolve to the stand-in, or to the file itself. */
  show(file: Inode, t: TrackedFile, isShown: boolean): void {
    if (this.shown.has(file.ino) === isShown) return
    const {
      posix,
      replica: { tree },
    } = this.#p
    const wasFormer = !isShown && t.handles === 'former'
    if (isShown) {
      this.shown.set(file.ino, t.standIn)
      // A program that has read part of the new version must not continue reading the former one.
      if (t.handles === 'reading' && hasNewContent(tree, file, t.standIn)) t.handles = 'none'
      if (t.handles !== 'none') t.handles = 'former'
    } else this.shown.delete(file.ino)
    for (const { parent, name } of namesOf(tree, file)) posix.watchers.tell(null, (w) => w.entryChanged(parent, name))
    if (!isShown) posix.watchers.events.written(file.ino, t.standIn)
    if (!wasFormer && t.handles !== 'former') return
    const formerSize = tree.get(t.standIn)?.size ?? 0
    tree.rows.contentChanges(file.ino)
    const isShorter = isShown ? formerSize < file.size : file.size < formerSize
    posix.watchers.tell(null, (w) => w.inodeChanged(file.ino, 0, 0, isShorter))
  }

  /** Stops tracking a file. The caller takes ownership of its stand-in, if it has one. */
  untrack(ino: number): void {
    const {
      cache,
      db,
      replica: { tree, journal },
    } = this.#p
    const t = this.tracked.get(ino)
    if (!t) return
    const inode = tree.get(ino)
    if (inode) this.show(inode, t, false)
    this.shown.delete(ino)
    this.tracked.delete(ino)
    this.changed.delete(ino)
    this.reserve(t, 0)
    if (t.standIn === 0) return
    this.fileOf.delete(t.standIn)
    db.sql.prepare('DELETE FROM former WHERE ino = ?').run(ino)
    journal.touched()
    if (!cache.keepsEverything) cache.pins.changed()
  }

  /** Stops tracking a file, and removes its stand-in. */
  end(ino: number): void {
    const standIn = this.tracked.get(ino)?.standIn
    this.untrack(ino)
    if (!standIn) return
    this.ended.set(standIn, true)
    this.#p.posix.forget(standIn)
  }
}
