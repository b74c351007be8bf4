/** Tells the user about the moves and removals that a resync has not reapplied. */
import { Notices } from '../offline-work/notices.js'
import type { Replica } from '../replica/replica.js'
import { listingByNames, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'

/** Call it in the transaction that ends the reapplying. */
export function noteUnapplied(host: Pick<Replica, 'db' | 'tree' | 'clock'>, inos: readonly number[]): void {
  new Notices(host).add(worthReporting(host.tree, inos).map((ino) => ({ kind: 'unapplied', ino, op: 0 })))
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
