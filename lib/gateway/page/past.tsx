/** Lets the user see a folder as it was at an earlier time, and restore it. */
import type { JSX } from 'preact'
import { bringBack } from './actions.js'
import { queryOf } from './api.js'
import { Dialog, typed } from './dialog.js'
import { linksAt } from './ending-links.js'
import { dayAndTime, exactly } from './format.js'
import { Icon } from './icons.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { HISTORY_IS_OFF, turnOnHistory } from './losing.js'
import { attempt } from './notices.js'
import { nameOf } from './places.js'
import { choose } from './questions.js'
import { rewind } from './rewind.js'
import { goTo } from './route.js'
import type { VersionLog } from './types.js'

const HOUR_MS = 3_600_000

export function TimeDialog({
  place,
  atMs,
  onClose,
}: {
  place: string
  atMs: number | undefined
  onClose(): void
}): JSX.Element {
  const { value: log, error, reload } = useLoaded<VersionLog>(queryOf('versions', { path: '/', limit: '1' }))
  const show = (event: SubmitEvent): void => {
    // The field has whole seconds, and the user expects to see the changes of the chosen second.
    goTo({ place, atMs: Math.min(Date.now(), new Date(typed(event, 'time')).getTime() + 999) })
    onClose()
  }
  return (
    <Dialog title="Go back in time" onClose={onClose}>
      {!log && <Pending error={error} />}
      {log?.fromMs === null && <HistoryOff onChanged={reload} />}
      {typeof log?.fromMs === 'number' && (
        <form onSubmit={show}>
          <label>
            Show this folder as it was at
            <input
              name="time"
              type="datetime-local"
              step={1}
              required
              min={localTime(log.fromMs)}
              defaultValue={localTime(atMs ?? Math.max(log.fromMs, Date.now() - HOUR_MS))}
            />
          </label>
          <p class="quiet">The history goes back to {exactly(log.fromMs)}.</p>
          <footer>
            <button type="button" onClick={onClose}>
              Cancel
            </button>
            <button class="primary">Show</button>
          </footer>
        </form>
      )}
    </Dialog>
  )
}

/** Without `onChanged`, the user may not change the setting. */
export function HistoryOff({ onChanged }: { onChanged: (() => void) | undefined }): JSX.Element {
  return (
    <>
      <p>{HISTORY_IS_OFF}</p>
      {onChanged && (
        <p class="actions">
          <button type="button" class="primary" onClick={() => attempt(() => turnOnHistory().then(onChanged))}>
            Turn on history
          </button>
        </p>
      )}
    </>
  )
}

/** The format of a datetime-local field. */
function localTime(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19)
}

export function PastBanner({ place, atMs, mayWrite }: { place: string; atMs: number; mayWrite: boolean }): JSX.Element {
  return (
    <div class="banner">
      <Icon name="time" />
      <p>This is the folder as it was on {exactly(atMs)}.</p>
      <span class="actions">
        {mayWrite && (
          <>
            <button type="button" onClick={() => attempt(() => restoreFrom([{ place }], atMs, place))}>
              Restore this folder
            </button>
            <button type="button" onClick={() => attempt(() => rewind(place, atMs))}>
              Rewind
            </button>
          </>
        )}
        <button type="button" class="primary" onClick={() => goTo({ place })}>
          Back to now
        </button>
      </span>
    </div>
  )
}

/** Asks, restores the items, and then shows the present state of `folder`. */
export async function restoreFrom(items: readonly { place: string }[], atMs: number, folder: string): Promise<void> {
  const what = items.length === 1 ? `“${nameOf(items[0].place) || 'All files'}”` : `${items.length} items`
  const text = `Files get back the contents that they had at that time (${dayAndTime(atMs)}). Their current contents remain in the history, and newer files are kept.`
  const links = await linksAt(items.map(({ place }) => place))
  const warning =
    links.length > 0
      ? ` “${nameOf(links[0]) || 'All files'}” is shared, and its link will show what had that name then, even if that was another file.`
      : ''
  if (!(await choose(`Restore ${what}?`, text + warning, ['Restore']))) return
  await bringBack(items, atMs)
  goTo({ place: folder })
}
