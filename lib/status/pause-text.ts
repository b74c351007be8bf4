/** What `dfs status` and `dfs pause` say about a pause. */
import type { TrafficStatus } from '../api/traffic.js'

/** A sentence without its full stop, for a device that is paused. */
export function pauseText({ pausedBy, pausedUntilMs }: TrafficStatus): string {
  const until = pausedUntilMs === null ? '' : ` until ${new Date(pausedUntilMs).toLocaleString('sv-SE')}`
  return `Background transfers are paused${pausedBy === 'metered' ? ' because the connection is metered' : until}`
}
