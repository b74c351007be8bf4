/** The recent changes of the drive, by day and device, and a way to undo each. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { call, queryOf } from './api.js'
import { Away } from './away.js'
import { grouped, toggled } from './collections.js'
import { authorOf } from './device-names.js'
import { Dialog } from './dialog.js'
import { Nothing } from './folder-bars.js'
import { day, exactly, plural, sentence, time } from './format.js'
import { Icon } from './icons.js'
import { ItemLine } from './item-line.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { HistoryOff } from './past.js'
import { homePlace, nameOf, parentOf, pathArg, placeOfPath } from './places.js'
import { countOf, headlineOf, iconFor, KEPT, whereOf } from './recent-text.js'
import { hashOf } from './route.js'
import type { RecentChange, RecentChanges, Session, UndoReport } from './types.js'
import { UndoDialog } from './undo-dialog.js'

const FIRST_CHANGES = 50
/** The most that the server lists. */
const MAX_CHANGES = 1000

export function Recent({ session }: { session: Session }): JSX.Element {
  const [limit, setLimit] = useState(FIRST_CHANGES)
  const url = queryOf('recentChanges', { ...pathArg(homePlace()), limit: String(limit) })
  const {
    value: listing,
    error,
    isPrevious,
    reload,
  } = useLoaded<RecentChanges>(url, {
    followsDrive: true,
    keepsValue: true,
  })
  const [undoing, setUndoing] = useState<string>()
  const [asked, ask] = useState<string[]>()
  const [selected, select] = useState<ReadonlySet<string | null>>(new Set())
  const [report, setReport] = useState<UndoReport>()
  const mayChange = session.mayWrite && homePlace() === ''
  const undoable = listing?.changes.filter(({ id }) => id !== null) ?? []
  const chosen = undoable.filter(({ id }) => selected.has(id))
  /** With Shift, a click also selects the changes of that device between this one and the one selected before. */
  const toggle = (change: RecentChange, isSpan: boolean): void => {
    const own = undoable.filter(({ device }) => device === change.device).map(({ id }) => id)
    const ends = [own.indexOf([...selected].at(-1) ?? null), own.indexOf(change.id)].sort((a, b) => a - b)
    if (isSpan && ends[0] >= 0) select(new Set([...selected, ...own.slice(ends[0], ends[1] + 1)]))
    else select(toggled(selected, change.id))
  }
  const undo = (id: string, except: string[]): void =>
    attempt(async () => {
      ask(undefined)
      select(new Set())
      setUndoing(id)
      try {
        const outcome = await call<UndoReport>('undoChange', { id, except })
        if (outcome.kept > 0) setReport(outcome)
        else notify(outcome.undone > 0 ? 'Undone.' : 'These items are already as they were before that change.')
      } finally {
        setUndoing(undefined)
        reload()
      }
    })
  return (
    <main class="sheet recent" tabIndex={0}>
      <h1>Recent changes</h1>
      {!listing && <Pending error={error} />}
      {listing?.fromMs === null && (
        <section class="card">
          <HistoryOff onChanged={mayChange ? reload : undefined} />
        </section>
      )}
      {typeof listing?.fromMs === 'number' && listing.changes.length === 0 && (
        <Nothing icon="time" text={`Nothing has changed since ${exactly(listing.fromMs)}.`} />
      )}
      {homePlace() === '' && <Away onUndo={mayChange && undoing === undefined ? (id) => ask([id]) : undefined} />}
      {grouped(listing?.changes ?? [], ({ endMs }) => day(endMs)).map(([title, ofDay]) => (
        <section key={title}>
          <h2>{title}</h2>
          {grouped(ofDay, deviceTitle).map(([device, changes]) => (
            <section key={device}>
              <h3>
                <Icon name="here" />
                {device}
              </h3>
              <ul class="cards">
                {changes.map((change) => (
                  <li key={change.id?.split('-')[0] ?? change.startMs}>
                    {mayChange && (
                      <input
                        type="checkbox"
                        aria-label={`Select: ${headlineOf(change)}`}
                        disabled={change.id === null}
                        checked={selected.has(change.id)}
                        onClick={(event) => toggle(change, event.shiftKey)}
                      />
                    )}
                    <Line change={change} />
                    {mayChange && change.id !== null && (
                      <button type="button" disabled={undoing !== undefined} onClick={() => ask([change.id!])}>
                        {undoing?.split(',').includes(change.id) ? 'Undoing…' : 'Undo'}
                      </button>
                    )}
                    {mayChange && change.id === null && (
                      <a class="button" href={hashBefore(change)}>
                        Go back
                      </a>
                    )}
                  </li>
                ))}
              </ul>
            </section>
          ))}
        </section>
      ))}
      {listing?.hasMore && limit < MAX_CHANGES && (
        <p class="actions facts">
          <button type="button" disabled={isPrevious} onClick={() => setLimit(Math.min(MAX_CHANGES, 3 * limit))}>
            Show older changes
          </button>
        </p>
      )}
      {listing?.hasMore && !isPrevious && limit === MAX_CHANGES && (
        <p class="quiet facts">These are the latest {plural(MAX_CHANGES, 'change')}.</p>
      )}
      {chosen.length > 0 && (
        <p class="actions facts selected-changes">
          <button type="button" onClick={() => select(new Set())}>
            Select none
          </button>
          <button
            type="button"
            class="primary"
            disabled={undoing !== undefined}
            onClick={() => ask(chosen.map(({ id }) => id!))}
          >
            Undo {plural(chosen.length, 'change')}
          </button>
        </p>
      )}
      {asked && <UndoDialog ids={asked} onUndo={undo} onClose={() => ask(undefined)} />}
      {report && <KeptDialog report={report} onClose={() => setReport(undefined)} />}
    </main>
  )
}

function Line({ change }: { change: RecentChange }): JSX.Element {
  const { items, endMs, isPartial } = change
  const others = countOf(change) - items.length
  return (
    <details>
      <summary>
        <Icon name={iconFor(change)} />
        <span>
          <strong>{headlineOf(change)}</strong>
          <span class="quiet" title={exactly(endMs)}>
            {time(endMs)} · {whereOf(change)}
          </span>
        </span>
        <Icon name="next" size={16} />
      </summary>
      <ul class="items">
        {items.map((item) => (
          <ItemLine item={item} key={`${item.what} ${item.path}`} />
        ))}
        {(others > 0 || isPartial) && (
          <li class="quiet">
            {homePlace() === '' || items.length > 0
              ? `and ${isPartial ? 'more' : plural(others, 'other item')}`
              : 'A login for one folder shows only the names that exist now.'}
          </li>
        )}
        {homePlace() === '' && (
          <li>
            <a class="link" href={hashBefore(change)}>
              Show the folder as it was before
            </a>
          </li>
        )}
      </ul>
    </details>
  )
}

function KeptDialog({ report, onClose }: { report: UndoReport; onClose(): void }): JSX.Element {
  const { undone, kept, keptItems } = report
  return (
    <Dialog title={undone > 0 ? 'The change was partly undone' : 'Nothing was undone'} onClose={onClose}>
      <p>
        {plural(kept, 'item was', 'items were')} left as {kept === 1 ? 'it is' : 'they are'}. To get an earlier state
        anyway, use the versions of a file, the history of its folder, or the trash.
      </p>
      <ul class="cards kept" tabIndex={0} aria-label="Items that were left">
        {keptItems.map((item) => (
          <li key={item.path}>
            <div>
              <a class="link" href={hashOf({ place: parentOf(placeOfPath(item)), details: placeOfPath(item) })}>
                <bdi>{nameOf(placeOfPath(item))}</bdi>
              </a>
              <span class="quiet">{KEPT[item.why]}</span>
            </div>
          </li>
        ))}
        {kept > keptItems.length && <li class="quiet">and {plural(kept - keptItems.length, 'other item')}</li>}
      </ul>
      <footer>
        <button type="button" class="primary" onClick={onClose}>
          OK
        </button>
      </footer>
    </Dialog>
  )
}

function hashBefore({ folder, formerFolder = folder, startMs }: RecentChange): string {
  return hashOf({ place: placeOfPath(formerFolder), atMs: startMs - 1 })
}

function deviceTitle(change: RecentChange): string {
  const name = authorOf({ ...change, isThisDevice: false })
  if (!change.isThisDevice) return name
  return change.deviceName ? `${name} (this device)` : sentence(authorOf(change))
}
