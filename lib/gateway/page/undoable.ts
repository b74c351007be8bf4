/** Lets a notice undo exactly the changes of an action of the page. */
import { call, get, queryOf } from './api.js'
import { mayEndLinks } from './ending-links.js'
import { number, plural } from './format.js'
import type { Undo } from './notices.js'
import { homePlace, nameOf, placeOfPath, textOf } from './places.js'
import { KEPT } from './recent-text.js'
import type { ChangedItem, UndoReport } from './types.js'

interface Since {
  mark: string
  id: string | null
}

/**
 * Call it before an action, and call its result afterwards with the places that the action has changed or moved. That
 * resolves to undefined if the action cannot be undone.
 */
export async function markHistory(): Promise<(places: readonly string[]) => Promise<Undo | undefined>> {
  // A login for one folder has no access to the history.
  if (homePlace() !== '') return async () => undefined
  const { mark } = await get<Since>(queryOf('changeSince'))
  return async (places) => {
    // The action is done, so it must not be reported as a failure.
    const { id } = await get<Since>(queryOf('changeSince', { mark })).catch(() => ({ id: null }))
    const only = places.map((place) => `/${textOf(place)}`)
    return id === null || only.length === 0 ? undefined : () => undo(id, only)
  }
}

/** `action` changes or moves only `places`. */
export async function undoable(places: readonly string[], action: () => Promise<unknown>): Promise<Undo | undefined> {
  const undoOf = await markHistory()
  await action()
  return undoOf(places)
}

async function undo(id: string, only: string[]): Promise<boolean> {
  const items = await get<ChangedItem[]>(queryOf('changeItems', { id }))
  if (!(await mayEndLinks(vacatedBy(items), 'Undo'))) return false
  const { undone, kept, keptItems } = await call<UndoReport>('undoChange', { id, only })
  if (kept > 0) {
    const [first] = keptItems
    throw partlyUndone(undone, kept, `“${nameOf(placeOfPath(first))}” was left as it is. ${KEPT[first.why]}`)
  }
  if (undone === 0) throw new Error('Nothing was undone. See “Changes” for what has happened since.')
  return true
}

/** `why` explains the first item that was left. */
export function partlyUndone(undone: number, left: number, why: string): Error {
  return new Error(undone + left > 1 ? `Undid ${number(undone)} of ${plural(undone + left, 'item')}. ${why}` : why)
}

/** The places that an undo of these items leaves empty. */
export function vacatedBy(items: readonly ChangedItem[]): string[] {
  return items.filter(({ what }) => what === 'added' || what === 'moved').map(placeOfPath)
}
