/**
 * Finds the sets that are ahead of a store: they have changes that it lacks, for example because it was put back from an
 * old image. The sets that such a store writes must not displace them.
 *
 * Log positions cannot show that a resync has reapplied a change, or that the user has released a set. A store therefore
 * judges each set only when it first sees it, and every new head names the earlier sets whose changes it may lack.
 */
import type { Replica } from '../replica/replica.js'
import type { SnapshotLog } from '../replica/snapshot/manifest.js'
import type { Catalog } from './catalog.js'
import type { ListedSet } from './layout.js'
import type { BackupPlan } from './plan.js'
import { readSetHead } from './set.js'
import type { Target } from './target.js'

export interface Comparison {
  target: Target
  driveId: Buffer
  replica: Pick<Replica, 'log' | 'removedLogs'>
  /** An entry counts as present only if its hash is still known. Otherwise, a log that is long enough suffices. */
  needsProof: boolean
}

/** Returns those of `sets` whose changes the store lacks. Both lists begin with the oldest set. */
export async function lackedSets(sets: readonly ListedSet[], comparison: Comparison): Promise<ListedSet[]> {
  const lacked: ListedSet[] = []
  /** The newest set whose changes the store has. It answers for the sets before it. */
  let witness: { number: number; lacks: Set<string> } | undefined
  for (const set of sets.toReversed()) {
    if (witness && set.number < witness.number) {
      if (witness.lacks.has(set.id)) lacked.push(set)
      continue
    }
    const head = await readSetHead(comparison.target, set, comparison.driveId)
    if (!head?.snapshot.logs.every((log) => hasEntries(comparison, log))) lacked.push(set)
    else if (head.lacks) witness ??= { number: set.number, lacks: new Set(head.lacks) }
  }
  return lacked.reverse()
}

/** The entries that a removal has rejected do not count. */
function hasEntries({ replica: { log, removedLogs }, needsProof }: Comparison, theirs: SnapshotLog): boolean {
  const inc = log.find(theirs.incarnation)
  const seq = Math.min(theirs.seq, removedLogs.endOf(theirs))
  if (log.head(inc).seq < seq) return false
  if (seq === 0 || seq < theirs.seq) return true
  const hash = log.hashAt(inc, seq) ?? log.dropped.get(inc, seq)
  return hash ? hash.equals(theirs.hash.subarray(0, hash.length)) : !needsProof
}

/** Sets `isAhead` on the sets that the plan notes as such, and on the new ones whose changes the store lacks. */
export async function markAhead(
  catalog: Catalog,
  { ahead = [], disks = [] }: Pick<BackupPlan, 'ahead' | 'disks'>,
  comparison: Comparison,
): Promise<Catalog> {
  const judged = new Set([...ahead, ...disks.flatMap(({ sets }) => sets)].map(({ id }) => id))
  const fresh = catalog.sets.filter(({ id }) => !judged.has(id))
  const ids = new Set([...ahead, ...(await lackedSets(fresh, comparison))].map(({ id }) => id))
  const mark = (sets: ListedSet[]): ListedSet[] =>
    sets.map((set) => (ids.has(set.id) ? { ...set, isAhead: true } : set))
  return { sets: mark(catalog.sets), unreadable: mark(catalog.unreadable), missing: mark(catalog.missing) }
}
