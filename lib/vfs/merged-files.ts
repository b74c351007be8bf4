/** Prepares the files that programs have open for a merge with the entries of other devices. */
import type { OpenFile } from '../file/file.js'
import type { Files } from '../file/files.js'
import { hasOnlyLines } from '../file/lines.js'
import type { Op } from '../log/ops.js'
import type { Arrived, DriveEngine } from '../order/engine.js'
import type { OpenFiles } from '../replica/open-files.js'
import type { Tree } from '../tree/tree.js'
import type { Posix } from './posix.js'

/** Up to this many unflushed bytes become an op without waiting for the disk. */
const INLINE_BYTES = 128 << 10

export interface MergedFilesHost {
  readonly tree: Tree
  readonly engine: Pick<DriveEngine, 'isHeld'>
  readonly files: Files
  readonly posix: Pick<Posix, 'views'>
}

/** The error of a failed flush is reported to the program that has the file open, so it is ignored here. */
export class MergedFiles implements OpenFiles {
  readonly #host: MergedFilesHost

  constructor(host: MergedFilesHost) {
    this.#host = host
  }

  get areDirty(): boolean {
    return !this.#host.files.dirtyFiles().next().done
  }

  flush(inos: ReadonlySet<number>): Promise<unknown> | undefined {
    const { engine, files } = this.#host
    const waits: Promise<void>[] = []
    for (const file of this.#dirty(inos)) {
      // No flush finishes while the log is held, and the hold may be waiting for these entries. Appended lines can be
      // flushed after them.
      if (!engine.isHeld || !hasOnlyLines(file)) waits.push(files.flush(file).catch(() => {}))
    }
    return waits.length > 0 ? Promise.all(waits) : undefined
  }

  flushNow(inos: ReadonlySet<number>): void {
    for (const file of this.#dirty(inos)) {
      try {
        this.#host.files.flushSmall(file, INLINE_BYTES)?.catch(() => {})
      } catch {
        /* See above. */
      }
    }
  }

  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean {
    return this.#host.posix.views.to.mustFollow(slice, waiting)
  }

  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined {
    return this.#host.posix.views.to.beforeMerge(slice)
  }

  *#dirty(inos: ReadonlySet<number>): Generator<OpenFile> {
    for (const ino of inos) {
      const file = this.#host.files.find(this.#host.tree.rows.resolve(ino))
      if (file?.isDirty) yield file
    }
  }
}
