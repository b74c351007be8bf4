/**
 * Brings changes to the proposer in the order in which programs made them, although some have to wait: a change of a name
 * for content that was written before it, and content for its chunks to be durable.
 */
import type { Op } from '../../log/ops.js'
import type { Outcome } from '../../tree/tree.js'
import { endsWithSession, type Proposer } from './proposer.js'
import type { CallHost } from '../engine.js'

/** A change that waits for earlier content looks so often whether the quorum is still there. */
const LOOK_MS = 100

export class SubmissionOrder {
  readonly #proposer: Proposer
  readonly #host: Pick<CallHost, 'timers' | 'submitWritten'>
  /** Set while a change waits for its turn, until the last of them has had it. */
  #turn: Promise<void> | undefined
  /** Changes that have had to wait, until they have their outcomes. */
  readonly #delayed = new Set<Promise<unknown>>()
  /** The files that the last session had locked. Another array each time that a session ends. */
  #lost: readonly number[] = []

  constructor(proposer: Proposer, host: Pick<CallHost, 'timers' | 'submitWritten'>) {
    this.#proposer = proposer
    this.#host = host
  }

  /**
   * Proposes a change after all that was written before it, to whichever file: a program that releases a lock by `rmdir`
   * counts on that. Unless `isPatient`, the change is refused when the quorum is lost meanwhile.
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

  /** Submits changes in the order in which they come here, each when it is `ready`. Returns the first op's outcome. */
  async inTurn(ops: Op[], ready: Promise<void> | undefined, submit: () => Promise<Outcome[]>): Promise<Outcome> {
    if (!ready && !this.#turn) return (await submit())[0]
    const [lost, { refusals }] = [this.#lost, this.#proposer]
    const submitted = Promise.allSettled([this.#turn, ready]).then(
      ([, made]): { outcomes: Outcome[] | Promise<Outcome[]> } => {
        if (this.#turn === turn) this.#turn = undefined
        if (made.status === 'rejected') throw made.reason
        if (lost !== this.#lost && ops.some((op) => endsWithSession(op, this.#lost))) return { outcomes: ['EIO'] }
        // Content that was refused meanwhile is tried again, and must not come after what was written later.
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

  /** As Proposer.renew, for the changes that wait here. */
  sessionEnded(lost: readonly number[]): void {
    this.#lost = [...lost]
  }

  /** As Proposer.settled, with the changes that wait here. */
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
