import type { CausalEngine } from '../../lib/order/causal/engine.js'
import type { Timeline } from '../../lib/order/causal/timeline.js'
import type { DriveEngine } from '../../lib/order/engine.js'

/** The entries that may still be reordered. The drive must use the causal engine. */
export function timelineOf(engine: DriveEngine): Timeline {
  return (engine as CausalEngine).timeline
}
