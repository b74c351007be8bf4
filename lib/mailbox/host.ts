import type { PeerStatus } from '../api.js'
import type { ChunkReaderHost } from '../backup/chunk-reader.js'
import type { Cache } from '../cache/cache.js'
import type { Clock } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import type { Log } from '../log/log.js'
import type { Owed } from '../maintenance/missing-chunks.js'
import type { Membership } from '../membership/membership.js'
import type { KnownCopies } from '../placement/known-copies.js'
import type { Reports } from '../placement/reports.js'
import type { SoleCopies } from '../placement/sole-copies.js'
import type { Inbox } from '../replica/inbox.js'
import type { DeviceVersions } from '../replica/members/device-versions.js'
import type { Replica } from '../replica/replica.js'
import type { Backend } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import type { Room } from '../store/room.js'
import type { Arrivals } from '../swarm/chunks/received-chunks.js'
import type { DriveNetwork } from '../swarm/host.js'
import type { TrafficRules } from '../traffic/traffic-rules.js'
import type { Posix } from '../vfs/posix.js'

/** The parts of a device that its mailboxes use. */
export type MailboxHost = ChunkReaderHost & {
  readonly dir: string
  readonly platform: { readonly mailboxBackend?: Backend | undefined }
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: Device
  readonly clock: Clock
  readonly tasks: Tasks
  readonly log: Log
  readonly replica: Replica
  readonly membership: Membership
  readonly deviceVersions: DeviceVersions
  readonly inbox: Inbox
  readonly arrivals: Arrivals
  readonly room: Room
  readonly cache: Cache
  readonly former: { refresh(): Promise<void> }
  readonly reports: Reports
  readonly copies: Pick<KnownCopies, 'remaining' | 'unreportedBy'>
  readonly soles: Pick<SoleCopies, 'find' | 'files'>
  readonly trafficRules: TrafficRules
  readonly order: { readonly name: string }
  readonly posix: Posix
  readonly connection: { readonly network: DriveNetwork | null }
  owed(): Owed
}

/** The ids of the devices that get this one's changes over the network. */
export function linkedDevices({ connection: { network } }: MailboxHost): string[] {
  const linked: Pick<PeerStatus, 'device'>[] = network ? [...network.peers(), ...network.indirect()] : []
  return linked.map(({ device }) => device)
}
