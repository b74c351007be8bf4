/**
 * Digests the trees of the devices as `dfs fsck --compare` does, at commits throughout a run. Whenever any device is in a
 * state that it or another has been in, the digest must be the same. That finds both divergence and false alarms.
 */
import { isComparable } from '../../../lib/maintenance/comparison/tree-checks.js'
import { digestTree, stateOf } from '../../../lib/maintenance/comparison/tree-digest.js'
import type { Replica } from '../../../lib/replica/replica.js'
import type { SimDevice } from './device.js'
import type { World } from './world.js'

/** One state in this many is sampled. The state decides, so that all devices sample the same ones. */
const SAMPLED = 8

const digests = new WeakMap<World, Map<string, { by: string; items: Uint8Array }>>()

export function watchTree(device: SimDevice, replica: Replica): void {
  let last = ''
  replica.journal.committed.on(() => {
    const state = stateOf(replica.db.sql)
    if (state === last || parseInt(state.slice(0, 2), 16) % SAMPLED !== 0) return
    last = state
    checkDigest(device, replica)
  })
}

/** The index must have no uncommitted ops. */
export function checkDigest({ world, name, keys }: SimDevice, replica: Replica): void {
  if (!isComparable(replica)) return
  const { state, items } = digestTree(replica.db.sql, keys)
  const known = digests.get(world) ?? new Map<string, { by: string; items: Uint8Array }>()
  digests.set(world, known)
  const first = known.get(state)
  if (!first) return void known.set(state, { by: name, items })
  world.counts['trees compared'] = (world.counts['trees compared'] ?? 0) + 1
  if (Buffer.compare(first.items, items) !== 0)
    world.fail(`${name} and ${first.by} have different trees after the same entries`)
}
