/** The engines that can order a drive, by the name that `create --order` takes; of an etcd cluster, by the beginning of its address. */
import { fail } from '../errors.js'
import type { Database } from '../store/index/database.js'
import { CausalEngine } from './causal/engine.js'
import { ChainEngine } from './chain/engine.js'
import { CHAIN, isChain, parseChain } from './chain/rules.js'
import type { DriveEngine, EngineHost } from './engine.js'
import { isEtcdAddress, parseEtcdAddress } from './quorum/address.js'
import { QuorumEngine } from './quorum/engine.js'
import { RAFT } from './quorum/member/raft.js'

export const ENGINES: Record<string, (host: EngineHost, order: string) => DriveEngine> = {
  causal: (host) => new CausalEngine(host),
  [CHAIN]: (host, order) => new ChainEngine(host, order),
  etcd: (host, order) => new QuorumEngine(host, order),
  [RAFT]: (host, order) => new QuorumEngine(host, order),
}

function makerOf(order: string) {
  const name = isEtcdAddress(order) ? 'etcd' : isChain(order) ? CHAIN : order
  return name === 'etcd' && !isEtcdAddress(order) ? undefined : ENGINES[name]
}

/** USAGE unless a drive can be ordered so. */
export function checkOrder(order: string): void {
  if (!makerOf(order)) throw fail('USAGE', `unknown ordering mode "${order}"; use causal, raft, chain, or the address of an etcd cluster (etcd://HOST:PORT/NAME)`)
  if (isEtcdAddress(order)) parseEtcdAddress(order)
  if (isChain(order)) parseChain(order)
}

/** What makes the engine of the drive in an index. STORE_NEWER if this dfs does not have it. */
export function engineOf(db: Database): (host: EngineHost) => DriveEngine {
  const order = db.getMeta('order') as string
  const make = makerOf(order)
  if (!make) throw fail('STORE_NEWER', `the drive uses the ordering mode "${order}", which this version of dfs does not support; upgrade dfs`)
  return (host) => make(host, order)
}

/** Whether devices write by themselves in this order, and their changes are merged. */
export function isMerged(order: string): boolean { return order === 'causal' || isChain(order) }
