/** Remembers for some days the moves and removals that a resync has not reapplied, so that the status can say so. */
import type { Replica } from '../replica/replica.js'
import { listingByNames, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { listOf, MAX_LISTED } from './wording.js'
import { pathOf } from '../vfs/conflicts.js'

const SHOWN_MS = 7 * 86_400_000
const MAX_ITEMS = 1000

interface Unapplied {
  atMs: number
  inos: number[]
}

type Host = Pick<Replica, 'db' | 'tree' | 'clock'>

/** Call it in the transaction that ends the reapplying. */
export function noteUnapplied({ db, tree, clock }: Host, inos: readonly number[]): void {
  const note: Unapplied = { atMs: clock.nowMs(), inos: worthReporting(tree, inos).slice(0, MAX_ITEMS) }
  db.setMeta('unapplied', JSON.stringify(note))
}

/** Leaves out what lies in a reported folder, and what programs manage: journals, git directories and whole folders. */
function worthReporting(tree: Tree, inos: readonly number[]): number[] {
  const [units, all] = [new TreeUnits(tree, listingByNames), new Set(inos)]
  return [...all].filter((ino) => {
    const inode = tree.get(ino)
    return (inode ? tree.rows.namesOf(inode) : []).some(({ parent, key, name: sealed }) => {
      const name = tree.openName(key, sealed).toString('latin1')
      const { top, main } = units.of(parent, name)
      return !all.has(parent) && !top && main === name
    })
  })
}

/** The warning, unless the files have been removed since. */
export function unappliedText({ db, tree, clock }: Host): string[] {
  const { atMs = 0, inos = [] } = JSON.parse(db.getMeta('unapplied') ?? '{}') as Partial<Unapplied>
  const present = inos.flatMap((ino) => (tree.get(ino)?.nlink ? tree.get(ino)! : []))
  if (present.length === 0 || Math.abs(clock.nowMs() - atMs) >= SHOWN_MS) return []
  const paths = present.slice(0, MAX_LISTED).flatMap((inode) => pathOf(tree, inode)?.toString() ?? [])
  const [was, it] = present.length === 1 ? ['was', 'it'] : ['were', 'them']
  return [
    `${listOf(paths, present.length)} ${was} not moved or removed as on this device, because another device changed ${it} while this one was away`,
  ]
}
