/** The trash: everything that was deleted from the drive and can still be restored. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { queryOf } from './api.js'
import { toggled } from './collections.js'
import { authorOf } from './device-names.js'
import { Nothing } from './folder-bars.js'
import { ago, bytes, exactly, plural } from './format.js'
import { Icon, iconOf } from './icons.js'
import { isInMaking } from './listing.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { Name } from './name.js'
import { attempt } from './notices.js'
import { HistoryOff } from './past.js'
import { hasThumbnail, Thumbnail } from './pictures.js'
import { folderTextOf, nameOf, placeOfPath, urlOf } from './places.js'
import { FORMS, labelOf } from './setting-forms.js'
import type { Session, Setting } from './types.js'
import { undeleteAll, type Deleted } from './undelete.js'

const FIRST_ENTRIES = 200
/** The most that the server lists. */
const MAX_ENTRIES = 100_000

interface Listing {
  /** Null if history is off. */
  fromMs: number | null
  entries: Deleted[]
  hasMore: boolean
}

export function Trash({ session }: { session: Session }): JSX.Element {
  const [limit, setLimit] = useState(FIRST_ENTRIES)
  const {
    value: trash,
    error,
    reload,
  } = useLoaded<Listing>(queryOf('trash', { limit: String(limit) }), {
    followsDrive: true,
    keepsValue: true,
  })
  const retention = useLoaded<Setting[]>(queryOf('config'), { dependsOn: trash?.fromMs === null }).value?.find(
    ({ name }) => name === 'retention',
  )
  const [restoring, setRestoring] = useState<readonly string[]>()
  const [selected, select] = useState<ReadonlySet<string>>(new Set())
  const restore = (those: readonly Deleted[]): void => {
    setRestoring(those.map(keyOf))
    attempt(() =>
      undeleteAll(those).finally(() => {
        setRestoring(undefined)
        select(new Set())
        reload()
      }),
    )
  }
  const entries = trash?.entries.filter(({ path }) => !path.split('/').some(isInMaking)) ?? []
  // `undelete` undoes the latest deletion of a path, so an older folder of the same name has to wait.
  const latest = new Map([...entries].reverse().map((entry) => [placeOfPath(entry), entry]))
  const restorable = entries.filter((entry) => session.mayWrite && latest.get(placeOfPath(entry)) === entry)
  const chosen = restorable.filter((entry) => selected.has(keyOf(entry)))
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Trash</h1>
      {!trash && <Pending error={error} />}
      {trash?.fromMs === null && (
        <section class="card">
          <HistoryOff onChanged={session.mayWrite ? reload : undefined} />
        </section>
      )}
      {typeof trash?.fromMs === 'number' &&
        (entries.length === 0 ? (
          <Nothing icon="trash" text="The trash is empty. Files that are deleted on any device appear here." />
        ) : (
          <p class="quiet">
            {retention && `Deleted items stay here for ${durationOf(retention)}. `}The history goes back to{' '}
            {exactly(trash.fromMs)}.
          </p>
        ))}
      {typeof trash?.fromMs === 'number' && (
        <p class="quiet">
          To get back a version that a save or the resolution of a conflict has replaced, see{' '}
          <a class="link" href="#changes">
            recent changes
          </a>
          .
        </p>
      )}
      {restorable.length > 1 && (
        <p class="actions facts">
          <button
            type="button"
            onClick={() => select(new Set(chosen.length === restorable.length ? [] : restorable.map(keyOf)))}
          >
            {chosen.length === restorable.length ? 'Select none' : 'Select all'}
          </button>
          {chosen.length > 0 && (
            <button type="button" class="primary" disabled={restoring !== undefined} onClick={() => restore(chosen)}>
              Restore {plural(chosen.length, 'item')}
            </button>
          )}
        </p>
      )}
      <ul class="cards deleted-items">
        {entries.map((entry) => {
          const place = placeOfPath(entry)
          const size =
            entry.type === 'directory' ? `${plural(entry.files, 'file')}, ${bytes(entry.bytes)}` : bytes(entry.bytes)
          return (
            <li key={keyOf(entry)}>
              {restorable.length > 1 && (
                <input
                  type="checkbox"
                  aria-label={`Select ${nameOf(place)}`}
                  disabled={latest.get(place) !== entry}
                  checked={selected.has(keyOf(entry))}
                  onChange={() => select(toggled(selected, keyOf(entry)))}
                />
              )}
              <Picture entry={entry} />
              <div>
                <strong>
                  <Name text={nameOf(place)} />
                </strong>
                <span class="quiet" title={exactly(entry.timeMs)}>
                  Deleted {ago(entry.timeMs)} on {authorOf(entry)} · was in {folderTextOf(place)} · {size}
                  {entry.existsAgain && ' · another file has its name now'}
                </span>
                {latest.get(place) !== entry && (
                  <span class="quiet">
                    Restore the newer item of this name first. The files of this one then appear here.
                  </span>
                )}
              </div>
              {session.mayWrite && latest.get(place) === entry && (
                <button type="button" disabled={restoring !== undefined} onClick={() => restore([entry])}>
                  {restoring?.includes(keyOf(entry)) ? 'Restoring…' : 'Restore'}
                </button>
              )}
            </li>
          )
        })}
      </ul>
      {trash?.hasMore && limit < MAX_ENTRIES && (
        <p class="actions facts">
          <button type="button" onClick={() => setLimit(Math.min(MAX_ENTRIES, 5 * limit))}>
            Show older items
          </button>
        </p>
      )}
    </main>
  )
}

function Picture({ entry }: { entry: Deleted }): JSX.Element {
  const { path: name, type, timeMs, bytes: size } = entry
  const url = `${urlOf(placeOfPath(entry))}?atMs=${timeMs - 1}`
  return (
    <span class="picture">
      {type === 'file' && hasThumbnail(name) ? (
        <Thumbnail file={{ name, size, mtimeMs: timeMs, url }} isLazy />
      ) : (
        <Icon name={iconOf(name, type)} />
      )}
    </span>
  )
}

function durationOf(retention: Setting): string {
  return labelOf(FORMS.retention, retention.value ?? retention.default).toLowerCase()
}

function keyOf(entry: Deleted): string {
  return `${placeOfPath(entry)} ${entry.timeMs}`
}
