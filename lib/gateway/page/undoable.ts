/** Runs an action of the page, and lets a notice undo exactly its changes. */
import { call, get, queryOf } from './api.js'
import { homePlace, nameOf, placeOfPath, textOf } from './places.js'
import { KEPT } from './recent-text.js'
import type { UndoReport } from './types.js'

interface Since {
  mark: string
  id: string | null
}

/** `action` changes or moves only `places`. The result is undefined if it cannot be undone. */
export async function undoable(
  places: readonly string[],
  action: () => Promise<unknown>,
): Promise<(() => Promise<void>) | undefined> {
  // A login for one folder has no access to the history.
  if (homePlace() !== '') return void (await action())
  const { mark } = await get<Since>(queryOf('changeSince'))
  await action()
  const only = places.map((place) => `/${textOf(place)}`)
  const { id } = await get<Since>(queryOf('changeSince', { mark }))
  if (id === null) return undefined
  return async () => {
    const { undone, kept, keptItems } = await call<UndoReport>('undoChange', { id, only })
    if (kept > 0) {
      const others = kept > 1 ? ` So were ${kept - 1} more.` : ''
      throw new Error(`“${nameOf(placeOfPath(keptItems[0]))}” was left as it is. ${KEPT[keptItems[0].why]}${others}`)
    }
    if (undone === 0) throw new Error('Nothing was undone. See “Changes” for what has happened since.')
  }
}
