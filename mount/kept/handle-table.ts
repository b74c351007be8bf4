/** The open files of a mount in shared memory: for each handle number, its node and its flags. */
import type { Region } from './shared-memory.js'

export const Flag = {
  OPEN: 1,
  MAY_WRITE: 2,
  APPENDS: 4,
  IS_DIRECT: 8,
  /** A program has got a lock through it, and the file has been locked ever since. */
  HAS_LOCKED: 16,
  /** That lock was one of SQLite's on its shared memory. */
  IS_SHARED_MEMORY: 32,
  /** It has read a stand-in in place of its file. */
  HAS_READ_STAND_IN: 64,
  /** It fails with EIO. */
  IS_FENCED: 128,
  /** A daemon has died while it answered the open, so the kernel may not have this handle. */
  IS_UNCONFIRMED: 256,
} as const

const SLOT_BYTES = 16
const MIN_SLOTS = 256

export class HandleTable {
  readonly #region: Region
  /** Two numbers for each handle. No handle has the number 0, so its slot notes the one that was opened last. */
  #slots: Float64Array

  constructor(region: Region) {
    this.#region = region
    this.#slots = new Float64Array(region.memory ?? region.replace(MIN_SLOTS * SLOT_BYTES))
  }

  get newest(): number {
    return this.#slots[0]
  }

  /** In ascending order. */
  all(): number[] {
    const handles: number[] = []
    for (let fh = 1; 2 * fh < this.#slots.length; fh++) if (this.has(fh, Flag.OPEN)) handles.push(fh)
    return handles
  }

  nodeOf(fh: number): number {
    return this.#slots[2 * fh]
  }

  /** Whether the handle has any of these flags. */
  has(fh: number, flags: number): boolean {
    return (this.#slots[2 * fh + 1] & flags) !== 0
  }

  open(fh: number, node: number, flags: number): void {
    if (2 * fh >= this.#slots.length) {
      const before = this.#slots
      const fill = (memory: ArrayBuffer): void => new Float64Array(memory).set(before)
      this.#slots = new Float64Array(this.#region.replace(2 * fh * SLOT_BYTES, fill))
    }
    this.#slots[0] = fh
    this.#slots[2 * fh] = node
    this.#slots[2 * fh + 1] = Flag.OPEN | flags
  }

  set(fh: number, flags: number): void {
    if (this.has(fh, Flag.OPEN)) this.#slots[2 * fh + 1] |= flags
  }

  clear(fh: number, flags: number): void {
    this.#slots[2 * fh + 1] &= ~flags
  }

  close(fh: number): void {
    this.#slots[2 * fh + 1] = 0
  }
}
