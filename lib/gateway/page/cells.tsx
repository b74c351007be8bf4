/** One item of a folder, as a line of the list or as a tile of the grid. */
import type { HTMLAttributes, JSX } from 'preact'
import { bytes, exactly, when } from './format.js'
import { Icon, iconOf, type IconName } from './icons.js'
import type { Item } from './listing.js'
import { Name } from './name.js'
import { hasThumbnail, Thumbnail } from './pictures.js'
import { folderTextOf } from './places.js'
import { hashOf } from './route.js'
import type { RowsProps } from './rows-props.js'

interface CellProps {
  item: Item
  index: number
  isSelected: boolean
  isActive: boolean
  rows: RowsProps
  onClick(event: MouseEvent, index: number): void
}

export function Line(props: CellProps): JSX.Element {
  const { item, index, isSelected } = props
  return (
    <div role="row" aria-rowindex={index + 1} {...common(props, 'row')}>
      <span role="gridcell" class="pick">
        <span class="tick">{isSelected && <Icon name="check" size={14} />}</span>
        <Icon name={iconOf(item.name, item.type)} />
      </span>
      <span role="gridcell" class="name">
        <Title {...props} />
      </span>
      <span role="gridcell" class="state">
        <Marks {...props} />
      </span>
      <span role="gridcell" class="size">
        {item.type === 'file' ? bytes(item.size) : ''}
      </span>
      <span role="gridcell" class="changed" title={exactly(item.mtimeMs)}>
        {when(item.mtimeMs)}
      </span>
      <span role="gridcell" class="more">
        <More {...props} />
      </span>
    </div>
  )
}

export function Tile(props: CellProps): JSX.Element {
  const { item, isSelected } = props
  const hasPicture = item.type === 'file' && hasThumbnail(item.name) && item.deletedMs === undefined
  return (
    <div role="gridcell" {...common(props, 'tile')}>
      <span class="pick">
        <span class="tick">{isSelected && <Icon name="check" size={14} />}</span>
      </span>
      <span class="picture">
        {hasPicture ? <Thumbnail file={item} /> : <Icon name={iconOf(item.name, item.type)} size={44} />}
        <span class="state">
          <Marks {...props} />
        </span>
      </span>
      <Title {...props} />
      <span class="more">
        <More {...props} />
      </span>
    </div>
  )
}

function common(
  { item, index, isSelected, isActive, rows: { onDropOn, onMenu, detailed }, onClick }: CellProps,
  name: string,
): HTMLAttributes<HTMLDivElement> {
  const isThere = item.deletedMs === undefined
  return {
    id: `item-${index}`,
    'aria-selected': isSelected,
    class: [
      name,
      isSelected && 'selected',
      isActive && 'active',
      item.place === detailed && 'detailed',
      !isThere && 'deleted',
    ]
      .filter(Boolean)
      .join(' '),
    onClick: (event) => onClick(event, index),
    onContextMenu: (event) => {
      if (!onMenu) return
      event.preventDefault()
      onMenu(item, { x: event.clientX, y: event.clientY })
    },
    draggable: isThere && onDropOn !== undefined,
    onDragStart: (event) => event.dataTransfer?.setData('application/x-dfs', item.place),
    ...(onDropOn &&
      isThere &&
      item.type === 'directory' && {
        onDragOver: (event) => {
          event.preventDefault()
          event.currentTarget.classList.add('over')
        },
        onDragLeave: (event) => event.currentTarget.classList.remove('over'),
        onDrop: (event) => {
          event.preventDefault()
          event.stopPropagation()
          event.currentTarget.classList.remove('over')
          onDropOn(item, event)
        },
      }),
  }
}

function Title({ item, rows: { showsFolders, atMs } }: CellProps): JSX.Element {
  const name = <Name text={item.name} />
  return (
    <>
      {item.type === 'directory' && item.deletedMs === undefined ? (
        // A real link, so that a middle click opens the folder in a new tab.
        <a href={hashOf({ place: item.place, atMs })} tabIndex={-1}>
          {name}
        </a>
      ) : (
        name
      )}
      {showsFolders && <small class="folder">in {folderTextOf(item.place)}</small>}
    </>
  )
}

/** The list handles its clicks. The keyboard opens the menu with the menu key or Shift+F10. */
function More({ item, rows }: CellProps): JSX.Element | null {
  if (!rows.onMenu) return null
  return (
    <button type="button" class="icon-only" tabIndex={-1} aria-haspopup="menu" aria-label={`Actions for ${item.name}`}>
      <Icon name="more" />
    </button>
  )
}

function Marks({ item, rows }: CellProps): JSX.Element {
  if (item.deletedMs !== undefined) return <span class="badge">Deleted</span>
  return (
    <>
      {rows.shared?.has(item.place) && <Mark icon="link" text="shared by a link" />}
      {item.elsewhere ? (
        <Mark icon="cloud" text="not on this device" />
      ) : (
        item.pinned && item.pinned !== 'no' && <Mark icon="pin" text="pinned to this device" />
      )}
    </>
  )
}

function Mark({ icon, text }: { icon: IconName; text: string }): JSX.Element {
  return (
    <span class="mark" title={text}>
      <Icon name={icon} size={16} />
      <span class="unseen">{text}</span>
    </span>
  )
}
