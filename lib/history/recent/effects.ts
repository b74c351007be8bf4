/** Says what a run of ops amounts to for a user. The steps of a save become one changed file. */
import type { ChangedItem } from '../../api/recent-changes.js'
import type { Tree } from '../../tree/tree.js'
import { isInCan } from '../desktop-trash.js'
import type { Folder, Folders } from '../folders.js'
import { isOwnTemporary, isTemporaryFile } from '../temporary-files.js'
import type { Place } from './read-ops.js'
import type { Trail, Trails } from './trails.js'

export interface Spot {
  folder: Folder
  name: Buffer
  /** 'can': in a file manager's trash. */
  kind: 'ordinary' | 'temporary' | 'can'
}

export interface Effect {
  what: ChangedItem['what']
  /** Where the item was afterwards. For a deleted item, where it was before. */
  at: Spot
  ino: number
  /** Only for a moved item. */
  from?: Spot
  /** The inode that had the former contents of a changed or deleted item. A save may have replaced it. */
  formerIno: number
}

/** The effects within the scope of `folders`, the latest first. A move across its border adds or deletes an item. */
export async function effectsOf(
  tree: Tree,
  folders: Folders,
  trails: Trails,
  pause: () => Promise<void> | undefined,
): Promise<Effect[]> {
  const isFile = (ino: number): boolean => tree.get(ino)?.isFile ?? true
  const spots = new Map<Trail, { from: Spot | undefined; to: Spot | undefined }>()
  /** The files that were removed, or that a save has made its backup, by the key of their former name. */
  const replaced = new Map<string, Trail>()
  for (const trail of trails.all) {
    const from = spotOf(tree, folders, trail.from)
    const to = trail.to?.key === trail.from?.key ? from : spotOf(tree, folders, trail.to)
    spots.set(trail, { from, to })
    // A backup that the user can see is listed as a move, so that an undo moves it back.
    const isBackup = to?.kind === 'temporary' && trails.superseded.has(trail.ino)
    if (from && from !== to && (!to || isBackup) && isFile(trail.ino)) replaced.set(trail.from!.key, trail)
    await pause()
  }
  const saves = new Map<Trail, Trail>()
  for (const [trail, { from, to }] of spots) {
    const former = to && from !== to && replaced.get(trail.to!.key)
    if (!former || !isFile(trail.ino) || (from && !trails.saved.has(trail.ino) && !isOwnUpload(from))) continue
    saves.set(trail, former)
    spots.delete(former)
  }
  return [...spots].flatMap(([trail, { from, to }]): Effect[] => {
    const { ino } = trail
    const effect = (what: Effect['what'], at: Spot): Effect => ({ what, at, ino, formerIno: ino })
    if (!to) return from ? [effect('deleted', from)] : []
    if (saves.has(trail)) return [{ ...effect('changed', to), formerIno: saves.get(trail)!.ino }]
    if (!from || (from !== to && isOwnUpload(from))) return [effect('added', to)]
    const changed = trails.written.has(ino) ? [effect('changed', to)] : []
    return from === to ? changed : [...changed, { ...effect('moved', to), from }]
  })
}

/** Undefined outside the scope. */
export function spotOf(tree: Tree, folders: Folders, place: Place | undefined): Spot | undefined {
  const folder = place && folders.get(place.dir)
  if (!place || !folder || !folders.isInScope(folder)) return undefined
  const name = tree.openName(Buffer.from(place.key, 'hex'), Buffer.from(place.sealed, 'hex'))
  if (!folder.parent && name.toString() === '.dfs') return undefined
  const names = [...namesTo(folder), name.toString('latin1')]
  const isTemporary =
    names.some(isOwnTemporary) ||
    isTemporaryFile(names.at(-1)!, {
      foldersInWorkTree: () => folders.namesInWorkTree(folder),
      hasSibling: (sibling) => folders.occupant(folder, Buffer.from(sibling, 'latin1')) !== undefined,
      isNamesake: () => false,
    })
  const kind = isInCan(`/${names.slice(0, 2).join('/')}`) ? 'can' : isTemporary ? 'temporary' : 'ordinary'
  return { folder, name, kind }
}

/** A folder and those above it. */
export function* upFrom(folder: Folder): Generator<Folder> {
  for (let at: Folder | undefined = folder; at; at = at.parent) yield at
}

const folderNames = new WeakMap<Folder, string[]>()

/** In Latin-1, without the root. */
function namesTo(folder: Folder): string[] {
  if (!folderNames.has(folder)) {
    const names = [...upFrom(folder)].map(({ name }) => name.toString('latin1'))
    folderNames.set(folder, names.reverse().slice(1))
  }
  return folderNames.get(folder)!
}

function isOwnUpload({ folder, name }: Spot): boolean {
  return isOwnTemporary(name.toString('latin1')) || namesTo(folder).some(isOwnTemporary)
}
