/** A dialog for choosing the destination folder of a move. */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { homePlace, nameOf, parentOf } from './api.js'
import { Dialog } from './dialog.js'
import { Icon } from './icons.js'
import { sorted, useFolder, type Item } from './listing.js'

/** `without` lists the items being moved. They are hidden, because a folder cannot be moved into itself. */
export function PickFolder({
  without,
  start,
  onDone,
  onClose,
}: {
  without: readonly Item[]
  start: string
  onDone(place: string): void
  onClose(): void
}): JSX.Element {
  const [place, go] = useState(start)
  const { items, isWhole } = useFolder(place)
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
    <Dialog title="Move to" onClose={onClose}>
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
              {folder.name}
              <Icon name="next" size={16} />
            </button>
          </li>
        ))}
        {isWhole && folders.length === 0 && <li class="quiet">No subfolders.</li>}
      </ul>
      <footer>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        <button type="button" class="primary" disabled={place === start} onClick={() => onDone(place)}>
          Move to “{name}”
        </button>
      </footer>
    </Dialog>
  )
}
