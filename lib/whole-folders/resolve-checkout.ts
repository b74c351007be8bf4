/** Resolves the conflict of a git checkout. The work tree stays where it is, because it holds the repository. */
import { fail } from '../errors.js'
import { inodeBelow } from '../git/directories.js'
import type { Inode } from '../tree/inode.js'
import { isConflictName, markedName } from '../tree/conflict-name.js'
import { REPLACED_MARK, versionNoteOp } from '../tree/whole-folders.js'
import { beside, text } from '../vfs/path-api.js'
import {
  checkoutEntries,
  CheckoutRestore,
  NO_LATER_WORK,
  savedUnits,
  trackedUnits,
  type CheckoutFolders,
} from './checkout-files.js'
import { checkoutCopies } from './checkout-versions.js'
import { must } from './folder-copy.js'
import type { FolderConflictsHost } from './folder-conflicts.js'
import { withCopy } from './save-version.js'
import { placeForCopies, placeOf } from './version-edits.js'
import type { CheckoutSaverHost } from './checkout-saver.js'

export type ResolveCheckoutHost = FolderConflictsHost & CheckoutSaverHost

/**
 * Writes `chosen` into the work tree, if it is given. Returns the path of a copy of what was there before. Throws EBUSY
 * while git is running.
 */
export async function chooseCheckout(
  host: ResolveCheckoutHost,
  checkout: CheckoutFolders,
  path: Buffer,
  chosen: Inode | undefined,
): Promise<Buffer | undefined> {
  const { tree, edits, clock, files } = host
  const { top, gitDir } = checkout
  if (chosen && ['index.lock', 'HEAD.lock'].some((name) => inodeBelow(tree, gitDir, name)))
    throw fail('EBUSY', `git is running in ${text(path)}; try again when it has finished`)
  // From here on, only a version that stays in the work tree is restored again.
  edits.apply(() => {
    for (const { inode, note } of checkoutCopies(host).filter((one) => one.top.ino === top.ino)) {
      const state = {
        ...note.checkout,
        isRestored: note.checkout.isRestored && !chosen && !isConflictName(placeOf(tree, inode).name),
      }
      must(edits.writer.submit(versionNoteOp(inode.ino, clock, { ...note, checkout: state, isChosen: true })))
    }
  })
  if (!chosen) return undefined
  let former: Buffer | undefined
  const saved = [chosen]
  const tracked = (await trackedUnits(host, checkout)).union(await savedUnits(host, top, saved))
  await withCopy(host, top, checkoutEntries(tree, checkout, tracked), (copy, temporary) => {
    saved.push(tree.get(copy.ino)!)
    const isTaken = (one: Buffer): boolean => tree.lookup(tree.get(temporary.parent)!, one) !== 0
    const name = markedName(placeForCopies(tree, top).name, REPLACED_MARK, isTaken)
    edits.apply(() => must(edits.writer.move(copy.ino, temporary, { parent: temporary.parent, name }, [])))
    former = beside(path, name)
  })
  await edits.inSlices(
    new CheckoutRestore({ tree, files, writer: edits.writer }, NO_LATER_WORK, await savedUnits(host, top, saved)).steps(
      chosen,
      checkout,
    ),
  )
  return former
}
