/**
 * A resync merges nothing: where both sides have touched a file, that of the other devices stays as it is, and this
 * device's version goes beside it (docs/internals/membership.md, "Resync"). This module finds the contests that a
 * comparison of contents alone would miss, because one side has changed the file and the other its name.
 */
import { foldersUpFrom } from '../git/directories.js'
import { Places } from '../offline-work/places.js'
import { WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { ROTATION_SUFFIX } from '../tree/merge/saves.js'
import { listingByNames, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import type { DivergedFoldersHost } from './diverged-folders.js'
import { isSame, type Name, type Place } from './reapply-names.js'

/** Databases, git directories and whole folders have their own contests. */
export function standsAlone(tree: Tree, places: readonly Place[]): boolean {
  const units = new TreeUnits(tree, listingByNames)
  return places.every(({ parent, name }) => units.of(parent, name.toString('latin1')).kind === 'file')
}

/**
 * Whether this device has taken one of its present `names` from a file that the others have edited. Their edit would
 * otherwise end up in a backup file or a trash. Appended lines follow a log that was rotated.
 */
export function isMoveContested(
  { old, now: tree, wasSeen }: DivergedFoldersHost,
  [was, now]: [Inode, Inode],
  names: readonly Name[],
  wanted: readonly Place[],
): boolean {
  if (!now.isFile || wasSeen(now.version) || old.isEqual(was, now)) return false
  const isKept = (name: Name): boolean =>
    wanted.some((place) => isSame(place, name) || (Boolean(now.flags & WAS_APPENDED_TO) && isRotation(name, place)))
  return !names.every(isKept) && standsAlone(tree, names)
}

function isRotation({ name: from }: Place, { name: to }: Place): boolean {
  return to.subarray(0, from.length).equals(from) && ROTATION_SUFFIX.test(to.toString('latin1', from.length))
}

/** Whether the others have moved a file away from `place` and put another there, as a save with a backup does. */
export function isReplacedThere({ now: tree, wasSeen }: DivergedFoldersHost, now: Inode, place: Place): boolean {
  const key = tree.get(place.parent)?.isDir ? tree.keyOf(place.parent, place.name) : undefined
  const entry = key && tree.rows.named(place.parent, key)
  return entry !== undefined && entry.ino !== now.ino && !wasSeen(Math.abs(entry.op)) && standsAlone(tree, [place])
}

/** What the others have moved into a file manager's trash counts as removed if this device has written to it. */
export function leaveTrashedAlone({ old, now, changes }: DivergedFoldersHost): void {
  const [before, after] = [new Places(old.tree), new Places(now)]
  for (const [ino, { isCreated }] of changes.touched) {
    const was = old.tree.get(ino)
    if (!was?.nlink || !(isCreated || (was.isFile && changes.isChangedHere(was)))) continue
    for (const own of [was, ...foldersUpFrom(old.tree, was.parent)]) {
      const theirs = old.now(own.ino)
      if (theirs && after.canAround(theirs.parent) && !before.canAround(own.parent)) old.untouchable.add(theirs.ino)
    }
  }
}
