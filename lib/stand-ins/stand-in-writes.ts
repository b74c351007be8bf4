/** Handles a program that changes a stand-in. */
import { fail, type DfsErrorCode } from '../errors.js'
import { conflictName } from '../tree/conflict-name.js'
import { authorOf } from '../tree/inode.js'
import { hasOnlyGrown, namesOf } from './stand-in.js'
import type { FormerContentHost, StandInTable } from './stand-in-table.js'

export class StandInWrites {
  readonly #p: FormerContentHost
  readonly #table: StandInTable

  constructor(host: FormerContentHost, table: StandInTable) {
    this.#p = host
    this.#table = table
  }

  /**
   * A program opens `ino` to append to it. If it is a shown stand-in and the file has only grown since, the name goes
   * back to the file, because appends merge without a conflict. True: the name has to be looked up again.
   */
  yieldToAppend(ino: number): boolean {
    if (!this.#table.isShown(ino)) return this.#isOutdated(ino)
    const { tree } = this.#p.replica
    const [file, standIn] = [tree.get(this.#table.fileOf.get(ino)!), tree.get(ino)]
    if (!file || !standIn || !hasOnlyGrown(tree, file, standIn)) return false
    this.#table.end(file.ino)
    return true
  }

  /** Whether `ino` is a stand-in whose name has gone back to the file. Writes to that stand-in would be lost. */
  #isOutdated(ino: number): boolean {
    return !this.#table.isShown(ino) && (this.#table.fileOf.has(ino) || this.#table.ended.has(ino))
  }

  /**
   * Called before `ino` is changed on this device. If it is a stand-in, it becomes the file of its name, and the new
   * version becomes a conflict copy. Throws EROFS, ENOSPC, or EBUSY if that is not possible at the moment.
   */
  adopt(ino: number): void {
    if (this.#isOutdated(ino)) throw fail('EBUSY', 'a newer version of the file has just arrived; open it again')
    const of = this.#table.fileOf.get(ino)
    if (of === undefined) return
    const {
      posix,
      keys,
      replica: { tree, journal },
    } = this.#p
    const file = tree.get(of)
    const [first, ...others] = file ? namesOf(tree, file) : []
    const dir = first && tree.get(first.parent)
    if (!keys.canWrite) throw fail('EROFS', 'the drive is read-only on this device')
    if (!file || !dir || journal.isHeld)
      throw fail('EBUSY', 'a newer version of the file is being applied; try again in a moment')
    const { name } = first
    const aside = conflictName(
      name,
      tree.rows.author(authorOf(file)),
      file.mtime,
      (free) => tree.lookup(dir, free) !== 0,
    )
    this.#table.shown.delete(of)
    const renamed = (from: Buffer, to: Buffer) => {
      check(posix.rename(dir.ino, from, dir.ino, to, 0))
    }
    // Without this entry, the calls below treat the stand-in as an ordinary file.
    this.#table.fileOf.delete(ino)
    try {
      renamed(name, aside)
      try {
        check(posix.link(ino, dir.ino, name))
      } catch (e) {
        renamed(aside, name)
        throw e
      }
    } catch (e) {
      this.#table.shown.set(of, ino)
      this.#table.fileOf.set(ino, of)
      throw e
    }
    const isRedirected = this.#table.tracked.get(of)?.handles === 'former'
    this.#table.untrack(of)
    if (isRedirected) posix.watchers.tell(null, (w) => w.inodeChanged(of, 0, 0, true))
    posix.watchers.tell(null, (w) => w.entryChanged(dir.ino, aside))
    posix.watchers.tell(null, (w) => w.inodeChanged(ino, -1, 0))
    posix.watchers.events.rebound(dir.ino, aside)
    // Hard links stay together. Should this fail, the remaining names have the new version.
    for (const other of others) posix.watchers.tell(null, (w) => w.entryChanged(other.parent, other.name))
    for (const other of others) {
      this.#p.space.takeMeta()
      check(posix.unlink(other.parent, other.name, false))
      check(posix.link(ino, other.parent, other.name))
    }
  }
}

/** Throws if a posix call returned an error code. Any remaining work of the call is done later. */
function check(outcome: unknown): void {
  if (typeof outcome === 'string' && outcome !== '')
    throw fail(outcome as DfsErrorCode, 'cannot save the newer version of the file as a conflict copy')
}
