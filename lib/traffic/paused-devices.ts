/** Explains why file contents do not arrive, if a pause may be the reason. */
import type { PeerStatus } from '../api.js'
import type { TrafficRules } from './traffic-rules.js'

export interface PausesHost {
  readonly trafficRules?: Pick<TrafficRules, 'isPaused'>
  readonly connection?: { readonly network: { peers(): PeerStatus[] } | null }
}

/** Says where transfers are paused, and what to do. Undefined if neither this device nor a connected one is paused. */
export function pauseReason({ trafficRules, connection }: PausesHost): string | undefined {
  if (trafficRules?.isPaused) return 'transfers are paused on this device; run dfs resume'
  const names = connection?.network?.peers().flatMap(({ name, isPaused }) => (isPaused ? [name] : [])) ?? []
  return names.length > 0 ? `transfers are paused on ${names.join(', ')}; run dfs resume there` : undefined
}
