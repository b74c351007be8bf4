/**
 * Inode numbers that do not depend on the counter in the index.
 *
 * A store that was restored from a backup has an old counter, and the entries that it gets back from other devices
 * create files with the numbers that follow. An inode that the store makes before it knows of this must not take one of
 * them, or it would replace that file. Spare numbers lie far above the counter and follow the clock, so a restored
 * store does not repeat them.
 */
import type { Clock } from '../clock.js'
import { COUNTER_LIMIT } from '../limits.js'
import { INO_HIGH } from './ops.js'

/** The first spare counter, and the size of their range. Conflict copies have the numbers above it. */
const SPARE = COUNTER_LIMIT

export function isSpare(ino: number): boolean {
  return ino % INO_HIGH >= SPARE
}

export class SpareNumbers {
  readonly #clock: Clock
  readonly #exists: (ino: number) => boolean
  #last = 0

  constructor(clock: Clock, exists: (ino: number) => boolean) {
    this.#clock = clock
    this.#exists = exists
  }

  next(incarnation: number): number {
    for (;;) {
      this.#last = Math.max(this.#last + 1, Math.floor(this.#clock.nowMs()))
      const ino = incarnation * INO_HIGH + SPARE + (this.#last % SPARE)
      if (!this.#exists(ino)) return ino
    }
  }
}
