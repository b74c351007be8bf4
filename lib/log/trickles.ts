/**
 * Recognizes files that a program keeps changing in small steps, such as a log or a database. Each commit rewrites about
 * ten pages of the index on every device, so their changes wait to share one.
 */
import { knob } from '../knobs.js'
import { BoundedMap } from '../util/bounded-map.js'
import type { ContentOp, Op } from './ops.js'

/** A file trickles once it has been changed for this long, without a pause of MAX_GAP_MS. */
const TRICKLE_AFTER_MS = knob('trickles.TRICKLE_AFTER_MS', 3000)
const MAX_GAP_MS = 2000
const MAX_TRICKLE_BYTES = 32 << 10
const MAX_FILES = 256

interface Trickle {
  sinceMs: number
  lastMs: number
  /** While the file has unflushed writes, the number of urgent changes before the first of them. */
  writtenAfter?: number | undefined
}

export class Trickles {
  readonly #files = new BoundedMap<number, Trickle>(MAX_FILES)
  /** Counts the ops that are no part of a trickle. */
  #urgentChanges = 0

  constructor(private readonly isOn: () => boolean = () => true) {}

  /**
   * Call it for each new op. Returns whether the op may wait. Saving a whole file is never part of a trickle, and writes
   * do not wait behind a change that was made after them.
   */
  note(op: Op, nowMs: number): boolean {
    const file = op.type === 'content' ? this.#files.get(op.ino) : undefined
    const isOvertaken = (file?.writtenAfter ?? Infinity) < this.#urgentChanges
    if (file) file.writtenAfter = undefined
    if (isSmallStep(op)) {
      this.continued(op.ino, nowMs)
      if (this.has(op.ino, nowMs)) return !isOvertaken
    }
    this.#urgentChanges++
    return false
  }

  /** Call it when a file gets unflushed writes. */
  written(ino: number): void {
    const file = this.#files.get(ino)
    if (file) file.writtenAfter ??= this.#urgentChanges
  }

  continued(ino: number, nowMs: number): void {
    const file = this.#files.get(ino)
    if (file && nowMs - file.lastMs < MAX_GAP_MS) file.lastMs = nowMs
    else this.#files.set(ino, { sinceMs: nowMs, lastMs: nowMs })
  }

  has(ino: number, nowMs: number): boolean {
    const file = this.#files.get(ino)
    if (!file || nowMs - file.lastMs >= MAX_GAP_MS) return false
    return nowMs - file.sinceMs >= TRICKLE_AFTER_MS.value && this.isOn()
  }
}

function isSmallStep(op: Op): op is ContentOp {
  if (op.type !== 'content' || op.cut === 0) return false
  return op.pieces.reduce((sum, { len }) => sum + len, 0) <= MAX_TRICKLE_BYTES
}
