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
  /** Whether the last step changed the file in place. */
  isEdited?: boolean
}

export class Trickles {
  readonly #files = new BoundedMap<number, Trickle>(MAX_FILES)
  /** Counts the ops that are no part of a trickle. */
  #urgentChanges = 0

  constructor(private readonly isOn: () => boolean = () => true) {}

  /**
   * Call it for each new op. Returns whether the op may wait. Writes do not wait behind a change that was made after them.
   * A save is never part of a trickle: its result would wait for the start of the next save, and others would never see it.
   */
  note(op: Op, nowMs: number): boolean {
    if (op.type === 'close' && this.has(op.ino, nowMs) && !this.#files.get(op.ino)!.isEdited) return true
    const file = op.type === 'content' ? this.#files.get(op.ino) : undefined
    const isOvertaken = (file?.writtenAfter ?? Infinity) < this.#urgentChanges
    if (file) file.writtenAfter = undefined
    if (op.type === 'content' && isSave(op)) this.#files.delete(op.ino)
    else if (isSmallStep(op)) {
      this.continued(op.ino, nowMs)
      this.#files.get(op.ino)!.isEdited = !isAppend(op)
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

function isAppend(op: ContentOp): boolean {
  return op.appends === true || op.isRaw === true
}

/** Whether the op empties its file, or completes a change in place. */
function isSave(op: ContentOp): boolean {
  return op.cut === 0 || (op.facts?.isClosed === true && !isAppend(op))
}

function isSmallStep(op: Op): op is ContentOp {
  if (op.type !== 'content') return false
  return op.pieces.reduce((sum, { len }) => sum + len, 0) <= MAX_TRICKLE_BYTES
}
