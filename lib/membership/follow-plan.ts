/** Describes for the user what following a rival would do, and does it once the user has confirmed that. */
import type { FollowOptions, FollowPlan, MemberName } from '../api/members.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { nameOf } from './member-keys.js'
import type { Membership } from './membership.js'
import type { Member } from './record.js'

/** See MembersApi.planFollow. */
export function planFollow(membership: Membership, id: string): FollowPlan {
  const { device, leaving, entering } = membership.planFollow(id)
  const described = (member: Member): MemberName =>
    nameOf({ ...member, name: membership.knownName(member.key) ?? member.name })
  const isKnown = ({ key }: Member): boolean => membership.knownName(key) !== undefined
  const state = membership.stateOf(device)
  return {
    device: { id: encodeZ32(device), name: membership.knownName(device) ?? null, state },
    leaving: leaving.map(described),
    returning: entering.filter(isKnown).map(described),
    joining: entering.filter((member) => !isKnown(member)).map(described),
    toConfirm: [
      ...new Set(
        [...(state === 'member' ? [] : [device]), ...entering.map(({ key }) => key)].map((key) => encodeZ32(key)),
      ),
    ],
  }
}

/** See MembersApi.followDevice. */
export function followDevice(membership: Membership, id: string, { confirmed = [] }: FollowOptions = {}): void {
  if (planFollow(membership, id).toConfirm.some((one) => !confirmed.includes(one)))
    throw fail(
      'EPERM',
      'following that device would give the drive to removed or unknown members that you have not confirmed; run dfs devices follow to see them',
    )
  membership.follow(id)
}
