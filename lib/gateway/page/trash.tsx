/** The trash: everything that was deleted from the drive and can still be restored. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { queryOf, work } from './api.js'
import { authorOf } from './device-names.js'
import { Nothing } from './folder-bars.js'
import { ago, bytes, exactly, plural } from './format.js'
import { Icon, iconOf } from './icons.js'
import { isInMaking } from './listing.js'
import { Pending, useLoaded } from './loading.js'
import { Name } from './name.js'
import { attempt, notify } from './notices.js'
import { HistoryOff } from './past.js'
import { folderTextOf, nameOf, pathArg, placeOfPath } from './places.js'
import type { FileType, Session } from './types.js'

const FIRST_ENTRIES = 200
/** The most that the server lists. */
const MAX_ENTRIES = 100_000

interface Deleted {
  path: string
  pathBase64?: string
  type: FileType
  timeMs: number
  files: number
  bytes: number
  device: string | null
  deviceName: string
  isThisDevice: boolean
}

interface Listing {
  /** Null if history is off. */
  fromMs: number | null
  entries: Deleted[]
  hasMore: boolean
}

export function Trash({ session }: { session: Session }): JSX.Element {
  const [limit, setLimit] = useState(FIRST_ENTRIES)
  const { value: trash, error, reload } = useLoaded<Listing>(queryOf('trash', { limit: String(limit) }))
  const [restoring, setRestoring] = useState<Deleted>()
  const restore = (entry: Deleted): void => {
    setRestoring(entry)
    attempt(() =>
      undelete(placeOfPath(entry)).finally(() => {
        setRestoring(undefined)
        reload()
      }),
    )
  }
  const entries = trash?.entries.filter(({ path }) => !path.split('/').some(isInMaking)) ?? []
  // `undelete` undoes the latest deletion of a path, so an older folder of the same name has to wait.
  const latest = new Map([...entries].reverse().map((entry) => [placeOfPath(entry), entry]))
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
            Deleted items stay here until they expire from the history, which goes back to {exactly(trash.fromMs)}.
          </p>
        ))}
      <ul class="cards">
        {entries.map((entry) => {
          const place = placeOfPath(entry)
          const size =
            entry.type === 'directory' ? `${plural(entry.files, 'file')}, ${bytes(entry.bytes)}` : bytes(entry.bytes)
          return (
            <li key={`${place} ${entry.timeMs}`}>
              <Icon name={iconOf(entry.path, entry.type)} />
              <div>
                <strong>
                  <Name text={nameOf(place)} />
                </strong>
                <span class="quiet" title={exactly(entry.timeMs)}>
                  Deleted {ago(entry.timeMs)} on {authorOf(entry)} · was in {folderTextOf(place)} · {size}
                </span>
                {latest.get(place) !== entry && (
                  <span class="quiet">
                    Restore the newer item of this name first. The files of this one then appear here.
                  </span>
                )}
              </div>
              {session.mayWrite && latest.get(place) === entry && (
                <button type="button" disabled={restoring !== undefined} onClick={() => restore(entry)}>
                  {restoring === entry ? 'Restoring…' : 'Restore'}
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

async function undelete(place: string): Promise<void> {
  const { skipped, leftAlone, mayBeIncomplete } = await work<{
    skipped: number
    leftAlone?: string[]
    mayBeIncomplete: boolean
  }>('undelete', pathArg(place))
  const remarks = [
    `Restored “${nameOf(place)}” to ${folderTextOf(place)}.`,
    skipped > 0 && `Skipped ${plural(skipped, 'item')} whose place is taken.`,
    leftAlone && `Skipped files that a program has removed at ${leftAlone.join(', ')}.`,
    mayBeIncomplete && 'Some of its files may have expired from the history.',
  ]
  notify(remarks.filter(Boolean).join(' '))
}
