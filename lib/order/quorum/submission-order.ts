/**
 * Passes changes to the proposer in the order in which programs made them, even though some have to wait: a name change
 * waits for content that was written before it, and content waits for its chunks to be durable.
 */
import type { Op } from '../../log/ops.js'
import type { Outcome } from '../../tree/tree.js'
import { endsWithSession, type Proposer } from './proposer.js'
import type { CallHost } from '../engine.js'

/** How often a change that waits for earlier content checks whether the quorum is still reachable. */
const LOOK_MS = 100

export class SubmissionOrder {
  readonly #proposer: Proposer
  readonly #host: Pick<CallHost, 'timers' | 'submitWritten'>
  /** Set while changes wait for their turn. Resolves when the last of them has been submitted. */
  #turn: Promise<void> | undefined
  /** Delayed changes that have no outcome yet. */
  readonly #delayed = new Set<Promise<unknown>>()
  /** The files that the previous session had locked. Replaced by a new array each time a session ends. */
  #lost: readonly number[] = []

  constructor(proposer: Proposer, host: Pick<CallHost, 'timers' | 'submitWritten'>) {
    this.#proposer = proposer
    this.#host = host
  }

  /**
   * Proposes a change after all earlier writes to any file. A program that releases a lock with `rmdir` relies on that.
   * Unless `isPatient`, the change is refused if the quorum is lost meanwhile.
   */
  afterWritten(isPatient: boolean, propose: () => Promise<Outcome>): Promise<Outcome> {
    const written = this.#host.submitWritten()
    if (!written) return propose()
    return this.#delay(
      new Promise<Outcome>((resolve, reject) => {
        let isRefused = false
        const stop = isPatient
          ? undefined
          : this.#host.timers.every(LOOK_MS, () => {
              isRefused ||= this.#proposer.isRefusing
              if (isRefused) resolve('EROFS')
            })
        written
          .then(() => {
            stop?.()
            if (!isRefused) resolve(propose())
          })
          .catch(reject)
      }),
    )
  }

  /**
   * Submits changes in the order of the calls to this method, each once it is `ready`. Returns the first op's outcome.
   */
  async inTurn(ops: Op[], ready: Promise<void> | undefined, submit: () => Promise<Outcome[]>): Promise<Outcome> {
    if (!ready && !this.#turn) return (await submit())[0]
    const [lost, { refusals }] = [this.#lost, this.#proposer]
    const submitted = Promise.allSettled([this.#turn, ready]).then(
      ([, made]): { outcomes: Outcome[] | Promise<Outcome[]> } => {
        if (this.#turn === turn) this.#turn = undefined
        if (made.status === 'rejected') throw made.reason
        if (lost !== this.#lost && ops.some((op) => endsWithSession(op, this.#lost))) return { outcomes: ['EIO'] }
        // Content that was refused meanwhile will be retried. Refuse this later content too, so that it cannot overtake
        // it.
        if (ops[0].type === 'content' && refusals !== this.#proposer.refusals) {
          this.#proposer.refusals++
          return { outcomes: ['EROFS'] }
        }
        return { outcomes: submit() }
      },
    )
    const turn: Promise<void> = (this.#turn = submitted.then(
      () => {},
      () => {},
    ))
    return (await this.#delay(submitted.then(({ outcomes }) => outcomes)))[0]
  }

  /** Like Proposer.renew, for the changes that wait here. */
  sessionEnded(lost: readonly number[]): void {
    this.#lost = [...lost]
  }

  /** Like Proposer.settled, but includes the changes that wait here. */
  settled(): Promise<void> | undefined {
    const settled = this.#proposer.settled()
    return this.#delayed.size === 0 ? settled : Promise.all([settled, ...this.#delayed]).then(() => {})
  }

  #delay<T>(change: Promise<T>): Promise<T> {
    const over: Promise<unknown> = change.catch(() => {}).then(() => this.#delayed.delete(over))
    this.#delayed.add(over)
    return change
  }
}
