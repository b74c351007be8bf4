/** This device's versions follow the moves of their folders, and become as private as other devices have made those. */
import { INO_HIGH, type FactualOp } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import type { ChangeSet } from '../tree/changes.js'
import { closeVersion } from '../tree/close-version.js'
import type { Inode } from '../tree/inode.js'
import type { Outcome } from '../tree/tree.js'
import { folderWithId, versionNoteOf, type VersionNote } from '../tree/whole-folders.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import type { FolderUseHost } from './folder-use.js'
import { followMove } from './save-version.js'

export function followOriginals(host: FolderUseHost, { inodes }: ChangeSet, arrived: readonly Arrived[]): void {
  const { tree, replica, clock, posix } = host
  const versions = ownVersions(host)
  if (versions.length === 0) return
  const moves = arrived.flatMap(({ ops }) => ops.filter((op) => op.type === 'rename'))
  for (const { copy, original } of versions)
    for (const op of moves)
      if (op.ino === original.ino && followsMoves(versionNoteOf(tree, copy)!)) followMove(host, copy, original, op)
  const changed = [...inodes].flatMap(([ino, was]) => {
    const now = tree.get(ino)
    if (!was || !now?.nlink) return []
    if (now.mode === was.mode && now.gid === was.gid) return []
    return now.isDir ? now : (tree.get(now.parent) ?? [])
  })
  const submit = (op: FactualOp): Outcome => {
    const outcome = replica.engine.ownLog!.submitNow(op)
    posix.watchers.tell(null, (watcher) => watcher.inodeChanged(op.ino, -1, 0))
    return outcome
  }
  const writer = new TreeWriter({ tree, now: () => clock.now(), newIno: () => posix.newIno(), submit }, 'privacy')
  for (const { copy, original } of versions) {
    const isMoved = inodes.has(original.ino) && original.parent !== copy.parent
    if (!isMoved && !changed.some((dir) => tree.isWithin(dir, original))) continue
    closeVersion(writer, tree, copy, original)
  }
}

/** This device's copies, each with the folder that it was made of. */
function ownVersions({ tree, replica, versions, device }: FolderUseHost): { copy: Inode; original: Inode }[] {
  return versions.folders.flatMap((copy) => {
    const isOwn = replica.log.deviceOf(Math.floor(copy.ino / INO_HIGH)).equals(device.publicKey)
    const note = versionNoteOf(tree, copy)
    const original = isOwn && folderWithId(tree, replica.log, note?.provisional?.of ?? note?.mixed ?? '')
    return original ? { copy, original } : []
  })
}

function followsMoves({ checkout, provisional }: VersionNote): boolean {
  return !checkout && !provisional
}
