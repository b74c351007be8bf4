/** The page's file actions, with undo. */
import { ask, call, hasCode, hasStatus } from './api.js'
import { forEachItem, report, type Choice, type Clashes } from './bulk.js'
import { mayEndLinks } from './ending-links.js'
import { underFreeName } from './free-name.js'
import type { Item } from './listing.js'
import { mayLose } from './losing.js'
import { notify } from './notices.js'
import { below, movedTo, nameOf, pathArg, urlOf } from './places.js'
import { followed, type Trail } from './trail.js'
import { markHistory, partlyUndone } from './undoable.js'

type Placed = Pick<Item, 'place' | 'type'>

interface Move {
  place: string
  to: string
  /** Identifies the item after the move. */
  trail?: Trail | undefined
}

const placesOf = (items: readonly { place: string }[]): string[] => items.map(({ place }) => place)

/** Search results can include a folder and its contents, which go with it. */
function outermost<T extends Placed>(items: readonly T[]): T[] {
  const places = new Set(placesOf(items))
  return items.filter(({ place }) => ![...place.matchAll(/\//g)].some(({ index }) => places.has(place.slice(0, index))))
}

export async function remove(chosen: readonly Item[]): Promise<void> {
  const items = outermost(chosen)
  if (!(await mayEndLinks(placesOf(items), 'Delete')) || !(await mayLose('Delete'))) return
  const undoOf = await markHistory()
  const outcome = await forEachItem(items, ({ url }) => ask('DELETE', `${url}?recursive=true`))
  report(outcome, { verb: 'deleted' }, await undoOf(placesOf(outcome.done)))
}

/** Restores the items to their state at `atMs`. */
export async function bringBack(items: readonly { place: string }[], atMs: number): Promise<void> {
  const undoOf = await markHistory()
  const copies: string[] = []
  const restore = (place: string, to?: string): Promise<unknown> =>
    call('restore', { ...pathArg(place), atMs, ...(to && { toBase64: pathArg(to).pathBase64 }) })
  const outcome = await forEachItem(
    items,
    async ({ place }, choice) =>
      choice ? copies.push(await underFreeName(place, (to) => restore(place, to))) : restore(place),
    { isClash: (error) => hasCode(error, 'EEXIST'), takenBy: ({ place }) => place, mayReplace: () => false },
  )
  const remarks = copies.map((place) => `The restored item is called “${nameOf(place)}”.`)
  report(outcome, { verb: 'restored', remarks }, await undoOf([...placesOf(outcome.done), ...copies]))
}

export async function rename(place: string, to: string): Promise<void> {
  if (!(await mayEndLinks([place], 'Rename'))) return
  await transfer('MOVE', place, to).catch((error: unknown) => {
    throw hasStatus(error, 412) ? new Error(`“${nameOf(to)}” already exists. Choose another name.`) : error
  })
  const moves = [{ place, to, trail: await trailAt(to) }]
  notify(`Renamed to “${nameOf(to)}”.`, () => moveBack(moves))
}

export async function moveInto(chosen: readonly Placed[], folder: string): Promise<void> {
  const moves = movesOf(chosen, folder).filter(({ place, to }) => place !== to)
  if (!(await mayEndLinks(placesOf(moves), 'Move'))) return
  const undoOf = await markHistory()
  const filled = new Set(placesOf(chosen))
  let hasReplaced = false
  const step = async (move: Move, choice?: Choice): Promise<void> => {
    hasReplaced ||= choice === 'Replace' && !filled.has(move.to)
    await transferAs('MOVE', move, choice, filled)
    move.trail = await trailAt(move.to)
  }
  const outcome = await forEachItem(moves, step, CLASHES)
  // Moving back works without the history, but does not restore what was replaced.
  const undo = hasReplaced
    ? await undoOf(outcome.done.flatMap(({ place, to }) => [place, to]))
    : () => moveBack(outcome.done)
  report(outcome, { verb: 'moved', where: whereOf(folder) }, undo)
}

export async function copyInto(chosen: readonly Placed[], folder: string): Promise<void> {
  const undoOf = await markHistory()
  const filled = new Set(placesOf(chosen))
  const step = (move: Move, choice?: Choice): Promise<void> =>
    transferAs('COPY', move, move.place === move.to ? 'Keep both' : choice, filled)
  const outcome = await forEachItem(movesOf(chosen, folder), step, CLASHES)
  report(outcome, { verb: 'copied', where: whereOf(folder) }, await undoOf(outcome.done.map(({ to }) => to)))
}

const CLASHES: Clashes<Move & Placed> = {
  isClash: (error) => hasStatus(error, 412) || hasCode(error, 'EEXIST'),
  takenBy: ({ to }) => to,
  mayReplace: ({ type }) => type === 'file',
}

function movesOf(items: readonly Placed[], folder: string): (Move & Placed)[] {
  return outermost(items).map(({ place, type }) => ({ place, type, to: movedTo(folder, place) }))
}

function whereOf(folder: string): string {
  return ` to “${nameOf(folder) || 'All files'}”`
}

/**
 * Updates `move.to` if both items are kept. Search results can have the same name, and must not replace each other, so
 * `filled` has the places of the items that the action concerns.
 */
async function transferAs(
  method: 'MOVE' | 'COPY',
  move: Move,
  choice: Choice | undefined,
  filled: Set<string>,
): Promise<void> {
  const keepsBoth = choice === 'Keep both' || (choice === 'Replace' && filled.has(move.to))
  if (keepsBoth) move.to = await underFreeName(move.to, (to) => transfer(method, move.place, to))
  else await transfer(method, move.place, move.to, choice === 'Replace')
  filled.add(move.to)
}

function transfer(method: 'MOVE' | 'COPY', from: string, to: string, mayReplace = false): Promise<Response> {
  return ask(method, urlOf(from), undefined, { destination: urlOf(to), overwrite: mayReplace ? 'T' : 'F' })
}

/** Returns false if the user cancels. What cannot be moved back stays in `moves`, for another try. */
async function moveBack(moves: Move[]): Promise<boolean> {
  const targets = moves.map(({ to }) => to)
  if (!(await mayEndLinks(targets, 'Undo'))) return false
  const { done, failures } = await forEachItem(moves, async ({ place, to, trail }) => {
    const now = await followed({ place: to })
    // An item behind a symlink has no complete trail.
    if (now.isThere !== trail?.isThere || now.ids!.at(-1) !== trail!.ids!.at(-1))
      throw new Error('it has been moved or replaced since')
    await transfer('MOVE', to, place)
  })
  moves.splice(0, Infinity, ...failures.map(({ item }) => item))
  if (failures.length === 0) return true
  const [{ item, error }] = failures
  if (hasStatus(error, 0)) throw error
  const why = hasStatus(error, 412) ? 'its former name is taken' : error.message
  throw partlyUndone(done.length, failures.length, `“${nameOf(item.to)}” was not moved back: ${why}.`)
}

/** The move is done, so a failure here only rules out its undo. */
function trailAt(place: string): Promise<Trail | undefined> {
  return followed({ place }).catch(() => undefined)
}

export async function makeFolder(folder: string, name: string): Promise<void> {
  await call('mkdir', pathArg(below(folder, name)))
}

/** Whether a symlink leads to a folder. Throws a message for the user if it leads nowhere. */
export async function leadsToFolder({ name, url }: Item): Promise<boolean> {
  try {
    return !(await ask('HEAD', url)).headers.has('content-disposition')
  } catch (error) {
    if (hasStatus(error, 0)) throw error
    throw new Error(
      `The symbolic link “${name}” points to something that is not in the drive, or that you cannot open.`,
      { cause: error },
    )
  }
}
