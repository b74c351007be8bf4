/** Builds and signs the next membership record. */
import type { Clock } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Epoch } from '../keys/epochs.js'
import { carry, grant, Reach } from './epoch-secrets.js'
import type { KeyPair } from '../keys/key-pairs.js'
import { heads, withoutUnusedCopies } from './merge-records.js'
import { NO_BYTES, signRecord, type LogEnd, type Member, type MembershipRecord } from './record.js'

/** These two limits keep a thief's epochs and certificates from making its removal too large. */
const MAX_CARRIED = 1024
const MAX_NAMED_CERTIFIED = 256

export interface Draft {
  version: MembershipRecord['version']
  author: KeyPair
  counting: readonly MembershipRecord[]
  /** The epochs to which `epoch` has to lead. */
  held: ReadonlyMap<string, Epoch>
  epoch: Epoch
  /** Members that get the secret. */
  listed: readonly Member[]
  /** New members, which get it too. */
  added?: readonly Member[] | undefined
  removed?: readonly Member[]
  unconfirmed?: ReadonlySet<string> | undefined
  ends?: LogEnd[] | undefined
}

export function newRecord(
  { keys, clock }: { keys: DriveKeys; clock: Pick<Clock, 'nowMs'> },
  draft: Draft,
): MembershipRecord {
  const { version, author, counting, held, epoch, listed, added = [], removed = [], ends = [] } = draft
  // The end of the original full key removes all certified devices that are not listed.
  const isClosing = removed.some(({ key }) => key.equals(keys.driveId))
  const grants = [...listed.map((member) => ({ ...member, knows: [] })), ...added].map((one) => ({
    ...one,
    knows: draft.unconfirmed?.has(one.key.toString('hex')) ? [...one.knows, one.key] : one.knows,
    box: NO_BYTES,
  }))
  const body = {
    version,
    parents: heads(version > 1 ? withoutUnusedCopies(counting) : counting).map(({ id }) => Buffer.from(id, 'hex')),
    author: author.publicKey,
    clockMs: Math.max(0, Math.floor(clock.nowMs())),
    epoch: epoch.id,
    grants,
    removed: removed.filter(({ kind }, i) => !isClosing || kind !== 'certified' || i < MAX_NAMED_CERTIFIED),
    carried: uncarried(counting, held, epoch)
      .slice(0, MAX_CARRIED)
      .map((other) => carry(other, epoch)),
    ends,
  }
  return signRecord(
    body,
    author.secretKey,
    keys.authoritySecretKey!,
    (member, binding) => grant(member, epoch, binding).box,
  )
}

/** The held epochs that `epoch` must carry so that it leads to all of them. The latest lead to most of the others. */
export function uncarried(
  counting: readonly MembershipRecord[],
  held: ReadonlyMap<string, Epoch>,
  epoch: Epoch,
): Epoch[] {
  const reach = new Reach(counting, held).add(epoch)
  const named = counting.flatMap((record) => held.get(record.epoch.toString('hex')) ?? [])
  return [...held.values(), ...named].reverse().filter((other) => !reach.has(other.id) && reach.add(other))
}
