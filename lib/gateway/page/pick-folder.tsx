/** A dialog for choosing a folder, such as the destination of a move or a copy. */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { Dialog } from './dialog.js'
import { Icon } from './icons.js'
import { sorted, useFolder, type Item } from './listing.js'
import { Pending } from './loading.js'
import { homePlace, nameOf, parentOf } from './places.js'

/** `without` lists the items being moved or copied. They are hidden, because a folder cannot be put into itself. */
export function PickFolder({
  verb,
  without = [],
  start,
  onDone,
  onClose,
}: {
  verb: 'Move' | 'Copy' | 'Choose'
  without?: readonly Item[]
  start: string
  onDone(place: string): void
  onClose(): void
}): JSX.Element {
  const [place, go] = useState(start)
  const { items, isWhole, error } = useFolder(place)
  const folders = useMemo(
    () =>
      sorted(
        items.filter((item) => item.type === 'directory' && !without.some((one) => one.place === item.place)),
        { by: 'name', isDown: false },
      ),
    [items, without],
  )
  const name = nameOf(place) || 'All files'
  return (
    <Dialog title={verb === 'Choose' ? 'Choose a folder' : `${verb} to`} onClose={onClose}>
      <p class="where">
        {place !== homePlace() && (
          <button type="button" class="icon-only" aria-label="Parent folder" onClick={() => go(parentOf(place))}>
            <Icon name="back" />
          </button>
        )}
        <strong>{name}</strong>
      </p>
      <ul class="folders">
        {folders.map((folder) => (
          <li key={folder.place}>
            <button type="button" class="plain" onClick={() => go(folder.place)}>
              <Icon name="folder" />
              <span>{folder.name}</span>
              <Icon name="next" size={16} />
            </button>
          </li>
        ))}
        {folders.length === 0 && <li>{isWhole ? <p class="quiet">No subfolders.</p> : <Pending error={error} />}</li>}
      </ul>
      <footer>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        <button
          type="button"
          class="primary"
          disabled={verb === 'Move' && without.every((item) => parentOf(item.place) === place)}
          onClick={() => onDone(place)}
        >
          {verb === 'Choose' ? 'Choose this folder' : `${verb} here`}
        </button>
      </footer>
    </Dialog>
  )
}
