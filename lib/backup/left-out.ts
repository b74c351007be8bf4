/** Finds the changes that a device knows of but has not received, and that its backup therefore lacks. */
import type { PeerStatus } from '../api.js'
import type { LeftOutChanges } from '../api/backups.js'

export interface LeftOutHost {
  readonly journal: { readonly isShortOfRoom: boolean }
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

/** Undefined if no connected device has changes for this one. */
export function leftOutChanges({ journal, connection }: LeftOutHost): LeftOutChanges | undefined {
  const peers = connection.network?.peers() ?? []
  const devices = peers.filter(({ role, owedFromPeer }) => role !== 'guest' && owedFromPeer > 0).map(({ name }) => name)
  const isDiskFull = journal.isShortOfRoom
  return devices.length > 0 || isDiskFull ? { devices, isDiskFull } : undefined
}
