import type { TestDevice } from './devices.js'
import { until } from './until.js'

const CAPACITY_BYTES = 2 ** 30

/**
 * Gives all devices the same capacity, and waits until each of them knows it. Call it before writing in a test that
 * counts copies exactly, because a device keeps the surplus copies that it fetched under another plan. Without a
 * capacity, the plan follows the free space of a disk that other tests fill and empty.
 */
export async function fixPlan(devices: TestDevice[]): Promise<void> {
  for (const one of devices) {
    await one.ok('devices', 'set', (await one.status()).device, '--capacity', String(CAPACITY_BYTES))
  }
  for (const one of devices) {
    await until(`${one.name} has the final plan`, async () => {
      const placements = (await one.devices()).map(({ placement }) => placement)
      return placements.filter((p) => p?.capacityBytes === CAPACITY_BYTES && p.share).length === devices.length
    })
  }
}
