/** Chooses the services that belong to an order. */
import { fail } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Lifetime } from '../util/lifetime.js'
import { CausalEngine } from '../order/causal/engine.js'
import { ChainEngine } from '../order/chain/engine.js'
import { isMerged } from '../order/engines.js'
import { QuorumEngine } from '../order/quorum/engine.js'
import { RAFT, RaftQuorum, type RaftHost } from '../order/quorum/member/raft.js'
import { CausalServices } from './causal-services.js'
import { ChainServices } from './chain-services.js'
import {
  NO_LOCKS_SETTING,
  OrderServices,
  type Founding,
  type OrderHost,
  type OrderOptions,
  type Voter,
} from './order-services.js'
import { QuorumReaderServices, QuorumServices } from './quorum-services.js'
import { claimOrder, type MakeSequencer } from './quorum.js'

export function servicesOf(host: OrderHost, options: OrderOptions): OrderServices {
  const { engine } = host.replica
  if (engine instanceof ChainEngine) return new ChainServices(host, engine)
  if (engine instanceof CausalEngine) return new CausalServices(host, engine)
  if (engine instanceof QuorumEngine)
    return host.keys.canWrite ? new QuorumServices(host, engine, options) : new QuorumReaderServices(host)
  return new OrderServices(host)
}

/** A storage peer cannot tell which order its drive has. It votes if it is asked to, on calls that it cannot read. */
export function storageVoter(host: RaftHost): Voter {
  return new RaftQuorum(host)
}

/** Throws USAGE if a new drive with this order cannot have one of these settings. */
export function checkNewSettings(order: string, names: string[]): void {
  if (names.includes('locks') && !isMerged(order)) throw fail('USAGE', NO_LOCKS_SETTING)
}

/** Claims a place for a new drive with its quorum, if the order has one. Throws as `claimOrder`. */
export async function foundOrder(
  order: string,
  host: RaftHost & { keys: DriveKeys; life: Lifetime },
  sequencer?: MakeSequencer,
): Promise<Founding | undefined> {
  if (isMerged(order)) return undefined
  const voter = order === RAFT && !sequencer ? host.life.own('order', await RaftQuorum.found(host)) : undefined
  return { voter, claim: await claimOrder(order, host.keys, host.timers, sequencer ?? voter?.sequencer) }
}
