/** Finds what a store has posted and then lost, because it was restored to an earlier state. */
import type { Target } from '../backup/target.js'
import { entryHash } from '../log/entry.js'
import type { Log } from '../log/log.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { HeldLog } from '../swarm/messages.js'
import type { Contents } from './contents.js'
import { folderOf, readRuns, type Run } from './formats.js'
import type { MailboxHost } from './host.js'
import { isAheadOfStore, type Obstacle } from './obstacles.js'
import { differs } from './positions.js'
import { isAwaited } from './recipients.js'

/** An identity under which a store has used a mailbox. A restore turns this record back together with the log. */
export interface Poster {
  /** The device's key in hex. */
  key: string
  /** The store has had the entries of its letters up to this time. */
  letterMs: number
}

/** The identity that a store had before it became a separate device. */
export interface FormerPoster extends Poster {
  untilMs: number
}

/** Whether the poster's folder may have the only copy of changes. If so, its letters, bundles and packs must stay. */
export function hasLostChanges(host: MailboxHost, contents: Contents, { key, letterMs }: Poster): boolean {
  const [device, letter] = [Buffer.from(key, 'hex'), contents.letters.get(key)]
  if (!letter) return false
  const isAnnounced = contents.objects.has(letter.name) && letter.bundles.length + letter.packs.length > 0
  if (!isAnnounced && contents.of(device, 'entries').length + contents.of(device, 'pack').length === 0) return false
  // A resync ends the log, and reapplies only the entries that the store had.
  if (letter.clockMs <= letterMs) return isAheadOfStore(host, letter)
  return letter.heads.some((head) => head.device.equals(device) && !hasEntry(host.log, head))
}

/** Without a readable letter, only the bundles show that this device has posted entries that its store lacks. */
export async function hasLostBundles(host: MailboxHost, contents: Contents, target: Target): Promise<boolean> {
  const self = host.device.publicKey
  for (const { name } of contents.ownLetter ? [] : contents.of(self, 'entries')) {
    const runs = (await contents.read(target, self, name, readRuns)) ?? []
    if (isAheadOfStore(host, { heads: runs.map(endOf) })) return true
  }
  return false
}

function endOf({ entries, ...start }: Run): HeldLog {
  const last = entries.at(-1)
  return last ? { ...start, seq: start.seq + entries.length, hash: entryHash(last.signed) } : start
}

export function hasEntry(log: Log, head: Pick<HeldLog, 'incarnation' | 'seq' | 'hash'>): boolean {
  const inc = log.find(head.incarnation)
  if (log.head(inc).seq < head.seq || differs(log, head)) return false
  return (log.hashAt(inc, head.seq) ?? log.dropped.get(inc, head.seq)) !== undefined
}

/** The name of a mailbox, and the drive's folder in it. */
export interface MailboxPlace {
  name: string
  prefix: string
}

export function describeLostChanges({ name, prefix }: MailboxPlace, { key }: Poster): Omit<Obstacle, 'kind'> {
  return {
    text: 'this store was restored or copied, and the mailbox may have the only copy of changes that the store lacks',
    advice:
      'First run `dfs mailbox sync` on another full device. Then run dfs on both at the same time, and sync the mailbox here again. ' +
      `If this message stays, the changes cannot be merged: run \`dfs mailbox recover ${name}\` to copy their files into a new folder. ` +
      `To give up any that it cannot copy, delete the folder ${prefix}${folderOf(Buffer.from(key, 'hex'))} in the mailbox.`,
  }
}

/** Whether a former identity is still a member, and no other store goes on using it. */
export function isAbandoned(host: MailboxHost, contents: Contents, { key, untilMs }: FormerPoster): boolean {
  return (
    Boolean(host.replica.members.get(Buffer.from(key, 'hex'))) && (contents.letters.get(key)?.clockMs ?? 0) <= untilMs
  )
}

/** What the user has to do about a former identity. */
export function formerObstacles(
  host: MailboxHost,
  contents: Contents,
  place: MailboxPlace,
  former: FormerPoster,
): Obstacle[] {
  const [device, letter] = [Buffer.from(former.key, 'hex'), contents.letters.get(former.key)]
  const member = host.replica.members.get(device)
  if (!member || !isAbandoned(host, contents, former)) return []
  if (hasLostChanges(host, contents, former)) return [{ kind: 'link', ...describeLostChanges(place, former) }]
  if (!isAwaited(host, device, letter)) return []
  const command = `dfs devices aside ${encodeZ32(device).slice(0, 8)}`
  const text = `this store used to be ${member.name}, which is still awaited; unless another machine runs that device, run \`${command}\``
  return [{ kind: 'delay', text }]
}
