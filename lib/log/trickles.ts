/**
 * Recognizes files that a program keeps changing in small steps, such as a log or a database. Each commit rewrites about
 * ten pages of the index on every device, so their changes wait to share one.
 */
import { knob } from '../knobs.js'
import { BoundedMap } from '../util/bounded-map.js'
import type { Op } from './ops.js'

/** A file trickles once it has been changed for this long, without a pause of MAX_GAP_MS. */
const TRICKLE_AFTER_MS = knob('trickles.TRICKLE_AFTER_MS', 3000)
const MAX_GAP_MS = 2000
const MAX_TRICKLE_BYTES = 32 << 10
const MAX_FILES = 256

export class Trickles {
  readonly #files = new BoundedMap<number, { sinceMs: number; lastMs: number }>(MAX_FILES)

  constructor(private readonly isOn: () => boolean = () => true) {}

  /** Call it for each new op. Returns whether the op may wait. Saving a whole file is never part of a trickle. */
  note(op: Op, nowMs: number): boolean {
    if (op.type !== 'content' || op.cut === 0) return false
    if (op.pieces.reduce((sum, { len }) => sum + len, 0) > MAX_TRICKLE_BYTES) return false
    this.continued(op.ino, nowMs)
    return this.has(op.ino, nowMs)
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
