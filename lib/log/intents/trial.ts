/**
 * Keeps a change that crashes the replay from crashing it for ever. Before each step, the replay notes that step at the
 * start of the ring's file. A step that has thrown, or in which two processes have died, is skipped from then on. One
 * death proves nothing, because a process can be killed at any moment.
 */
import { isDiskError } from '../../faults/causes.js'
import { END_MARK_AT } from './end-mark.js'
import type { RingFile } from './ring-file.js'

const MAX_DEATHS = 2
/** So many steps fit into the note. If more fail, all are skipped. */
const MAX_SKIPPED = 100
/** The step that commits all others. If it fails, each of them is committed by itself. */
export const COMMIT_STEP = 'commit'

interface State {
  /** Identifies the records that are being replayed. */
  of: string
  step: string
  /** How often the last failed step has failed in a row. */
  failed: { step: string; times: number }
  skipped: string[]
}

/** A step of the replay has thrown. The store must be opened again, and that will skip the step. */
export class ReplayFailure extends Error {}

export class Trial {
  readonly #file: RingFile
  readonly #state: State
  #noteBytes = END_MARK_AT

  constructor(file: RingFile, of: string) {
    this.#file = file
    const state = (this.#state = stateIn(file, of))
    if (state.step === '') return
    state.failed = { step: state.step, times: state.failed.step === state.step ? state.failed.times + 1 : 1 }
    if (state.failed.times >= MAX_DEATHS) state.skipped.push(state.step)
    this.#enter('')
  }

  isSkipped(step: string): boolean {
    const { skipped } = this.#state
    return skipped.includes(step) || skipped.length >= MAX_SKIPPED
  }

  /** Throws a ReplayFailure if `work` throws, unless the disk is to blame or the failure cannot be noted. */
  run<T>(step: string, work: () => T): T {
    this.#enter(step)
    try {
      const result = work()
      this.#enter('')
      return result
    } catch (cause) {
      const maySkip = !isDiskError(cause) && !this.isSkipped(step)
      if (maySkip) this.#state.skipped.push(step)
      if (!this.#enter('') || !maySkip) throw cause
      throw new ReplayFailure('a change from before the crash could not be replayed', { cause })
    }
  }

  /** Notes a step that goes on in the background. It stays noted unless `work` resolves with true. */
  async during(step: string, work: Promise<boolean>): Promise<void> {
    this.#enter(step)
    if (await work) this.#enter('')
  }

  #enter(step: string): boolean {
    this.#state.step = step
    const text = JSON.stringify(this.#state)
    const isNoted = this.#file.write(0, Buffer.from(text.padEnd(this.#noteBytes, '\0')))
    if (isNoted) this.#noteBytes = text.length
    return isNoted
  }
}

function stateIn(file: RingFile, of: string): State {
  try {
    const state = JSON.parse(file.read(0, END_MARK_AT).toString('latin1').split('\0')[0]) as State
    const isSound = typeof state.step === 'string' && typeof state.failed.times === 'number'
    if (state.of === of && isSound && Array.isArray(state.skipped)) return state
  } catch {
    // No replay has begun.
  }
  return { of, step: '', failed: { step: '', times: 0 }, skipped: [] }
}
