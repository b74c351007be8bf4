/**
 * Moves a drive's order to another cluster, to another address, or to a cluster that was restored: ends the era, and
 * begins the next one with what this device has (era.ts). An interrupted move can be repeated, on any device.
 */
import { fail } from '../../errors.js'
import type { CallFeed } from './call-feed.js'
import type { Cluster, Found } from './cluster.js'
import type { Era } from './era.js'
import { Sealed, type Named } from './sequencer.js'

/** A seal is void if a key change comes just before it. */
const SEAL_ATTEMPTS = 3

export interface MoveParts {
  /** Both clusters are accessed in the current era. `from` is undefined if it does not answer. */
  readonly from: Cluster | undefined
  readonly to: Cluster
  readonly isSameAddress: boolean
  /** The id of the cluster that has decided so far. */
  readonly clusterId: string | undefined
  /** Changes that only other devices have may be given up. */
  readonly isForced: boolean
  /** See MoveRequest.isRestored. `from` is then undefined. */
  readonly isRestored: boolean
  feedOf(cluster: Cluster): CallFeed
  /** The place of the last call that is applied here. */
  place(): number
  /** The call that ends an era after that call. */
  seal(): Named
  /** The era that would begin after that call. */
  next(): Omit<Era, 'cluster'>
}

/** A cluster with all of this device's history. This device has all of its calls, too. */
interface Source {
  cluster: Cluster
  feed: CallFeed
  isSealed: boolean
}

/** Returns the new era, or undefined if the cluster works as it is. USAGE or EEXIST: nothing was changed. */
export async function moveOrder(p: MoveParts): Promise<Era | undefined> {
  const { from, to } = p
  const found = await to.find()
  if (found.drive === 'other') throw to.taken()
  if (p.isRestored && found.drive === 'ours' && found.era?.id !== p.next().id)
    throw fail(
      'USAGE',
      'that address has the changes of your earlier devices; to keep the restored drive, run dfs quorum move --force with an address that ends in another name',
    )
  const source =
    (from && (await follow(p, from, p.clusterId))) ?? (await follow(p, to, p.isForced ? undefined : p.clusterId))
  if (source && source.cluster === from && p.isSameAddress && !source.isSealed) return undefined
  // Another device, or an earlier attempt, has already moved the drive here from the same state.
  if (found.era?.id === p.next().id) return { ...p.next(), cluster: found.id }
  if (await isAhead(to, found))
    throw fail(
      'USAGE',
      'another device has already moved the drive to that cluster, with changes that this device does not have; connect the two devices, and this one will follow. ' +
        'If dfs status then says that they have diverged, and you want to keep the state of this one, run dfs quorum move --force with an address that ends in another name',
    )
  if (!source && !p.isForced)
    throw fail(
      'USAGE',
      'no cluster has the complete change log of this drive. Connect as many devices as you can, then repeat the command with --force on ' +
        'the device with the latest changes; any device with changes that it lacks cannot sync afterward',
    )
  // Seal the destination first: if it is not writable, the drive stays usable in the old cluster.
  await to.seal(found.era, p.seal())
  if (source) await sealAndFollow(p, source)
  // Other devices may still be using the old cluster.
  if (from && source?.cluster !== from) await from.seal(to.era, p.seal()).catch(() => {})
  const era = { ...p.next(), cluster: found.id }
  if ((await to.begin(era, found)) || (await to.find()).era?.id === era.id) return era
  throw fail('EBUSY', 'another device is moving the drive at the same time; check `dfs status` in a moment')
}

async function sealAndFollow(p: MoveParts, { cluster, feed }: Source): Promise<void> {
  for (let attempt = 0; attempt < SEAL_ATTEMPTS; attempt++) {
    await cluster.seal(p.to.era, p.seal())
    if (await untilSealed(feed.catchUp())) return
  }
  throw fail('EBUSY', "the drive's keys are being changed; run the command again")
}

/** Undefined if the cluster has another history, lacks a part of it, or does not answer. */
async function follow(p: MoveParts, cluster: Cluster, id: string | undefined): Promise<Source | undefined> {
  try {
    await cluster.check(id, p.place())
    const feed = p.feedOf(cluster)
    return { cluster, feed, isSealed: await untilSealed(feed.begin()) }
  } catch {
    return undefined
  }
}

/** Whether the cluster has an era in use that this device has not reached. */
async function isAhead(cluster: Cluster, { era }: Found): Promise<boolean> {
  return (
    era !== undefined &&
    era.id !== cluster.era?.id &&
    era.number >= (cluster.era?.number ?? 0) &&
    (await cluster.isUsed(era))
  )
}

/** Whether the calls ended with a seal. */
function untilSealed(giving: Promise<unknown>): Promise<boolean> {
  return giving.then(
    () => false,
    (e: unknown) => {
      if (e instanceof Sealed) return true
      throw e
    },
  )
}
