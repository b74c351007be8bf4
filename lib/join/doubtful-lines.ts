/**
 * A restored copy of a running store recovers the lines that programs had just appended. The original has usually passed
 * them on, but in other ops and chunks, so only the bytes tell whether the drive has them. A resync cannot read, and
 * leaves such lines in a clone. This module then reads their file, and appends the lines that it lacks.
 */
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import type { DriveKeys } from '../keys/derive.js'
import { tidyingOf, type MergeFollower, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { extentsOf } from '../tree/seen-file.js'
import { LineSearch } from '../util/line-search.js'
import { clonesIn, KeptClones, placeOf, saveClones, type KeptClone, type KeptClonesHost } from '../vfs/kept-clones.js'
import { cloneFormer } from './carry-clones.js'
import type { FormerIndex } from './former-index.js'
import { ReadableContent } from './readable-content.js'
import type { Append } from './reapply-appends.js'

const READ_BYTES = 1 << 20

/** An offset in `now` before which the lines of `appends` cannot be. Older appends of others only move lines to the back. */
export function earliestOffset(old: FormerIndex, { tree }: Replica, was: Inode, now: Inode, appends: Append[]): number {
  const [ours, theirs] = [extentsOf(old.tree.rows, was, 0, 1).at(0), extentsOf(tree.rows, now, 0, 1).at(0)]
  const hash = ours && old.chunks.identity(ours.chunk)!.h
  // The others may have cut off the file's beginning.
  if (!hash || ours.coff !== theirs?.coff || !hash.equals(tree.rows.chunks.identity(theirs.chunk)!.h)) return 0
  const runs = old.tree.rows.appended.of(was.ino)
  const before = runs.find(({ op }) => op === appends[0].op.base)
  if (before) return before.off + before.len
  return runs.at(0)?.off ?? appends.reduce((size, { op }) => Math.max(0, size - op.size), was.size)
}

/** Keeps the lines of `appends` until `now` has been searched for them, from the offset `from` on. */
export function keepDoubtfulLines(
  { old, replica, keys }: { old: FormerIndex; replica: Replica; keys: DriveKeys },
  { was, now, appends, from }: { was: Inode; now: Inode; appends: Append[]; from: number },
): void {
  const clone = cloneFormer(old, replica, was, new ReadableContent(old, replica).linesOf(appends)!)
  const kept = { ...placeOf(replica.tree, now), clone: clone.ino, from }
  saveClones(replica, keys, 'doubtful_lines', [...clonesIn(replica.db, keys, 'doubtful_lines'), kept])
}

export type DoubtfulLinesHost = KeptClonesHost &
  TidyingHost & { readonly files: Files; readonly reader: Pick<ReadEngine, 'readThen'> }

export class DoubtfulLines implements MergeFollower {
  readonly #host: DoubtfulLinesHost
  readonly #clones: KeptClones

  constructor(host: DoubtfulLinesHost) {
    this.#host = host
    this.#clones = new KeptClones(host, 'doubtful_lines', (kept, clone) => this.#giveBack(kept, clone))
  }

  start(): void {
    this.#clones.start()
  }

  get #mayWrite(): boolean {
    return !this.#host.life.isClosing && tidyingOf(this.#host) === 'now'
  }

  async #giveBack(kept: KeptClone, clone: Inode): Promise<boolean> {
    const { files, posix } = this.#host
    if (!this.#mayWrite) return false
    const file = this.#clones.fileOf(kept)
    if (!file) return (await this.#clones.copy(kept, clone)) !== undefined
    // The flush of an earlier attempt may have failed.
    const dirty = files.find(file.ino)
    if (dirty) await files.flush(dirty)
    const lines = Buffer.concat(await Array.fromAsync(this.#read(clone, 0)))
    const search = new LineSearch(lines)
    for await (const part of this.#read(file, kept.from ?? 0)) if (search.take(part)) return true
    const now = this.#clones.fileOf(kept)
    if (!this.#mayWrite || !now) return false
    const open = files.open(now, true)
    try {
      await files.append(now, lines.subarray(search.foundBytes))
      posix.watchers.tell(null, (watcher) => watcher.inodeChanged(now.ino, 0, 0))
      await files.flush(open)
    } finally {
      posix.release(open, true)
    }
    return true
  }

  /** Reads the content that the file has at the start, because a merge may move its lines meanwhile. */
  async *#read(file: Inode, from: number): AsyncGenerator<Buffer> {
    const { replica, reader } = this.#host
    const { size } = file.stored
    const content = { size, extents: from < size ? replica.tree.rows.extents(file.ino, from, size) : [] }
    for (let at = from; at < size; at += READ_BYTES) {
      if (!this.#mayWrite) throw fail('EINTR', 'the drive is closing or catching up')
      yield Buffer.concat(await reader.readThen(content, at, READ_BYTES))
    }
  }
}
