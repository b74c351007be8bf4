/** The trash: everything that was deleted from the drive and can still be restored. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { underFreeName } from './actions.js'
import { call, queryOf, work } from './api.js'
import { authorOf } from './device-names.js'
import { Nothing } from './folder-bars.js'
import { ago, bytes, exactly, plural } from './format.js'
import { Icon, iconOf } from './icons.js'
import { isInMaking } from './listing.js'
import { Pending, useLoaded } from './loading.js'
import { Name } from './name.js'
import { attempt, notify } from './notices.js'
import { HistoryOff } from './past.js'
import { hasThumbnail, Thumbnail } from './pictures.js'
import { folderTextOf, nameOf, pathArg, placeOfPath, urlOf } from './places.js'
import { FORMS, labelOf } from './setting-forms.js'
import type { FileType, Session, Setting } from './types.js'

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
  existsAgain: boolean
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
  const retention = useLoaded<Setting[]>(queryOf('config'), { dependsOn: trash?.fromMs === null }).value?.find(
    ({ name }) => name === 'retention',
  )
  const [restoring, setRestoring] = useState<Deleted>()
  const [selected, select] = useState<ReadonlySet<Deleted>>(new Set())
  const restore = (those: readonly Deleted[]): void =>
    attempt(async () => {
      try {
        const remarks = new Set<string>()
        for (const entry of those) {
          setRestoring(entry)
          for (const remark of await undelete(entry)) remarks.add(remark)
        }
        const place = placeOfPath(those[0])
        const what = those.length === 1 ? `“${nameOf(place)}” to ${folderTextOf(place)}` : plural(those.length, 'item')
        notify([`Restored ${what}.`, ...remarks].join(' '))
      } finally {
        setRestoring(undefined)
        select(new Set())
        reload()
      }
    })
  const entries = trash?.entries.filter(({ path }) => !path.split('/').some(isInMaking)) ?? []
  // `undelete` undoes the latest deletion of a path, so an older folder of the same name has to wait.
  const latest = new Map([...entries].reverse().map((entry) => [placeOfPath(entry), entry]))
  const restorable = entries.filter((entry) => session.mayWrite && latest.get(placeOfPath(entry)) === entry)
  const chosen = restorable.filter((entry) => selected.has(entry))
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
          <button type="button" onClick={() => select(new Set(chosen.length === restorable.length ? [] : restorable))}>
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
            <li key={`${place} ${entry.timeMs}`}>
              {restorable.length > 1 && (
                <input
                  type="checkbox"
                  aria-label={`Select ${nameOf(place)}`}
                  disabled={latest.get(place) !== entry}
                  checked={selected.has(entry)}
                  onChange={() => select(new Set(restorable.filter((one) => selected.has(one) !== (one === entry))))}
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

/** Returns remarks for the user. */
async function undelete(entry: Deleted): Promise<string[]> {
  const place = placeOfPath(entry)
  if (entry.existsAgain) {
    const args = (to: string): object => ({
      ...pathArg(place),
      deletedMs: entry.timeMs,
      toBase64: pathArg(to).pathBase64,
    })
    const copy = await underFreeName(place, (to) => call('undelete', args(to)), true, 409)
    return [`Its name is taken, so it is called “${nameOf(copy)}”.`]
  }
  const { skipped, leftAlone, mayBeIncomplete } = await work<{
    skipped: number
    leftAlone?: string[]
    mayBeIncomplete: boolean
  }>('undelete', pathArg(place))
  const remarks = [
    skipped > 0 && `Skipped ${plural(skipped, 'item')} whose place is taken.`,
    leftAlone && `Skipped files that a program has removed at ${leftAlone.join(', ')}.`,
    mayBeIncomplete && 'Some files may have expired from the history.',
  ]
  return remarks.filter((remark) => typeof remark === 'string')
}
