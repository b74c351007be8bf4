/** The verdict on the drive's data. The daemon computes it (lib/status/verdict.ts), so it matches `dfs status`. */
import type { Status, Verdict } from './types.js'

const UNKNOWN: Verdict = {
  level: 'warning',
  title: 'Status unknown',
  text: 'The current status is not available.',
  others: [],
}

/** There is no verdict while the status is stale. */
export function safetyOf(status: Pick<Status, 'verdict'>): Verdict {
  return status.verdict ?? UNKNOWN
}
