/**
 * Until the version of another device has arrived, only the merged work tree has its files, and it may never come back. The
 * mixture is therefore saved and listed before a version is restored over it.
 */
import { inodeBelow } from '../git/directories.js'
import { MIXED_MARK } from '../tree/whole-folders.js'
import { saveCheckout, type CheckoutSaverHost } from './checkout-saver.js'
import { checkoutCopies, checkoutVersions, isOwnOp, type CheckoutVersion } from './checkout-versions.js'
import { hasLaterWork } from './later-work.js'
import { placeForCopies, placeOf } from './version-edits.js'

/** The mixtures that stand for the missing versions of rivals. Saves one if necessary, and throws as `VersionEdits.copy`. */
export async function mixturesFor(
  host: CheckoutSaverHost,
  version: CheckoutVersion,
  absent: readonly Buffer[],
): Promise<CheckoutVersion[]> {
  const { tree, edits, clock } = host
  const mixedWith = mixturesOf(host, version).map(({ note }) => note.rival)
  // A user may have discarded the mixture since.
  const saved = [...mixedWith, ...(version.note.checkout.absentees ?? [])]
  const unsaved = absent.find((key) => !saved.includes(key.toString('hex')))
  if (unsaved) {
    const checkout = { ...version.note.checkout, isMixture: true, isRestored: false }
    const name = (): Buffer =>
      edits.writer.conflictPlace(placeForCopies(tree, version.top), MIXED_MARK, clock.now().sec).name
    await saveCheckout(host, version, checkout, unsaved, name)
  }
  return absent.length > 0 ? mixturesOf(host, version) : []
}

/** Deletes the mixtures that this device has saved, if the versions and the work tree have all their files. */
export async function removeMixtures(host: CheckoutSaverHost, version: CheckoutVersion): Promise<void> {
  const { tree, edits } = host
  const versions = checkoutVersions(host).filter(({ top }) => top.ino === version.top.ino)
  for (const { inode } of mixturesOf(host, version).filter((one) => isOwnOp(host, one.inode.ino))) {
    const holders = [...versions.map((one) => one.inode), version.top]
    if (!(await hasLaterWork(tree, inode, holders, inodeBelow(tree, inode, '.git'))))
      await edits.remove(placeOf(tree, inode), 'superseded-copy')
  }
}

function mixturesOf(host: CheckoutSaverHost, { top }: CheckoutVersion): CheckoutVersion[] {
  return checkoutCopies(host).filter((one) => one.top.ino === top.ino && one.note.checkout.isMixture)
}
