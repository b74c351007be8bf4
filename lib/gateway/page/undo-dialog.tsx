/** Shows every item that an undo would change, and lets the user leave out files and folders. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { queryOf } from './api.js'
import { grouped, toggled } from './collections.js'
import { Dialog } from './dialog.js'
import { mayEndLinks } from './ending-links.js'
import { plural } from './format.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt } from './notices.js'
import { undoText, verbOf } from './recent-text.js'
import type { ChangedItem } from './types.js'
import { vacatedBy } from './undoable.js'

/** Further items are drawn on request. */
const PAGE_ITEMS = 500

interface Props {
  ids: readonly string[]
  /** `id` and `except` are the arguments of `undoChange`. */
  onUndo(id: string, except: string[]): void
  onClose(): void
}

export function UndoDialog({ ids, onUndo, onClose }: Props): JSX.Element {
  const id = ids.join()
  const { value: items, error } = useLoaded<ChangedItem[]>(queryOf('changeItems', { id }))
  const [except, setExcept] = useState<ReadonlySet<string>>(new Set())
  const [drawn, setDrawn] = useState(PAGE_ITEMS)
  const isLeft = (path: string): boolean => prefixesOf(path).some((prefix) => except.has(prefix))
  const isChosen = ({ path, from }: ChangedItem): boolean => !isLeft(path) && !(from && isLeft(from.path))
  const folders = grouped(items ?? [], ({ path }) => path.slice(0, path.lastIndexOf('/')))
  const box = (path: string, isChecked: boolean, label: JSX.Element): JSX.Element => (
    <label>
      <input
        type="checkbox"
        checked={isChecked}
        disabled={!isChecked && !except.has(path)}
        onChange={() => setExcept(toggled(except, path))}
      />
      {label}
    </label>
  )
  const rows = folders.flatMap(([folder, inside]) => [...(folder && folders.length > 1 ? [folder] : []), ...inside])
  const chosen = items?.filter(isChosen) ?? []
  const undo = async (): Promise<void> => {
    if (await mayEndLinks(vacatedBy(chosen), 'Undo')) onUndo(id, [...except])
  }
  return (
    <Dialog title={ids.length === 1 ? 'Undo this change?' : `Undo ${ids.length} changes?`} onClose={onClose}>
      {items ? <p>{undoText(items)}</p> : <Pending error={error} />}
      <ul class="undo-items" tabIndex={0} aria-label="Items to undo">
        {rows.slice(0, drawn).map((row, i) => (
          <li key={i}>
            {typeof row === 'string'
              ? box(
                  row,
                  !isLeft(row),
                  <strong>
                    Everything in <bdi>{row}</bdi>
                  </strong>,
                )
              : box(row.path, isChosen(row), <ItemText item={row} />)}
          </li>
        ))}
        {rows.length > drawn && (
          <li>
            <button type="button" onClick={() => setDrawn(4 * drawn)}>
              Show more of the {plural(items!.length, 'item')}
            </button>
          </li>
        )}
      </ul>
      <footer>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        <button type="button" class="primary" disabled={chosen.length === 0} onClick={() => attempt(undo)}>
          Undo
        </button>
      </footer>
    </Dialog>
  )
}

function ItemText({ item }: { item: ChangedItem }): JSX.Element {
  return (
    <span>
      {verbOf(item)} <bdi>{item.path}</bdi>
      {item.from && (
        <span class="quiet">
          {' '}
          from <bdi>{item.from.path}</bdi>
        </span>
      )}
    </span>
  )
}

function prefixesOf(path: string): string[] {
  return [...path.matchAll(/\/|$/g)].map(({ index }) => path.slice(0, index))
}
