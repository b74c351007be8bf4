/** What `dfs status` says about removals. */
import type { MembershipStatus } from '../api/members.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Membership } from './membership.js'
import type { Member } from './record.js'

/** A removal that was voided is reported for this long. */
const VOIDED_MS = 14 * 86_400_000
const ID_CHARS = 12
export const SEALS_PRIVATELY =
  'this device cannot give a new secret to the other members, so it neither syncs nor makes backups. Connect it to ' +
  'another full device, or check `dfs devices` and remove any device that you no longer have or do not recognize'

export function membershipStatus(membership: Membership): MembershipStatus | undefined {
  const { records, ownRemoval } = membership
  if (records.length === 0) return undefined
  const removals = [...membership.superseded, ...records].filter(({ removed }) => removed.length > 0).length
  if (!membership.isRemoved) return { removals }
  const record = ownRemoval ?? records[0]
  const by = membership.knownName(record.author) ?? encodeZ32(record.author).slice(0, ID_CHARS)
  return { removals, removed: { by, atMs: record.clockMs } }
}

function isolationWarnings({ isolation: { isRejoining, outsiders }, isRemoved }: Membership): string[] {
  if (isRemoved && isRejoining) return []
  if (isRejoining)
    return [
      'this device is rejoining the other devices; keep a full or storage device of theirs running until it has resynced',
    ]
  if (outsiders.length === 0) return []
  return [
    `this device belongs to a drive that was restored from a backup, and does not sync with ${outsiders.join(', ')}. ` +
      'To take their changes, run `dfs devices rejoin`, which keeps the restored files in a snapshot. ' +
      'To keep the restored drive and lock them out, run `dfs devices remove --former`',
  ]
}

/** dfs never lets a device remove itself, and always removes the original keys with a full device. */
function falseRemovals(membership: Membership): string[] {
  const { standing, digest, isRemoved } = membership
  const isFalse = ({ key }: Member): boolean => standing.isOpen || standing.removalOf(key)!.author.equals(key)
  return (digest && !isRemoved ? membership.formerDevices().filter(isFalse) : []).map(({ key, name }) => {
    const id = encodeZ32(key).slice(0, ID_CHARS)
    return (
      `the device ${name} (${id}) seems to have removed itself, and its keys may still be valid. ` +
      `Run \`dfs devices remove ${id}\` to lock it out`
    )
  })
}

function rivalWarning(membership: Membership, device: Buffer): string {
  const id = encodeZ32(device).slice(0, ID_CHARS)
  const state = membership.stateOf(device)
  const who =
    state === 'unknown'
      ? `an unknown device (${id})`
      : `the ${state === 'removed' ? 'removed ' : ''}device that joined as ${membership.knownName(device)} (${id})`
  return (
    `${who} has a different list of members, because two removals contradict each other. Never follow a lost device. ` +
    `If you have this one and its list is right, run \`dfs devices follow ${id}\`, which shows who would leave and return`
  )
}

export function membershipWarnings(membership: Membership, nowMs: number): string[] {
  const rivals = membership.rivals.map(({ device }) => rivalWarning(membership, device))
  const returned = membership.voided
    .filter(({ sinceMs }) => sinceMs > 0 && nowMs - sinceMs < VOIDED_MS)
    .flatMap(({ record }) => record.removed)
    .filter(({ key }) => membership.standing.member(key) !== undefined)
    .map(({ key, name }) => membership.knownName(key) ?? name)
  const warnings = [
    ...isolationWarnings(membership),
    ...(membership.sealsPrivately ? [SEALS_PRIVATELY] : []),
    ...rivals,
    ...falseRemovals(membership),
  ]
  if (returned.length === 0) return warnings
  const names = [...new Set(returned)].join(', ')
  return [
    ...warnings,
    `a removal no longer counts, because its author was removed too; these are members again: ${names}`,
  ]
}
