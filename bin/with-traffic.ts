import type { TrafficApi } from '../lib/api.js'
import { isDfsError } from '../lib/errors.js'
import type { Context } from './context.js'

/** Calls `work` with the device's pause and limits, even if it has only just joined and has no metadata yet. */
export async function withTraffic<T>(context: Context, work: (device: TrafficApi) => Promise<T>): Promise<T> {
  let device: TrafficApi
  try {
    device = await context.drive()
  } catch (error) {
    if (context.config.node || !isDfsError(error, 'STORE_JOINING')) throw error
    return (await import('../lib/join/early-traffic.js')).withEarlyTraffic(context.config.store, work)
  }
  return work(device)
}
