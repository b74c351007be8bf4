/** The verdict on the drive's data. The daemon computes it (lib/status/verdict.ts), so it matches `dfs status`. */
import type { Status, Verdict } from './types.js'

const UNKNOWN: Verdict = {
  level: 'warning',
  title: 'Status unknown',
  text: 'The current status is not available.',
  advice: 'Reload this page, or run `dfs status`.',
  others: [],
}

/** There is no verdict if the last poll failed. */
export function safetyOf(status: Pick<Status, 'verdict'>): Verdict {
  return status.verdict ?? UNKNOWN
}
