/** Sums up a run of ops as one line for a user. */
import type { ChangedItem, RecentChange } from '../../api/recent-changes.js'
import { TreeUnits } from '../../tree/tree-units.js'
import type { Tree } from '../../tree/tree.js'
import type { Folder, Folders } from '../folders.js'
import { changeId } from './change-id.js'
import { effectsOf, upFrom, type Effect, type Spot } from './effects.js'
import type { Run } from './runs.js'
import type { Whereabouts } from './whereabouts.js'

const LISTED_ITEMS = 20

type Description = Omit<RecentChange, 'device' | 'deviceName' | 'isThisDevice'>

/** `isManaged`: it stands for changes inside a git directory or a whole folder, which an undo leaves alone. */
type Shown = Pick<Effect, 'what' | 'at' | 'ino' | 'from'> & { isManaged?: true }

/** Undefined if the run has changed nothing but temporary files. */
export async function describeRun(
  tree: Tree,
  folders: Folders,
  run: Run,
  before: Pick<Whereabouts, 'pathOf'>,
  pause: () => Promise<void> | undefined,
): Promise<Description | undefined> {
  const all = (await effectsOf(tree, folders, run.trails, pause)).flatMap(asShown)
  const isFolder = ({ ino }: Shown): boolean => tree.get(ino)?.isDir === true
  const items = await outermost(tree, all, pause)
  if (items.length === 0) return undefined
  const counts = { added: 0, changed: 0, moved: 0, deleted: 0 }
  for (const { what } of items) counts[what]++
  // The history of a folder has names that it had in private, or before it was moved to its present place.
  const isConfined = folders.names.length > 0
  const listed: ChangedItem[] = []
  for (const item of items.reverse()) {
    if (listed.length === LISTED_ITEMS) break
    const described = describe(tree, folders, item)
    if (!isConfined) listed.push(described)
    else if (described.exists && folders.isInScope(item.at.folder)) listed.push({ ...described, from: null })
  }
  const folder = [...upFrom(commonFolder(items))].find(({ current }) => !isConfined || current !== 0)!
  const path = folder.parent ? folders.pathOf(folder.parent, folder.name) : Buffer.from('/')
  const formerFolder = isConfined ? undefined : before.pathOf(folder.ino)
  return {
    id: isConfined || items.every(({ isManaged }) => isManaged) ? null : changeId(run),
    startMs: run.startMs,
    endMs: run.endMs,
    folder: path,
    ...(formerFolder && !formerFolder.equals(path) && { formerFolder }),
    counts,
    files: new Set(all.filter((item) => !isFolder(item)).map(({ ino }) => ino)).size,
    items: listed,
    isPartial: run.isPartial,
  }
}

/** All items of a change. */
export async function itemsOf(
  tree: Tree,
  folders: Folders,
  effects: Effect[],
  pause: () => Promise<void> | undefined,
): Promise<ChangedItem[]> {
  return (await outermost(tree, effects.flatMap(asShown), pause)).reverse().map((item) => describe(tree, folders, item))
}

function describe(tree: Tree, folders: Folders, { what, at, from, ino }: Shown): ChangedItem {
  return {
    what,
    path: folders.pathOf(at.folder, at.name),
    from: from ? folders.pathOf(from.folder, from.name) : null,
    isFolder: tree.get(ino)?.isDir === true,
    exists: folders.occupant(at.folder, at.name) !== undefined,
  }
}

/** A move into a file manager's trash is a deletion. */
function asShown(effect: Effect): Shown[] {
  const { at, from, ino } = effect
  if (at.kind === 'can') return from?.kind === 'ordinary' ? [{ what: 'deleted', at: from, ino }] : []
  if (from?.kind === 'can') return [{ what: 'added', at, ino }]
  return at.kind === 'ordinary' || from?.kind === 'ordinary' ? [effect] : []
}

/** Leaves out what came or went with its folder, and lets a git directory or a whole folder stand for its files. */
async function outermost(tree: Tree, all: Shown[], pause: () => Promise<void> | undefined): Promise<Shown[]> {
  const units = new TreeUnits(tree)
  const whole = new Map(all.filter(({ what }) => what === 'added' || what === 'deleted').map((one) => [one.ino, one]))
  const moved = new Set(all.filter(({ what }) => what === 'moved').map(({ ino }) => ino))
  const items = new Map<Shown | number, Shown>()
  for (const item of all) {
    await pause()
    const above = [...upFrom(item.at.folder)]
    if (above.some(({ ino }) => whole.get(ino)?.what === item.what)) continue
    const unit = units.of(item.at.folder.ino).top?.inode.ino
    const top = above.find(({ ino }) => ino === unit)
    if (top?.parent) {
      const at: Spot = { folder: top.parent, name: top.name, kind: 'ordinary' }
      if (!whole.has(top.ino)) items.set(top.ino, { what: 'changed', at, ino: top.ino, isManaged: true })
    } else if (item.what !== 'changed' || !moved.has(item.ino)) items.set(item, item)
  }
  return [...items.values()]
}

function commonFolder(items: Shown[]): Folder {
  let common = [...upFrom(items[0].at.folder)]
  for (const folder of new Set(items.map(({ at }) => at.folder))) {
    const above = new Set([...upFrom(folder)].map(({ ino }) => ino))
    common = common.filter(({ ino }) => above.has(ino))
  }
  return common[0]
}
