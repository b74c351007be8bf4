/**
 * Decides what a resync can copy of a former file (rebase.ts). The file may refer to chunks that this device never had
 * and that the other devices have dropped since. A copy that included them could not be read.
 */
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { Inode } from '../tree/inode.js'
import { endOf, lengthOf } from '../tree/repack.js'
import type { Extent } from '../tree/rows.js'
import { extentsOf, slice } from '../tree/seen-file.js'
import type { FormerIndex } from './former-index.js'
import type { Append } from './reapply-appends.js'

export interface Content {
  size: number
  extents: Extent[]
}

export class ReadableContent {
  readonly #old: FormerIndex
  readonly #replica: Replica

  constructor(old: FormerIndex, replica: Replica) {
    this.#old = old
    this.#replica = replica
  }

  /**
   * The content to copy. `appends` are this device's appends, if it changed the file in no other way. If the content
   * before them is gone, they are copied alone, and `isPart` is set.
   */
  of(was: Inode, appends: readonly Append[]): { content: Content; isPart: boolean } {
    const content = this.#withoutAbsentLines(was)
    const lines = appends.length > 0 && this.#isAnyGone(content.extents) ? this.linesOf(appends) : undefined
    return { content: lines ?? content, isPart: lines !== undefined }
  }

  /**
   * Omits recently appended lines whose content is not here. Their writer still has them in its own file, or has
   * removed them and may drop their chunks at any moment.
   */
  #withoutAbsentLines(was: Inode): Content {
    const { rows } = this.#old.tree
    // A repair also copies from a damaged index.
    const extents = rows.allExtents(was.ino).filter(({ chunk }) => this.#old.chunks.placeOf(chunk))
    const absent = rows.appended
      .of(was.ino)
      .filter(({ off, len }) => slice(extents, off, off + len).some(this.#isAbsent))
    const kept: Extent[][] = []
    let [from, size] = [0, 0]
    for (const { off, len } of [...absent, { off: was.size, len: 0 }]) {
      kept.push(slice(extents, from, off, size))
      size += off - from
      from = off + len
    }
    return { size, extents: kept.flat() }
  }

  /**
   * The content of `was`, which this device has made from the version that `now` still has. A part that it has neither
   * written nor stored may have been repacked elsewhere, and is then taken from `now`. Such chunks get negative numbers.
   */
  over(was: Inode, now: Inode, clonedChunks: ReadonlySet<number>): Content {
    const extents = this.#old.tree.rows.allExtents(was.ino).flatMap((extent) => {
      if (!this.#isAnyGone([extent]) || clonedChunks.has(extent.chunk)) return extent
      const theirs = extentsOf(this.#replica.tree.rows, now, extent.off, endOf(extent))
      return lengthOf(theirs) === extent.len ? theirs.map((one) => ({ ...one, chunk: -one.chunk })) : extent
    })
    return { size: was.size, extents }
  }

  /** Whether a part of the file is neither on this device, nor in the other devices' files or history. */
  isPurged(was: Inode): boolean {
    const { chunks } = this.#replica.tree.rows
    return this.#old.tree.rows.allExtents(was.ino).some(({ chunk }) => {
      const row = this.#old.chunks.get(chunk)
      return row?.seg === ELSEWHERE && !chunks.identity(chunks.findByHash(row.h))?.refs
    })
  }

  readonly #isAbsent = ({ chunk }: Extent): boolean => this.#old.chunks.get(chunk)!.seg === ELSEWHERE

  #isAnyGone(extents: readonly Extent[]): boolean {
    const { chunks } = this.#replica.tree.rows
    return extents.some(({ chunk }) => {
      const { seg, h } = this.#old.chunks.get(chunk)!
      return seg === ELSEWHERE && !chunks.identity(chunks.findByHash(h))?.isNeeded
    })
  }

  /** The appended data alone. Undefined if the former index no longer has it. */
  linesOf(appends: readonly Append[]): Content | undefined {
    const lines: Content = { size: 0, extents: [] }
    for (const { op } of appends) {
      for (const { off, len, chunk, coff } of op.pieces.filter((piece) => piece.chunk >= 0)) {
        const num = this.#old.chunks.findByHash(op.chunks[chunk].h)
        if (num === 0) return undefined
        lines.extents.push({ off: lines.size + off, len, chunk: num, coff })
      }
      lines.size += op.size
    }
    return lines
  }
}
