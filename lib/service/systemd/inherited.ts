/**
 * What a service keeps of the daemon that it has replaced, where its own options say nothing. The unit records it, so
 * that repeating the same `dfs service install` gives the same unit.
 */
import type { DaemonSetup } from '../../client/daemon-setup.js'
import { DISCOVERIES, type NetworkConfig } from '../../config.js'
import { orElse } from '../../util/processes.js'

export interface ServiceMount {
  dir: string
  options: readonly string[]
}

export interface Inherited extends Partial<Omit<NetworkConfig, 'peers'>> {
  mount?: ServiceMount
}

export interface Wishes {
  /** Its folder is canonical. */
  mount: ServiceMount | undefined
  neverMounts: boolean
  network: NetworkConfig
  isDiscoveryChosen: boolean
}

/** Of several mounts, the service gets the one on `dir`, or else the oldest. */
export function offeredBy({ mounts, network }: DaemonSetup, dir: string | undefined): Inherited {
  const mount = mounts.find((one) => one.dir === dir) ?? mounts.at(0)
  const { peers: _, discovery, ...rest } = network
  return {
    ...rest,
    ...(discovery.join() !== DISCOVERIES.join() && { discovery }),
    ...(mount && { mount: { dir: mount.dir, options: mount.options } }),
  }
}

export function inheritedByUnit(text: string): Inherited {
  return orElse({}, () => ({ ...(JSON.parse(/^Inherited=(.*)$/m.exec(text)?.[1] ?? '{}') as Inherited) }))
}

/** Returns the parts of `offered` that the wishes leave open. */
export function inherit(offered: Inherited, { mount, neverMounts, network, isDiscoveryChosen }: Wishes): Inherited {
  const isOpen: Record<keyof Inherited, boolean> = {
    mount: mount ? mount.dir === offered.mount?.dir && mount.options.length === 0 : !neverMounts,
    port: network.port === undefined,
    host: network.host === undefined,
    bootstrap: network.bootstrap === undefined,
    discovery: !isDiscoveryChosen,
  }
  const names = Object.keys(isOpen) as (keyof Inherited)[]
  return Object.fromEntries(names.flatMap((name) => (isOpen[name] && name in offered ? [[name, offered[name]]] : [])))
}
