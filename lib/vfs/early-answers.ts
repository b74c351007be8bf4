/**
 * After a reply, a program takes a few microseconds to wake up and send its next request. So the reply is sent as soon
 * as the op is certain to succeed and is in the intent ring. The remaining work overlaps with the wake-up. That is not
 * observable, because this thread does nothing else until the op is applied and logged.
 */
import type { Journal } from '../log/journal.js'
import type { Op } from '../log/ops.js'
import type { OrderEngine } from '../order/engine.js'
import type { Outcome, Tree } from '../tree/tree.js'

export interface EarlyAnswersHost {
  readonly tree: Pick<Tree, 'accepted'>
  readonly engine: Pick<OrderEngine, 'submit'>
  readonly journal: Pick<Journal, 'stop' | 'intents'>
}

export class EarlyAnswers {
  readonly #p: EarlyAnswersHost
  /** The op that is being submitted, until the tree accepts it. */
  #op: Op | undefined
  #answer: (() => void) | undefined

  constructor(host: EarlyAnswersHost) {
    this.#p = host
    host.tree.accepted.on((op) => {
      if (op !== this.#op) return
      this.#op = undefined
      if (this.#answer && host.journal.intents.accepted(op)) this.#answer()
    })
  }

  /**
   * Like the engine's `submit`. `answer` is called before this returns, or not at all. An op that fails after it was
   * accepted stops the store.
   */
  submit(op: Op, answer: (() => void) | undefined): Outcome | Promise<Outcome> {
    this.#op = op
    this.#answer = answer
    try {
      return this.#p.engine.submit(op)
    } catch (e) {
      if (this.#op !== op) this.#p.journal.stop(e as Error)
      throw e
    } finally {
      this.#op = undefined
    }
  }
}
