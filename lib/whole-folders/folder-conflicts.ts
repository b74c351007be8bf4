/** Lists the whole folders that have saved versions beside them (docs/reference/git.md#whole-folders). */
import type { Conflict, FolderVersion } from '../api.js'
import { slicer } from '../clock.js'
import { FormerAvailability, type FormerAvailabilityHost } from '../history/former-availability.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { extentsOf, filesBelow } from '../tree/walk.js'
import { MARKED_FOLDER, type WholeFolderKind } from '../tree/whole-folder-kinds.js'
import { folderName } from '../tree/tree-units.js'
import { folderWithId, isPutAside, kindOf, versionNoteOf } from '../tree/whole-folders.js'
import { sideOf, type ConflictParts } from '../vfs/conflicts.js'
import { FolderList } from '../vfs/folder-list.js'
import { beside } from '../vfs/path-api.js'
import { inodeBelow } from '../git/directories.js'

export interface FolderConflictsHost extends ConflictParts, FormerAvailabilityHost {
  readonly replica: Replica
  readonly versions: FolderList
}

export interface Version {
  inode: Inode
  side: FolderVersion
}

export interface FolderConflict {
  kind: WholeFolderKind
  path: Buffer
  /** The folder at `path`, unless it has been removed. */
  folder: Inode | undefined
  /** Whether that folder has changes of several devices. Otherwise it is the last of the `versions`. */
  isMixed: boolean
  versions: Version[]
  /** The names of the devices whose versions have not arrived. */
  missing: string[]
  /** A device has saved no version, so only the mixture has its changes. */
  hasUnsaved: boolean
}

/** The folders that were saved as a version. Those that still have their conflict names are unresolved. */
export function savedVersions(replica: Replica): FolderList {
  const { tree } = replica
  const isVersion = (folder: Inode): boolean => versionNoteOf(tree, folder) !== undefined
  const list = new FolderList(replica, 'folder_versions', isVersion)
  tree.rows.xattrChanged.on((ino) => {
    const inode = tree.get(ino)
    if (inode && isVersion(inode)) list.add(inode)
  })
  return list
}

/** All versions count as complete until `checkContents`. */
export function folderConflicts(host: FolderConflictsHost): FolderConflict[] {
  const { tree, versions } = host
  const byPath = new Map<string, Version[]>()
  for (const inode of versions.folders) {
    const [name, note] = [folderName(tree, inode), versionNoteOf(tree, inode)]
    const side = note && isConflictName(name) && sideOf(host, inode)
    if (!side) continue
    const mixture = mixtureOf(host, inode)
    const path = ((mixture && sideOf(host, mixture)?.path) ?? beside(side.path, plainName(name))).toString('latin1')
    byPath.set(path, [
      ...(byPath.get(path) ?? []),
      { inode, side: { ...side, mtimeMs: note.savedMs, isComplete: true } },
    ])
  }
  return [...byPath].map(([path, copies]) => conflictOf(host, Buffer.from(path, 'latin1'), copies))
}

/** The folder that was merged after this copy was saved. It may have been renamed or moved since. */
function mixtureOf({ tree, log }: FolderConflictsHost, copy: Inode): Inode | undefined {
  const folder = folderWithId(tree, log, versionNoteOf(tree, copy)!.mixed)
  const name = folder?.nlink ? folderName(tree, folder) : undefined
  return name && !isPutAside(name) && !isConflictName(name) ? folder : undefined
}

function conflictOf(host: FolderConflictsHost, path: Buffer, copies: Version[]): FolderConflict {
  const { tree, log, replica } = host
  const [{ inode: first }] = copies.sort((a, b) => a.side.mtimeMs - b.side.mtimeMs)
  const there = inodeBelow(tree, tree.get(ROOT_INO)!, path.toString('latin1'))
  const folder = there?.isDir ? there : undefined
  const notes = copies.map(({ inode }) => versionNoteOf(tree, inode)!)
  const merged = notes.filter(({ mixed }) => folder && folderWithId(tree, log, mixed)?.ino === folder.ino)
  const absent = [...new Set(merged.map(({ rival }) => rival))]
    .map((rival) => Buffer.from(rival, 'hex'))
    .filter((key) => !copies.some(({ side }) => side.device === encodeZ32(key)))
  // A device saves its version before it acknowledges the other's changes.
  const { unsettled } = replica.applier.order.to
  const isOver = copies.every(({ inode }) =>
    unsettled.isFinal(Math.abs(tree.rows.findName(inode.parent, inode.ino)!.op)),
  )
  const missing = absent
    .filter((key) => !isOver && !key.equals(host.device.publicKey))
    .map((key) => replica.members.author(key)?.name ?? 'another device')
  const versions = [...copies]
  if (folder && merged.length === 0) {
    const isThisDevice = !copies.some(({ side }) => side.isThisDevice)
    const side = { ...sideOf(host, folder)!, device: null, deviceName: '', isThisDevice, isComplete: true }
    versions.push({ inode: folder, side })
  }
  return {
    kind: kindOf(tree, first) ?? MARKED_FOLDER,
    path,
    folder,
    isMixed: merged.length > 0,
    versions,
    missing,
    hasUnsaved: absent.length > missing.length,
  }
}

/** Marks the versions with contents that neither this device nor a connected one has. */
export async function checkContents(host: FolderConflictsHost, { versions }: FolderConflict): Promise<void> {
  const { tree, chunks } = host
  const pause = slicer()
  for (const { inode, side } of chunks.lackedCount > 0 ? versions : []) {
    const used = new Set<number>()
    for await (const file of filesBelow(tree, inode)) {
      if (tree.rows.firstMissing(file.ino, 0, file.size) !== undefined)
        for await (const { chunk } of extentsOf(tree, file)) used.add(chunk)
      await pause()
    }
    side.isComplete = (await new FormerAvailability(host).unavailable([...used], { isAllDoubtful: true })).size === 0
  }
}

export function described(host: FolderConflictsHost, conflict: FolderConflict): Conflict {
  const { kind, folder, isMixed, versions, missing } = conflict
  const sides = versions.map(({ side }) => side)
  const plain = (folder && sideOf(host, folder)) ?? null
  return { aside: sides[0], plain, folder: { kind: kind.title, isMixed, versions: sides, missing } }
}
