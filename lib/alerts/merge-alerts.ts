/** Sends one alert for each meeting of devices at which dfs has changed files by itself. */
import type { MergeSummary } from '../api/recent-changes.js'
import type { Timers } from '../clock.js'
import { isSummarized } from '../history/recent/merge-summaries.js'
import type { Arrived } from '../order/engine.js'
import { plural } from '../status/wording.js'
import { Alarm } from '../util/alarm.js'
import type { Alert } from './alert.js'

/** The alert waits for the rest of the merge. */
const LULL_MS = 10_000

export interface MergeAlertsHost {
  readonly timers: Timers
  mergeSummaries(): Promise<MergeSummary[]>
  status(): Promise<{ conflicts?: number }>
}

export class MergeAlerts {
  readonly #host: MergeAlertsHost
  readonly #send: (find: () => Promise<Alert[]>) => void
  readonly #lull: Alarm
  #toldUntilMs = -Infinity

  constructor(host: MergeAlertsHost, send: (find: () => Promise<Alert[]>) => void) {
    this.#host = host
    this.#send = send
    this.#lull = new Alarm(host.timers)
  }

  received(arrived: readonly Arrived[]): void {
    if (arrived.some(({ ops }) => ops.some((op) => 'facts' in op && isSummarized(op.facts?.reason)))) this.tidied()
  }

  tidied(): void {
    this.#lull.after(LULL_MS, () => this.#send(() => this.#find()))
  }

  close(): void {
    this.#lull.close()
  }

  async #find(): Promise<Alert[]> {
    const summary = (await this.#host.mergeSummaries()).at(0)
    // A removed copy of a cache is not worth an interruption.
    if (!summary || summary.startMs <= this.#toldUntilMs || summary.lines.every(({ kind }) => kind === 'copies'))
      return []
    this.#toldUntilMs = summary.endMs
    const { conflicts = 0 } = await this.#host.status()
    const parts = [...summary.lines.map(({ text }) => text), ...(conflicts > 0 ? [plural(conflicts, 'conflict')] : [])]
    const advice = 'Run `dfs changes --merges` to see the files, or to undo this.'
    const title = 'While you were away'
    return [
      {
        state: 'begun',
        code: 'merged',
        level: 'warning',
        title,
        text: `${parts.join(', ')}.`,
        advice,
        atMs: Date.now(),
      },
    ]
  }
}
