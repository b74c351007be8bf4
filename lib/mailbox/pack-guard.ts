/**
 * Decides whether a pack may be removed. A pack is usually a spare copy, but it becomes the last one if its sender is lost,
 * has dropped the chunks from its cache, or has a damaged disk. Every removal of a pack that an earlier round has posted
 * passes this guard.
 */
import { slicer } from '../clock.js'
import type { StoredObject } from '../store/backends/backend.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { Bits } from '../util/bits.js'
import type { Contents } from './contents.js'
import type { MailboxHost } from './host.js'
import { ownObstacle } from './obstacles.js'
import { lacks } from './positions.js'
import { isAwaited } from './recipients.js'

/** Returns those of this device's packs that hold no last copy. A pack that is not indexed counts as unreadable. */
export function spareOwnPacks(
  host: MailboxHost,
  contents: Contents,
  packs: readonly StoredObject[],
): Promise<StoredObject[]> {
  return sparePacks(host, contents, packs, { knowsAllFiles: true, reportedAfterMs: 0, keepsHistory: false })
}

/** The same for packs of removed devices, which nobody can post again. */
export function spareOrphanedPacks(host: MailboxHost, contents: Contents): Promise<StoredObject[]> {
  const removals = host.membership.records.filter(({ removed }) => removed.length > 0)
  return sparePacks(host, contents, contents.orphanedPacks, {
    knowsAllFiles: hasCaughtUp(host, contents),
    // A device that has not reported since may have been lost together with the removed one.
    reportedAfterMs: Math.max(0, ...removals.map(({ clockMs }) => clockMs)),
    // A thief may have deleted the files.
    keepsHistory: true,
  })
}

interface Evidence {
  /** If false, a chunk that this device does not need may belong to an entry that has yet to arrive. */
  knowsAllFiles: boolean
  /** The copies of another device count only if its holding report is later than this. */
  reportedAfterMs: number
  /** Whether chunks count that only the trash and previous versions refer to. */
  keepsHistory: boolean
}

async function sparePacks(
  { chunks, copies, reports, device, journal }: MailboxHost,
  contents: Contents,
  packs: readonly StoredObject[],
  { knowsAllFiles, reportedAfterMs, keepsHistory }: Evidence,
): Promise<StoredObject[]> {
  const isCounted = ({ key }: { key: Buffer }): boolean =>
    key.equals(device.publicKey) || (reports.of(key.toString('hex'))?.clockMs ?? 0) > reportedAfterMs
  let search: Promise<Bits> | undefined
  const onNoDevice = (): Promise<Bits> => (search ??= copies.unreportedBy(copies.remaining().filter(isCounted)))
  const [{ last }, pause] = [chunks, slicer()]

  const isSpare = async ({ name }: StoredObject): Promise<boolean> => {
    const index = contents.packs.get(name)
    // An unreadable pack may contain anything, and the next read may succeed.
    if (!index) return knowsAllFiles && (await onNoDevice()).size === 0
    for (const id of index.keys()) {
      await pause()
      const num = chunks.findById(Buffer.from(id, 'latin1'))
      const { refs = 0, isNeeded = false } = chunks.identity(num) ?? {}
      if (refs > 0 && chunks.placeOf(num)!.seg !== ELSEWHERE && !chunks.bad.has(num)) continue
      if (!knowsAllFiles || num > last) return false
      if (isNeeded ? (await onNoDevice()).has(num) : keepsHistory && refs > 0) return false
    }
    return true
  }
  const spare: StoredObject[] = []
  for (const pack of packs) if (await isSpare(pack)) spare.push(pack)
  // Chunks that have just been collected must be durable first.
  if (spare.length > 0) await journal.settle()
  return spare
}

/** Whether this device has every entry that the removals have accepted, and that the other users of the mailbox have since announced. */
function hasCaughtUp(host: MailboxHost, { letters }: Contents): boolean {
  const { replica, membership, log } = host
  const hasEnds = membership.records
    .flatMap(({ ends }) => ends)
    .every(({ incarnation, seq }) => {
      const inc = log.find(incarnation)
      return inc >= 0 && log.head(inc).seq >= Math.min(seq, replica.fencing.cap(inc))
    })
  const hasLetters = replica.members.writers().every(({ device }) => {
    const letter = letters.get(device.toString('hex'))
    if (!letter || !isAwaited(host, device, letter)) return true
    const knowsRemovals = letter.hello.standing?.digest.toString('hex') === membership.digest?.toString('hex')
    return knowsRemovals && !letter.heads.some((head) => lacks(replica, head))
  })
  return hasEnds && hasLetters && !ownObstacle(host)
}
