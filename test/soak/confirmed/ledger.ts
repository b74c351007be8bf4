/** Records what the servers have answered, as the states that each path may have. */
import { createHash } from 'node:crypto'
import type { Answer } from '../../helpers/http.js'

/** 'absent', 'folder', or the hash of a file. */
export type State = string
/** 'open': the request has failed in a way that leaves its effect open. */
export type Outcome = 'confirmed' | 'refused' | 'open'

export const stateOf = (content: Buffer): State => createHash('sha256').update(content).digest('hex')

/** `answer` is undefined if the connection has failed. EROFS promises that a change never takes effect. */
export function outcomeOf(answer: Answer | undefined): Outcome {
  if (!answer) return 'open'
  if (answer.status < 300) return 'confirmed'
  return answer.status < 500 || answer.body.includes('"EROFS"') ? 'refused' : 'open'
}

/** The requests of one client for a few paths that nobody else uses. */
export class Story {
  readonly states = new Map<string, Set<State>>()
  readonly lines: string[] = []

  note(line: string, outcome: Outcome, effects: Record<string, State>): void {
    this.lines.push(`${line}: ${outcome}`)
    for (const [path, state] of Object.entries(effects)) {
      const before = this.states.get(path) ?? new Set(['absent'])
      this.states.set(path, outcome === 'confirmed' ? new Set([state]) : before)
      if (outcome === 'open') before.add(state)
    }
  }
}

export class Ledger {
  readonly counts: Record<Outcome, number> = { confirmed: 0, refused: 0, open: 0 }
  /** The stories that have ended, in that order. */
  readonly stories: Story[] = []

  toString(): string {
    return Object.entries(this.counts)
      .map(([outcome, count]) => `${count} ${outcome}`)
      .join(', ')
  }
}
