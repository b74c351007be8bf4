/** Times as people give them. */
import { shortSpan } from '../lib/util/amounts.js'

export { parseTime } from '../lib/util/parse-time.js'

/** Local, to the second. */
export function formatTime(ms: number): string { return new Date(ms).toLocaleString('sv-SE') }

/** 30d, 12h, 90s. */
export function formatSpan(ms: number): string { return shortSpan(ms) }
