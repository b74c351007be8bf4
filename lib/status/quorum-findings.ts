/** Warns when the failure of one more voter would make a drive with strong order read-only. */
import type { DeviceStatus, Finding, QuorumStatus } from '../api.js'
import { listOf } from './wording.js'

/** The fewest voters that tolerate a failure. */
const ENOUGH_VOTERS = 3

/** A drive that has too few devices for three voters gets only `quorumNotes`, because no setting could end the warning. */
export function quorumFindings(quorum: QuorumStatus | undefined, devices: readonly DeviceStatus[]): Finding[] {
  if (quorum?.mayLose !== 0) return []
  const voters = quorum.voters.filter(({ isLearning }) => !isLearning)
  const down = voters.filter(({ isConnected, hasFailed }) => !isConnected || hasFailed).map(({ name }) => name)
  if (down.length === 0 && candidates(devices) < ENOUGH_VOTERS) return []
  const cause = down.length > 0 ? ` ${listOf(down)} ${down.length === 1 ? 'is' : 'are'} not voting.` : ''
  return [
    {
      level: 'warning',
      code: 'no-spare-voter',
      title: 'No spare voter',
      text: `If ${needed(quorum)} fails, the drive becomes read-only.${cause}`,
      advice:
        down.length > 0
          ? 'Start dfs there and check `dfs status`, or choose other voters with `dfs quorum DEVICE...`.'
          : 'Choose three voters with `dfs quorum DEVICE...`.',
    },
  ]
}

export function quorumNotes(quorum: QuorumStatus | undefined, devices: readonly DeviceStatus[]): string[] {
  if (quorum?.mayLose !== 0 || candidates(devices) < 2 || quorumFindings(quorum, devices).length > 0) return []
  return [`if ${needed(quorum)} fails, the drive becomes read-only; add a third device, and make all three voters`]
}

function candidates(devices: readonly DeviceStatus[]): number {
  return devices.filter(({ role, isAway }) => (role === 'full' || role === 'storage') && !isAway).length
}

function needed({ voters }: QuorumStatus): string {
  return voters
    .filter(({ isConnected, isLearning, hasFailed }) => isConnected && !isLearning && !hasFailed)
    .map(({ name }) => name)
    .join(' or ')
}
