/**
 * Turns a shared folder into a local one, and back. The two stores have no common transaction, so both directions take
 * the same steps, and a crash after any of them leaves at least one complete folder under the name:
 *
 *   1. Copy the folder to a temporary name on the other side. The next session deletes such a copy.
 *   2. Make the copy durable, and check that the original has not changed.
 *   3. Give the copy the name, and make that durable.
 *   4. Remove the original, except for entries that have changed since. dfs never resumes this step.
 */
import type { Conversion } from '../api/local.js'
import type { Unfinished } from '../vfs/temporary-names.js'
import type { Anchors } from './anchors.js'
import { FolderCopy, type Job } from './folder-copy.js'
import { announce, move, removeFolder, type Place, type Side } from './side.js'

export interface Sides {
  readonly shared: Side & { readonly unfinished: Unfinished }
  readonly local: Side
  readonly anchors: Anchors
}

/** Replaces the shared folder at `from` with a local folder at `to`. */
export async function makeLocal(
  { shared, local, anchors }: Sides,
  from: Place,
  to: Place,
  job: Job,
): Promise<Conversion> {
  const copy = await FolderCopy.survey(shared, from, job)
  const staging = anchors.staging()
  try {
    await copy.copyTo(local, staging)
    await anchors.attach(staging, to)
  } catch (error) {
    await removeFolder(local, staging).catch(leaveToNextSession)
    throw error
  }
  for (const directory of copy.directories) {
    const holder = anchors.holderOf(directory.original)
    // A local folder that hides a shared one cannot move, since the copy has that name. Its directory then stays.
    for (const nested of anchors.in(directory.original))
      await move(local, nested, { dir: directory.copy, name: nested.name }).then(
        () => announce(local, { dir: directory.copy, name: nested.name }),
        () => {},
      )
    await anchors.prune(holder)
  }
  await local.posix.sync()
  const isOriginalRemoved = await copy.removeOriginals(from, (dir) => anchors.in(dir).length > 0)
  if (isOriginalRemoved) shared.posix.watchers.events.removed(from.dir, from.name, 0, true)
  await shared.posix.syncNames()
  return { files: copy.files, bytes: copy.bytes, isOriginalRemoved }
}

/** Replaces the local folder at `place` of the shared tree with a shared folder. */
export async function shareLocal({ shared, local, anchors }: Sides, place: Place, job: Job): Promise<Conversion> {
  const anchor = { dir: anchors.holderOf(place.dir), name: place.name }
  const copy = await FolderCopy.survey(local, anchor, job)
  const counts = { files: copy.files, bytes: copy.bytes }
  const temporary = { dir: place.dir, name: shared.unfinished.begin(place.dir) }
  try {
    await copy.copyTo(shared, temporary)
    await move(shared, temporary, place)
  } catch (error) {
    await removeFolder(shared, temporary).then(() => shared.unfinished.ended(temporary.name), leaveToNextSession)
    throw error
  }
  shared.unfinished.ended(temporary.name)
  for (const changed of [temporary, place]) announce(shared, changed)
  await shared.posix.sync()
  if (!copy.isInPlace) return { ...counts, isOriginalRemoved: false }
  // A half-removed folder must not hide the complete one.
  const orphan = await anchors.detach(anchor)
  shared.posix.watchers.events.rebound(place.dir, place.name)
  const isOriginalRemoved = await copy.removeOriginals(orphan)
  await anchors.prune(orphan.dir)
  await local.posix.syncNames()
  return { ...counts, isOriginalRemoved }
}

function leaveToNextSession(): void {}
