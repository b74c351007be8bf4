/**
 * Lets a device ask all others what they have now. A question is a random number in its holding report. Another device
 * puts what programs have written into its log, and then repeats the number in its own report, with the heads of its logs.
 * So an answer is always younger than its question, whatever the clocks say, and whoever has passed it on.
 */
import { randomBytes } from 'node:crypto'
import { fail } from '../errors.js'
import { MAX_MESH_DEVICES } from '../limits.js'
import type { Reader, Writer } from '../util/codec.js'

const QUESTION_BYTES = 8
const INCARNATION_BYTES = 16
const MAX_LOGS = 4096

/** The last entry of each log, by its incarnation (as latin1). */
export type Heads = ReadonlyMap<string, number>

/** The part of a report that asks and answers. Questions are in hex. */
export interface Dialog {
  question: string | undefined
  answered: readonly string[]
  /** What the device had after it heard the answered questions. */
  heads: Heads
}

export function writeDialog(w: Writer, { question, answered, heads }: Dialog): void {
  for (const questions of [question === undefined ? [] : [question], answered]) {
    w.uint(questions.length)
    for (const one of questions) w.fixed(Buffer.from(one, 'hex'))
  }
  writeHeads(w, heads)
}

/** Throws EIO for malformed bytes. */
export function readDialog(r: Reader): Dialog {
  const questions = (most: number): string[] =>
    Array.from({ length: r.count(most) }, () => r.fixed(QUESTION_BYTES).toString('hex'))
  const dialog = { question: questions(1).at(0), answered: questions(MAX_MESH_DEVICES), heads: readHeads(r) }
  if (dialog.question === undefined && dialog.answered.length === 0)
    throw fail('EIO', 'holding report has trailing bytes')
  return dialog
}

export function writeHeads(w: Writer, heads: Heads): void {
  w.uint(heads.size)
  for (const [incarnation, seq] of heads) {
    w.fixed(Buffer.from(incarnation, 'latin1'))
    w.uint(seq)
  }
}

export function readHeads(r: Reader): Map<string, number> {
  const heads = new Map<string, number>()
  for (let n = r.count(MAX_LOGS); n > 0; n--) heads.set(r.fixed(INCARNATION_BYTES).toString('latin1'), r.uint())
  return heads
}

export interface QuestionsHost {
  /** Resolves once all that has been written on this device so far is in its log. */
  enterWrites(): Promise<unknown>
  /** The logs that this device can pass on. */
  heads(): Heads
}

export interface OpenQuestion extends Disposable {
  /** The heads in a report's dialog, if it answers this question or a later one. */
  answerIn(dialog: Dialog | undefined): Heads | undefined
}

export class Questions {
  readonly #host: QuestionsHost
  /** Own questions since the oldest one that is open, in order. A report carries the last one. */
  #asked: string[] = []
  readonly #open = new Set<string>()
  #answered: readonly string[] = []
  #heads: Heads = new Map()
  #isAnswering = false

  constructor(host: QuestionsHost) {
    this.#host = host
  }

  /** The next report carries the question. */
  ask(): OpenQuestion {
    const own = randomBytes(QUESTION_BYTES).toString('hex')
    this.#asked.push(own)
    this.#open.add(own)
    return {
      answerIn: (dialog) =>
        dialog?.answered.some((question) => this.#asked.includes(question, this.#asked.indexOf(own)))
          ? dialog.heads
          : undefined,
      [Symbol.dispose]: () => {
        this.#open.delete(own)
        const [oldest] = this.#open
        this.#asked = oldest === undefined ? [] : this.#asked.slice(this.#asked.indexOf(oldest))
      },
    }
  }

  /** Takes the present questions of all other devices. Resolves to true if there are new answers to report. */
  async answer(questions: readonly string[]): Promise<boolean> {
    if (this.#isAnswering) return false
    // An answer stays until the next one replaces it, or a device that keeps asking would never see any.
    if (questions.every((question) => this.#answered.includes(question))) {
      this.#answered = this.#answered.filter((question) => questions.includes(question))
      return false
    }
    this.#isAnswering = true
    try {
      await this.#host.enterWrites()
    } catch {
      // The device that asks keeps waiting for this one, and the next call tries again.
      return false
    } finally {
      this.#isAnswering = false
    }
    this.#answered = questions.slice(0, MAX_MESH_DEVICES)
    this.#heads = this.#host.heads()
    return true
  }

  /** Changes whenever a new report is due. */
  get state(): string {
    return [this.#asked.at(-1), ...this.#answered].join()
  }

  get dialog(): Dialog | undefined {
    const [question, answered] = [this.#asked.at(-1), this.#answered]
    if (answered.length === 0) return question === undefined ? undefined : { question, answered, heads: new Map() }
    // A resync, or a longer branch of the chain, can take entries away. Nobody must wait for those.
    const present = this.#host.heads()
    const heads = new Map([...this.#heads].map(([log, seq]) => [log, Math.min(seq, present.get(log) ?? 0)]))
    return { question, answered, heads }
  }
}
