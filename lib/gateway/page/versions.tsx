/** The versions of a file, to compare and restore. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { call, queryOf } from './api.js'
import { Compare } from './compare.js'
import { authorOf } from './device-names.js'
import { bytes, dayAndTime } from './format.js'
import { Icon } from './icons.js'
import type { Item } from './listing.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { pathArg, placeOfPath, textOf } from './places.js'
import type { Session, Version, VersionLog } from './types.js'
import { undoable } from './undoable.js'

/** One row for each finished version, newest first. */
function rowsOf({ events, earlier = [] }: VersionLog, { place }: Item): Version[] {
  const unknown = { what: 'earlier', type: 'file', device: null, deviceName: '', isThisDevice: false } as const
  return [
    ...events.filter(({ isPartOfSave, isUnfinished }) => !isPartOfSave && !isUnfinished),
    ...earlier.map(({ mtimeMs, ...version }) => ({
      ...unknown,
      ...version,
      path: `/${textOf(place)}`,
      timeMs: mtimeMs,
    })),
  ]
}

/** Labels for the values of `what`. */
const SAID: Record<string, string> = {
  created: 'Created',
  saved: 'Saved',
  written: 'Modified',
  renamed: 'Renamed',
  linked: 'Linked',
  deleted: 'Deleted',
  aside: 'Saved as a conflict copy',
}

export function Versions({
  item,
  session,
  onChanged,
}: {
  item: Item
  session: Session
  onChanged(): void
}): JSX.Element {
  const url = queryOf('versions', { ...pathArg(item.place), limit: '100' })
  const dependsOn = [item.mtimeMs, item.size, item.deletedMs].join()
  const { value: log, error } = useLoaded<VersionLog>(url, { followsDrive: true, dependsOn })
  const [compared, compare] = useState<Version>()
  if (!log) return <Pending error={error} />
  const isFile = item.type === 'file'
  // For a folder, show only its own events. Those of its files appear in their own details.
  const events = rowsOf(log, item).filter((event) => isFile || placeOfPath(event) === item.place)
  const last = events.find(({ what }) => what !== 'deleted')
  const restore = (event: Version): void =>
    attempt(async () => {
      const { version, what, timeMs } = event
      const when = version ? { version } : { atMs: what === 'deleted' ? timeMs - 1 : timeMs }
      const undo = await undoable([item.place], () => call('restore', { ...pathArg(item.place), ...when }))
      onChanged()
      notify(
        item.deletedMs === undefined ? `Restored a previous version of “${item.name}”.` : `Restored “${item.name}”.`,
        undo,
      )
    })
  return (
    <section>
      <h3>Versions</h3>
      {log.fromMs === null && (
        <p class="quiet">
          History is off, so dfs keeps no previous versions.{' '}
          <a class="link" href="#settings">
            Turn it on in Settings
          </a>
        </p>
      )}
      {item.deletedMs !== undefined && events[0] && session.mayWrite && (
        <p class="actions">
          <button type="button" class="primary" onClick={() => restore(events[0])}>
            <Icon name="undo" />
            Restore deleted {isFile ? 'file' : 'item'}
          </button>
        </p>
      )}
      <ol class="versions">
        {events.map((event, i) => {
          const isNow = event === last && item.deletedMs === undefined
          const hasContent = isFile && event.version !== undefined && event.size !== null
          return (
            <li key={`${event.timeMs} ${event.what} ${i}`}>
              <div>
                <strong>{isNow ? 'Now' : dayAndTime(event.timeMs)}</strong>
                <span class="quiet">
                  {event.what === 'earlier'
                    ? 'Earlier version'
                    : `${SAID[event.isSave ? 'saved' : event.what] ?? event.what} on ${authorOf(event)}`}
                  {event.size !== null && isFile ? `, ${bytes(event.size)}` : ''}
                </span>
              </div>
              {!isNow && hasContent && (
                <div class="actions">
                  <button type="button" onClick={() => compare(event)}>
                    {item.deletedMs === undefined ? 'Compare' : 'View'}
                  </button>
                  {session.mayWrite && (
                    <button type="button" onClick={() => restore(event)}>
                      Restore
                    </button>
                  )}
                </div>
              )}
            </li>
          )
        })}
      </ol>
      {compared && (
        <Compare
          item={item}
          then={compared}
          onClose={() => compare(undefined)}
          {...(session.mayWrite && {
            onRestore: () => {
              restore(compared)
              compare(undefined)
            },
          })}
        />
      )}
    </section>
  )
}
