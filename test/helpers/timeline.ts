import type { CausalEngine } from '../../lib/order/causal/engine.js'
import type { Timeline } from '../../lib/order/causal/timeline.js'
import type { DriveEngine } from '../../lib/order/engine.js'

/** The entries that may yet change their places, of a drive with the causal engine. */
export function timelineOf(engine: DriveEngine): Timeline {
  return (engine as CausalEngine).timeline
}
