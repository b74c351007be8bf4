/** The contents that a file had before and after a change. They are exact until other work runs. */
import type { ContentThen, Past } from '../../tree/past.js'
import type { ContentStep } from '../../tree/steps.js'
import type { OpRange } from './change-id.js'

export class ChangeContents {
  readonly #past: Past
  readonly #range: OpRange
  readonly #startMs: number

  constructor(past: Past, range: OpRange, startMs: number) {
    this.#past = past
    this.#range = range
    this.#startMs = startMs
  }

  /** Undefined if the history has dropped them. */
  before(ino: number): ContentThen | undefined {
    this.#past.sync()
    return this.#past.contentAfter(ino, (steps) => this.#bounds(ino, steps).start)
  }

  /** Undefined also if the history cannot tell the change's writes from those of others, or from later ones. */
  after(ino: number): ContentThen | undefined {
    const past = this.#past
    past.sync()
    const [steps, birth] = [past.contentsOf(ino), past.birthOf(ino)]
    const { start, end } = this.#bounds(ino, steps)
    const writes = [...(birth && this.#isOwn(birth) ? [birth] : []), ...steps.slice(start, end)]
    const isOwn = writes.every((step) => this.#isOwn(step) && step.after <= this.#range.lastWrite)
    return isOwn ? past.contentAfter(ino, () => end) : undefined
  }

  /** The numbers of the file's steps that precede the start and the end of the change. */
  #bounds(ino: number, steps: ContentStep[]): { start: number; end: number } {
    const birth = this.#past.birthOf(ino)
    const end = steps.findLastIndex((step) => this.#isOwn(step)) + 1
    if (birth && this.#isOwn(birth)) return { start: 0, end }
    if (end > 0) return { start: steps.findIndex((step) => this.#isOwn(step)), end }
    const count = steps.findLastIndex(({ tMs }) => tMs <= this.#startMs) + 1
    return { start: count, end: count }
  }

  #isOwn({ op }: { op: number }): boolean {
    return op >= this.#range.first && op <= this.#range.last
  }
}
