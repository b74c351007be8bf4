/** Lists the whole folders that have saved versions beside them (docs/reference/git.md#whole-folders). */
import type { Conflict, FolderVersion } from '../api.js'
import { slicer } from '../clock.js'
import { FormerAvailability, type FormerAvailabilityHost } from '../history/former-availability.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { extentsOf, filesBelow } from '../tree/walk.js'
import { GIT_CHECKOUT, MARKED_FOLDER, type WholeFolderKind } from '../tree/whole-folder-kinds.js'
import { folderName } from '../tree/tree-units.js'
import { folderWithId, isPutAside, isUndecided, kindOf, versionNoteOf } from '../tree/whole-folders.js'
import { sideOf, type ConflictParts } from '../vfs/conflicts.js'
import { FolderList } from '../vfs/folder-list.js'
import { beside } from '../vfs/path-api.js'
import { inodeBelow } from '../git/directories.js'
import type { CheckoutFolders } from './checkout-files.js'
import { checkoutCopies, type CheckoutVersion } from './checkout-versions.js'
import type { ClosedMixtures } from './closed-mixtures.js'
import type { FolderViews } from './folder-views.js'

export interface FolderConflictsHost extends ConflictParts, FormerAvailabilityHost {
  readonly replica: Replica
  readonly versions: FolderList
  readonly closedMixtures: ClosedMixtures
  readonly folderViews: FolderViews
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
  /** Present if that folder is a git checkout, whose versions lack the repository. */
  checkout?: CheckoutFolders
  /** Whether that folder has changes of several devices. Otherwise it is the last of the `versions`. */
  isMixed: boolean
  /** The folders with the changes of several devices that the versions have displaced. */
  mixtures: Inode[]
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
  const { tree, versions, closedMixtures } = host
  const byPath = new Map<string, Version[]>()
  const copiesAt = (path: Buffer): Version[] => byPath.getOrInsert(path.toString('latin1'), [])
  const ofCheckouts = checkoutCopies(host)
  for (const inode of versions.folders.filter((one) => !ofCheckouts.some((version) => version.inode === one))) {
    const [name, note] = [folderName(tree, inode), versionNoteOf(tree, inode)]
    const isBeside = isConflictName(name)
    const version = note && (isBeside || isUndecided(tree, inode)) && versionOf(host, inode)
    if (!version) continue
    const mixture = isBeside ? mixtureAtPath(host, inode) : undefined
    const copies = copiesAt((mixture && sideOf(host, mixture)?.path) ?? beside(version.side.path, plainName(name)))
    if (isBeside) copies.push(version)
  }
  for (const { folder } of closedMixtures.list()) {
    const side = sideOf(host, folder)
    if (side) copiesAt(side.path)
  }
  return [...byPath]
    .map(([path, copies]) => conflictOf(host, Buffer.from(path, 'latin1'), copies))
    .concat(
      [...Map.groupBy(ofCheckouts, ({ top }) => top.ino).values()].flatMap(
        (all) => checkoutConflictOf(host, all) ?? [],
      ),
    )
    .filter(
      (one) =>
        one.isMixed ||
        one.hasUnsaved ||
        one.missing.length > 0 ||
        one.versions.some(({ inode }) => inode !== one.folder),
    )
}

/** The folder that this version was copied from, if it is still where it was put aside. */
export function asideMixtureOf({ tree, log }: Pick<Replica, 'tree' | 'log'>, version: Inode): Inode | undefined {
  const folder = folderWithId(tree, log, versionNoteOf(tree, version)?.mixed ?? '')
  return folder?.nlink && isPutAside(folderName(tree, folder)) ? folder : undefined
}

/** Whether all devices have acknowledged the name of a folder. A device saves its version before it does. */
export function isNamedForGood({ tree, applier }: Pick<Replica, 'tree' | 'applier'>, { parent, ino }: Inode): boolean {
  return applier.order.to.unsettled.isFinal(Math.abs(tree.rows.findName(parent, ino)?.op ?? 0))
}

function versionOf(host: FolderConflictsHost, inode: Inode): Version | undefined {
  const side = sideOf(host, inode)
  return side && { inode, side: { ...side, mtimeMs: versionNoteOf(host.tree, inode)!.savedMs, isComplete: true } }
}

/** Release 1.2 left the mixture at its path. It may have been renamed or moved since. */
function mixtureAtPath({ tree, log }: FolderConflictsHost, copy: Inode): Inode | undefined {
  const { mixed, includes } = versionNoteOf(tree, copy)!
  const folder = includes ? undefined : folderWithId(tree, log, mixed)
  const name = folder?.nlink ? folderName(tree, folder) : undefined
  return name && !isPutAside(name) && !isConflictName(name) ? folder : undefined
}

function conflictOf(host: FolderConflictsHost, path: Buffer, copies: Version[]): FolderConflict {
  const { tree, replica } = host
  const there = inodeBelow(tree, tree.get(ROOT_INO)!, path.toString('latin1'))
  const folder = there?.isDir ? there : undefined
  const closed = host.closedMixtures.list().find((one) => one.folder === folder)
  const merged = copies.filter(({ inode }) => folder && mixtureAtPath(host, inode) === folder)
  const isMixed = closed !== undefined || merged.length > 0
  const versions = copies.toSorted((a, b) => a.side.mtimeMs - b.side.mtimeMs)
  if (folder && !isMixed) {
    const isThisDevice = !copies.some(({ side }) => side.isThisDevice)
    const side = { ...sideOf(host, folder)!, device: null, deviceName: '', isThisDevice, isComplete: true }
    versions.push((isUndecided(tree, folder) && versionOf(host, folder)) || { inode: folder, side })
  }
  const undecided = versions
    .filter((one) => merged.includes(one) || isUndecided(tree, one.inode))
    .map(({ inode }) => inode)
  const mixtures = [...new Set(undecided.flatMap((version) => asideMixtureOf(replica, version) ?? []))]
  const rivals = [...undecided.map((version) => versionNoteOf(tree, version)!.rival), ...(closed?.devices ?? [])]
  // Once another version has been chosen, the rival's version may have been that one, or have been discarded.
  const isOpen = closed !== undefined || versions.length === undecided.length
  const absent = [...new Set(isOpen ? rivals : [])]
    .map((rival) => Buffer.from(rival, 'hex'))
    .filter((key) => !versions.some(({ side }) => side.device === encodeZ32(key)))
  const isOver = !closed && undecided.every((version) => isNamedForGood(replica, version))
  const missing = absent
    .filter((key) => !isOver && !key.equals(host.device.publicKey))
    .map((key) => replica.members.author(key)?.name ?? 'another device')
  return {
    kind: kindOf(tree, versions.at(0)?.inode ?? folder!) ?? MARKED_FOLDER,
    path,
    folder,
    isMixed,
    mixtures,
    versions,
    missing,
    hasUnsaved: absent.length > missing.length && (isMixed || mixtures.length > 0),
  }
}

/** `saved` are the copies of one checkout. Only those with conflict names are listed. */
export function checkoutConflictOf(host: FolderConflictsHost, saved: CheckoutVersion[]): FolderConflict | undefined {
  const { tree, replica } = host
  const [{ top, gitDir }] = saved
  const side = sideOf(host, top, top.ino === ROOT_INO ? Buffer.from('/') : undefined)
  if (!side) return undefined
  const listed = ({ inode }: CheckoutVersion): Version | [] =>
    (isConflictName(folderName(tree, inode)) && versionOf(host, inode)) || []
  const all = saved.filter(({ note }) => !note.checkout.isMixture)
  const copies = all.flatMap(listed)
  const nameOf = (key: Buffer): string => replica.members.author(key)?.name ?? 'another device'
  const rivalOf = ({ note }: CheckoutVersion): Buffer => Buffer.from(note.rival, 'hex')
  const standIns = saved.filter((one) => !all.includes(one))
  // A mixture has the files of the device whose version is missing.
  const mixtures = standIns.flatMap((one) =>
    [listed(one)].flat().map(({ inode, side }) => {
      const key = rivalOf(one)
      return { inode, side: { ...side, device: encodeZ32(key), deviceName: nameOf(key), isThisDevice: false } }
    }),
  )
  const open = all.filter(({ note }) => !note.isChosen)
  const restored = all.filter(({ note }) => note.checkout.isRestored)
  const isUnsettled = ({ switchOp }: CheckoutVersion): boolean => !replica.applier.order.to.unsettled.isFinal(switchOp)
  const isWaiting = (one: CheckoutVersion): boolean =>
    isUnsettled(one) && copies.some((copy) => copy.inode === one.inode)
  const isMixed = restored.length === 0 && open.length === all.length && open.some(isWaiting)
  const missing = (isMixed ? open.filter(isWaiting) : standIns.filter(isUnsettled))
    .map(rivalOf)
    .filter((key) => key.length > 0 && !copies.some((copy) => copy.side.device === encodeZ32(key)))
    .map(nameOf)
  const isThisDevice =
    restored.length === 1
      ? sideOf(host, restored[0].inode)!.isThisDevice
      : !copies.some((copy) => copy.side.isThisDevice)
  const inUse = { inode: top, side: { ...side, device: null, deviceName: '', isThisDevice, isComplete: true } }
  return {
    kind: GIT_CHECKOUT,
    path: side.path,
    folder: top,
    checkout: { top, gitDir },
    isMixed,
    mixtures: [],
    versions: [...copies, ...mixtures, ...(isMixed ? [] : [inUse])],
    missing: [...new Set(missing)],
    hasUnsaved: false,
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

/** The paths are those under which programs on this device find the folders. */
export function described(host: FolderConflictsHost, conflict: FolderConflict): Conflict {
  const { kind, path, folder, isMixed, versions, missing } = conflict
  const shown = versions.map(({ inode, side }) => {
    const name = host.folderViews.listedFor(inode.ino)?.name
    return { inode, side: name ? { ...side, path: beside(side.path, name) } : side }
  })
  const atPath = shown.find(({ side }) => side.path.equals(path))
  const sides = [...shown.filter((one) => one !== atPath), ...(atPath ? [atPath] : [])].map(({ side }) => side)
  const inUse = atPath?.inode ?? folder
  const plain = (inUse && sideOf(host, inUse, path)) ?? null
  return { aside: sides.at(0) ?? plain!, plain, folder: { kind: kind.title, isMixed, versions: sides, missing } }
}
