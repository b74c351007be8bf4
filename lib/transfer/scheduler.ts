/** Decides which entries of a folder are copied in batches, which side by side, and which one after the other. */
import type { Path, Stats } from '../api.js'
import { BATCH } from '../api/file-batches.js'
import { isPlainName } from '../calls/file-batches.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { Batcher, splitLast, type Batch } from './batcher.js'
import { Group, Slots } from './slots.js'

/** Small files and batches spend most of their time waiting for calls. */
const SIDE_BY_SIDE = 24
/** A large batch or file takes several slots. This bounds the open files, and the work that a daemon gets at once. */
export const FILES_PER_SLOT = 16
const BYTES_PER_SLOT = 128 << 10
const MAX_SLOTS_PER_TASK = 8
/** A larger file keeps the connection busy by itself, so its folder waits for it. */
const LARGE_BYTES = 16 << 20
/** Folders run side by side too, because a quorum takes as long for one decision as for many. */
const TREES_SIDE_BY_SIDE = 8

export interface Entry {
  source: Path
  stats: Stats & { dev?: number }
  to: Path
}

export interface Ways<T> {
  alone(entry: T): Promise<unknown>
  together(batch: Batch<T>): Promise<unknown>
}

/** One for a whole copy. */
export class Scheduler {
  readonly #slots = new Slots(SIDE_BY_SIDE)
  readonly #trees = new Slots(TREES_SIDE_BY_SIDE)
  #failure: { error: unknown } | undefined

  /** Throws the first error of any folder, so that the others stop too. */
  check(): void {
    if (this.#failure) throw this.#failure.error
  }

  /** Copies the entries. No work is left running when it returns or throws, so the caller can remove a partial copy. */
  async run<T extends Entry>(entries: AsyncIterable<T> | Iterable<T>, ways: Ways<T>): Promise<void> {
    const [files, trees] = [new Group(this.#slots), new Group(this.#trees)]
    const batcher = new Batcher<T>()
    const start = (batch: Batch<T>): Promise<void> =>
      files.start(() => this.#watch(ways.together(batch)), slotsFor(batch.members.length, batch.bytes))
    try {
      for await (const entry of entries) {
        const { type, size } = entry.stats
        const alone = (): Promise<unknown> => this.#watch(ways.alone(entry))
        if (fitsBatch(entry)) {
          const full = batcher.add(entry, entry.source, entry.to, size)
          if (full) await start(full)
        } else if (type !== 'directory' && size <= LARGE_BYTES) await files.start(alone, slotsFor(1, size))
        // A folder never waits for a slot, because the folders that have one may be waiting for it.
        else if (type === 'directory' && this.#trees.hasRoom) await trees.start(alone)
        else await alone()
      }
      const last = batcher.take()
      if (last) await start(last)
    } catch (error) {
      this.#failure ??= { error }
    }
    await files.settled()
    await trees.settled()
    this.check()
  }

  async #watch(task: Promise<unknown>): Promise<void> {
    try {
      await task
    } catch (error) {
      this.#failure ??= { error }
      throw error
    }
  }
}

function slotsFor(files: number, bytes: number): number {
  return Math.min(MAX_SLOTS_PER_TASK, Math.ceil(Math.max(files / FILES_PER_SLOT, bytes / BYTES_PER_SLOT)))
}

/** A name that a drive refuses would fail its whole batch. */
function fitsBatch({ source, stats: { type, size, nlink } }: Entry): boolean {
  if (type !== 'file' || size > BATCH.bytes || nlink > 1) return false
  const [, name] = splitLast(source)
  return name.length <= MAX_NAME_BYTES && isPlainName(name)
}
