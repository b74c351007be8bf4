/**
 * The changes that a user has chosen to undo, and the items that are to stay. The paths of those are resolved before
 * anything changes, because undoing one change can move the items of another.
 */
import type { ChangedItem, UndoOptions } from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import { fail } from '../../errors.js'
import { Folders } from '../folders.js'
import { parseChangeIds, type OpRange } from './change-id.js'
import { itemsOf } from './describe-run.js'
import { effectsOf, type Effect } from './effects.js'
import { readChange } from './read-change.js'
import type { OpsHost } from './read-ops.js'

export interface ChosenChange {
  range: OpRange
  /** By `keyOf`. */
  leftOut: ReadonlySet<string>
}

interface ReadChange {
  range: OpRange
  folders: Folders
  effects: Effect[]
}

/** Stays the same when files move. */
export function keyOf({ what, ino, at }: Effect): string {
  return `${what} ${ino} ${at.folder.ino}/${at.name.toString('latin1')}`
}

/** An item that several changes have in common is listed once. Throws as `readChange` does. */
export async function listItems(host: OpsHost, ids: string, check: () => void): Promise<ChangedItem[]> {
  const items = new Map<string, ChangedItem>()
  const changes = await readEach(host, ids, check, ({ folders, effects }) =>
    itemsOf(host.tree, folders, effects, slicer()),
  )
  for (const item of changes.reverse().flat())
    items.set([item.what, item.path.toString('latin1'), item.from?.toString('latin1')].join('\0'), item)
  return [...items.values()]
}

/** Newest first. Throws as `readChange` does, and EINVAL if a path of `except` concerns none of the changes. */
export async function chooseChanges(
  host: OpsHost,
  ids: string,
  { except = [], only }: Pick<UndoOptions, 'except' | 'only'>,
  check: () => void,
): Promise<ChosenChange[]> {
  const setOf = (paths: string[]): Set<string> => new Set(paths.map((path) => path.replace(/\/+$/, '')))
  const [wanted, scope] = [setOf(except), setOf(only ?? ['/'])]
  const used = new Set<string>()
  const changes = await readEach(host, ids, check, async ({ range, folders, effects }) => {
    const [leftOut, pause] = [new Set<string>(), slicer()]
    for (const effect of only || wanted.size > 0 ? effects : []) {
      await pause()
      const spots = effect.from ? [effect.at, effect.from] : [effect.at]
      const paths = new Set(spots.flatMap(({ folder, name }) => prefixesOf(folders.pathOf(folder, name).toString())))
      for (const path of paths.intersection(wanted)) used.add(path)
      if (paths.isDisjointFrom(scope) || !paths.isDisjointFrom(wanted)) leftOut.add(keyOf(effect))
    }
    return { range, leftOut }
  })
  const [unknown] = wanted.difference(used)
  if (unknown !== undefined)
    throw fail('EINVAL', `nothing was undone, because ${unknown} is not among the changed items; list them again`)
  return changes
}

/** The results are in the order of the changes, newest first. Only one change is in memory at a time. */
async function readEach<T>(
  host: OpsHost,
  ids: string,
  check: () => void,
  use: (change: ReadChange) => Promise<T>,
): Promise<T[]> {
  const results: { first: number; startMs: number; result: T }[] = []
  for (const range of parseChangeIds(ids)) {
    const { trails, startMs } = await readChange(host, range, check)
    const [folders, slice] = [new Folders(host.tree, Buffer.from('/')), slicer()]
    const effects = await effectsOf(host.tree, folders, trails, () => (check(), slice()))
    results.push({ first: range.first, startMs, result: await use({ range, folders, effects }) })
  }
  return results.sort((a, b) => b.startMs - a.startMs || b.first - a.first).map(({ result }) => result)
}

/** The path and the folders above it. The root is ''. */
function prefixesOf(path: string): string[] {
  return [...path.matchAll(/\/|$/g)].map(({ index }) => path.slice(0, index))
}
