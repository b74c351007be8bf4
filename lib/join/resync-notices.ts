/** Tells the user about the moves and removals that a resync has not reapplied, and about work that it has hidden. */
import { foldersUpFrom } from '../git/directories.js'
import { Notices } from '../offline-work/notices.js'
import { Places } from '../offline-work/places.js'
import type { Replica } from '../replica/replica.js'
import { listingByNames, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import type { FormerIndex } from './former-index.js'
import type { UnsharedChanges } from './unshared-changes.js'

type Host = Pick<Replica, 'db' | 'tree' | 'clock'>

/** Call it in the transaction that ends the reapplying. */
export function noteUnapplied(host: Host, inos: readonly number[]): void {
  new Notices(host).add(worthReporting(host.tree, inos).map((ino) => ({ kind: 'unapplied', ino, op: 0 })))
}

/** Notes the items that the others have moved to a hidden place, if this device has worked in them. Call it after the moves. */
export function noteHidden(host: Host, old: FormerIndex, changes: UnsharedChanges): void {
  const [before, after] = [new Places(old.tree), new Places(host.tree)]
  const hidden = new Set<number>()
  for (const [ino, { isCreated }] of changes.touched) {
    const was = old.tree.get(ino)
    if (!was?.nlink || !(isCreated || changes.isChangedHere(was))) continue
    const own = [was, ...foldersUpFrom(old.tree, was.parent)].find((one) => old.now(one.ino)?.nlink)
    const now = own && old.now(own.ino)
    if (now && after.isHidden(after.of(now)) && !before.isHidden(before.of(own)) && !after.isTrashed(now))
      hidden.add(now.ino)
  }
  new Notices(host).add([...hidden].map((ino) => ({ kind: 'hidden', ino, op: 0 })))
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
