/**
 * `mine` and `theirs` go by the device that wrote each side last. But SQLite writes to a database even for a query, so a
 * look at the other device's version makes it count as one's own. The name and the record of a copy tell who had it first.
 */
import type { Conflict } from '../api.js'
import { inodeBelow } from '../git/directories.js'
import type { Replica } from '../replica/replica.js'
import { isDatabase } from '../tree/companions.js'
import { isNamedAfter } from '../tree/conflict-name.js'
import { INO_HIGH, ROOT_INO } from '../tree/inode.js'
import { listingOf } from '../tree/tree-units.js'

export interface SwappedSidesHost {
  readonly replica: Pick<Replica, 'tree' | 'log' | 'deviceName'>
  readonly device: { readonly publicKey: Buffer }
}

/** Whether writes since the conflict may have turned the meaning of `mine` around. */
export function maySidesBeSwapped({ replica, device }: SwappedSidesHost, { aside, plain }: Conflict): boolean {
  const { tree, log, deviceName } = replica
  const copy = inodeBelow(tree, tree.get(ROOT_INO)!, aside.path.toString('latin1'))
  if (!plain || !copy?.isFile) return false
  const name = aside.path.subarray(aside.path.lastIndexOf('/') + 1)
  // The op that has made the copy is that of the winner, unless a device has put its own version aside.
  const maker = Math.floor((tree.rows.conflicts.get(copy.ino)?.op ?? 0) / INO_HIGH)
  const isMadeHere = maker > 0 && log.deviceOf(maker).equals(device.publicKey)
  const isNamedHere = isNamedAfter(name, deviceName)
  if (!aside.isThisDevice) return isNamedHere && !isMadeHere && aside.deviceName !== deviceName
  if (!plain.isThisDevice) return !isNamedHere && isMadeHere && isNamedAfter(name, plain.deviceName)
  if (!isMadeHere) return isNamedHere || !isNamedAfter(name, tree.rows.author(maker))
  return isNamedHere && isDatabase(listingOf(tree, copy.parent).header!(name.toString('latin1')))
}
