/** Seeded choices. */
import { seeded } from '../../sim/network.js'

export class Dice {
  readonly #next: () => number

  constructor(seed: number) {
    this.#next = seeded(seed)
  }

  /** Independent dice, so that one actor's choices do not depend on how fast another one is. */
  fork(): Dice {
    return new Dice(this.between(0, 2 ** 31))
  }

  chance(probability: number): boolean {
    return this.#next() < probability
  }

  /** An integer from `least` to `most`, both included. */
  between(least: number, most: number): number {
    return least + Math.floor(this.#next() * (most - least + 1))
  }

  pick<T>(items: readonly T[]): T {
    return items[this.between(0, items.length - 1)]
  }

  shuffled<T>(items: readonly T[]): T[] {
    const rest = [...items]
    return items.map(() => rest.splice(this.between(0, rest.length - 1), 1)[0])
  }

  letters(count: number): string {
    return Array.from({ length: count }, () => String.fromCharCode(this.between(97, 122))).join('')
  }
}
