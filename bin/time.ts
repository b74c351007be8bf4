/** Times as people give them. */
import { shortSpan } from '../lib/util/amounts.js'

import { parseTime } from '../lib/util/parse-time.js'

export { parseTime }

/** Local, to the second. */
export function formatTime(ms: number): string { return new Date(ms).toLocaleString('sv-SE') }

/** 30d, 12h, 90s. */
export function formatSpan(ms: number): string { return shortSpan(ms) }

/** Times are printed in whole seconds, so a time that is copied from the list includes the rest of its second. */
export function parseUntil(text: string): number {
  const ms = parseTime(text, Date.now())
  return ms % 1000 === 0 ? ms + 999 : ms
}
