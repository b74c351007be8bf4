/** What a daemon tells a service that is to take its place. */
import type { NetworkConfig } from '../config.js'
import type { HttpRequest } from './http-request.js'
import type { MountRequest } from './mounting.js'

export interface DaemonSetup {
  /** The user that the daemon runs as. */
  uid: number
  /** `dfs mount` has started it, and not `dfs serve`. */
  isForMounts: boolean
  network: NetworkConfig
  /** Oldest first. */
  mounts: MountRequest[]
  servers: HttpRequest[]
}
