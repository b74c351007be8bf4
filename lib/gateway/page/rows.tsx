/** Shows the files of a folder as a list or as tiles with thumbnails. Only the visible rows are rendered. */
import type { HTMLAttributes, JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { bytes, exactly, when } from './format.js'
import { Icon, iconOf } from './icons.js'
import type { Item, Order } from './listing.js'

const ROW_PX = 44
const TILE_PX = 168
const TILE_WIDTH_PX = 152
/** The left and right margins of the grid together. */
const EDGES_PX = 36
/** Rows that are rendered above and below the visible ones. */
const SPARE_ROWS = 8
/** Larger pictures are not fetched for a tile. */
const MAX_TILE_BYTES = 20e6
const PICTURE = /\.(png|jpe?g|gif|webp|avif|bmp|ico)$/i

export interface RowsProps {
  items: readonly Item[]
  isGrid: boolean
  order: Order
  selected: ReadonlySet<string>
  label: string
  onOrder(order: Order): void
  onSelect(places: Set<string>): void
  onOpen(item: Item): void
  onKey?(event: KeyboardEvent, item: Item | undefined): void
  onDropOn?(item: Item, event: DragEvent): void
}

export function Rows({
  items,
  isGrid,
  order,
  selected,
  label,
  onOrder,
  onSelect,
  onOpen,
  onKey,
  onDropOn,
}: RowsProps): JSX.Element {
  const own = useRef<HTMLDivElement>(null)
  const [view, setView] = useState({ top: 0, height: 800, width: 1000 })
  const [active, setActive] = useState(0)
  /** The index at which a selection with Shift starts. */
  const anchor = useRef(0)
  const columns = isGrid ? Math.max(1, Math.floor((view.width - EDGES_PX) / TILE_WIDTH_PX)) : 1
  const rowPx = isGrid ? TILE_PX : ROW_PX
  const rowCount = Math.ceil(items.length / columns)
  const from = Math.max(0, Math.floor(view.top / rowPx) - SPARE_ROWS)
  const to = Math.min(rowCount, Math.ceil((view.top + view.height) / rowPx) + SPARE_ROWS)
  const current = Math.min(active, items.length - 1)

  useLayoutEffect(() => {
    const box = own.current!
    const measure = (): void => setView({ top: box.scrollTop, height: box.clientHeight, width: box.clientWidth })
    const observer = new ResizeObserver(measure)
    observer.observe(box)
    box.addEventListener('scroll', measure, { passive: true })
    return () => {
      observer.disconnect()
      box.removeEventListener('scroll', measure)
    }
  }, [])
  useEffect(() => {
    setActive(0)
  }, [label])

  const go = (index: number, event: { shiftKey: boolean; ctrlKey: boolean; metaKey: boolean }): void => {
    const next = Math.max(0, Math.min(items.length - 1, index))
    setActive(next)
    if (event.shiftKey)
      onSelect(
        new Set(
          items.slice(Math.min(anchor.current, next), Math.max(anchor.current, next) + 1).map((item) => item.place),
        ),
      )
    else anchor.current = next
    const box = own.current!
    const top = Math.floor(next / columns) * rowPx
    if (top < box.scrollTop) box.scrollTop = top
    else if (top + rowPx > box.scrollTop + box.clientHeight) box.scrollTop = top + rowPx - box.clientHeight
  }
  const toggle = (index: number): void => {
    const next = new Set(selected)
    const { place } = items[index]
    if (!next.delete(place)) next.add(place)
    anchor.current = index
    setActive(index)
    onSelect(next)
  }
  const onKeyDown = (event: KeyboardEvent): void => {
    const steps: Record<string, number> = {
      ArrowDown: columns,
      ArrowUp: -columns,
      PageDown: columns * Math.floor(view.height / rowPx),
      PageUp: -columns * Math.floor(view.height / rowPx),
      Home: -items.length,
      End: items.length,
      ...(isGrid && { ArrowRight: 1, ArrowLeft: -1 }),
    }
    const step = steps[event.key]
    const item = items[current]
    if (step !== undefined) go(current + step, event)
    else if (event.key === 'Enter' && item) onOpen(item)
    else if (event.key === ' ' && item) toggle(current)
    else if (event.key === 'a' && (event.ctrlKey || event.metaKey)) onSelect(new Set(items.map(({ place }) => place)))
    else if (event.key === 'Escape' && selected.size > 0) onSelect(new Set())
    else return onKey?.(event, item)
    event.preventDefault()
  }
  const onClick = (event: MouseEvent, index: number): void => {
    const item = items[index]
    const isPick = (event.target as Element).closest('.pick') !== null
    if (event.shiftKey) return (event.preventDefault(), go(index, event))
    if (isPick || event.ctrlKey || event.metaKey) return (event.preventDefault(), toggle(index))
    setActive(index)
    anchor.current = index
    event.preventDefault()
    onOpen(item)
  }

  const drawn: JSX.Element[] = []
  for (let row = from; row < to; row++) {
    const cells = items.slice(row * columns, row * columns + columns).map((item, column) => {
      const index = row * columns + column
      const props: CellProps = {
        item,
        index,
        isSelected: selected.has(item.place),
        isActive: index === current,
        onClick,
        ...(onDropOn && { onDropOn }),
      }
      return isGrid ? <Tile {...props} key={item.place} /> : <Line {...props} key={item.place} />
    })
    drawn.push(
      isGrid ? (
        <div role="row" aria-rowindex={row + 1} class="tiles" key={row}>
          {cells}
        </div>
      ) : (
        cells[0]
      ),
    )
  }
  return (
    <>
      {!isGrid && <Heads order={order} onOrder={onOrder} />}
      <div
        ref={own}
        class={isGrid ? 'rows grid' : 'rows'}
        role="grid"
        tabIndex={0}
        aria-label={label}
        aria-multiselectable="true"
        aria-rowcount={rowCount}
        {...(items.length > 0 && { 'aria-activedescendant': `item-${current}` })}
        onKeyDown={onKeyDown}
      >
        <div role="rowgroup" style={{ height: `${rowCount * rowPx}px`, paddingTop: `${from * rowPx}px` }}>
          {drawn}
        </div>
      </div>
    </>
  )
}

function Heads({ order, onOrder }: Pick<RowsProps, 'order' | 'onOrder'>): JSX.Element {
  const head = (by: Order['by'], text: string): JSX.Element => (
    <button
      type="button"
      class={`head ${by}`}
      aria-pressed={order.by === by}
      onClick={() => onOrder({ by, isDown: order.by === by ? !order.isDown : by !== 'name' })}
    >
      {text}
      <span aria-hidden="true">{order.by === by ? (order.isDown ? ' ↓' : ' ↑') : ''}</span>
      {order.by === by && <span class="unseen">{order.isDown ? ', descending' : ', ascending'}</span>}
    </button>
  )
  return (
    <div class="heads" role="group" aria-label="Sort by">
      {head('name', 'Name')}
      {head('size', 'Size')}
      {head('mtimeMs', 'Modified')}
    </div>
  )
}

interface CellProps {
  item: Item
  index: number
  isSelected: boolean
  isActive: boolean
  onClick(event: MouseEvent, index: number): void
  onDropOn?(item: Item, event: DragEvent): void
}

function common(
  { item, index, isSelected, isActive, onClick, onDropOn }: CellProps,
  name: string,
): HTMLAttributes<HTMLDivElement> {
  const takes = onDropOn && item.type === 'directory' && item.deletedMs === undefined
  return {
    id: `item-${index}`,
    'aria-selected': isSelected,
    class: `${name}${isSelected ? ' selected' : ''}${isActive ? ' active' : ''}${item.deletedMs === undefined ? '' : ' deleted'}`,
    onClick: (event) => onClick(event, index),
    draggable: item.deletedMs === undefined,
    onDragStart: (event) => event.dataTransfer?.setData('application/x-dfs', item.place),
    ...(takes && {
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

function Line(props: CellProps): JSX.Element {
  const { item, index, isSelected } = props
  return (
    <div role="row" aria-rowindex={index + 1} {...common(props, 'row')}>
      <span role="gridcell" class="pick">
        <span class="tick">{isSelected && <Icon name="check" size={14} />}</span>
        <Icon name={iconOf(item.name, item.type)} />
      </span>
      <span role="gridcell" class="name">
        <Name item={item} />
      </span>
      <span role="gridcell" class="state">
        <State item={item} />
      </span>
      <span role="gridcell" class="size">
        {item.type === 'file' ? bytes(item.size) : ''}
      </span>
      <span role="gridcell" class="changed" title={exactly(item.mtimeMs)}>
        {when(item.mtimeMs)}
      </span>
    </div>
  )
}

function Tile(props: CellProps): JSX.Element {
  const { item, isSelected } = props
  const hasPicture =
    PICTURE.test(item.name) && item.size <= MAX_TILE_BYTES && !item.elsewhere && item.deletedMs === undefined
  return (
    <div role="gridcell" {...common(props, 'tile')}>
      <span class="pick">
        <span class="tick">{isSelected && <Icon name="check" size={14} />}</span>
      </span>
      <span class="picture">
        {hasPicture ? (
          <img src={item.url} alt="" loading="lazy" decoding="async" />
        ) : (
          <Icon name={iconOf(item.name, item.type)} size={44} />
        )}
      </span>
      <Name item={item} />
      <State item={item} />
    </div>
  )
}

function Name({ item }: { item: Item }): JSX.Element {
  // A real link, so that a middle click opens the folder in a new tab.
  return item.type === 'directory' && item.deletedMs === undefined ? (
    <a href={`#/${item.place}`} tabIndex={-1} title={item.name}>
      {item.name}
    </a>
  ) : (
    <span title={item.name}>{item.name}</span>
  )
}

function State({ item }: { item: Item }): JSX.Element | null {
  if (item.deletedMs !== undefined) return <span class="badge">Deleted</span>
  if (item.elsewhere)
    return (
      <span class="mark" title="Not on this device; downloaded when you open it">
        <Icon name="cloud" size={16} />
        <span class="unseen">not on this device</span>
      </span>
    )
  if (item.pinned && item.pinned !== 'no')
    return (
      <span class="mark" title="Pinned to this device">
        <Icon name="pin" size={16} />
        <span class="unseen">pinned to this device</span>
      </span>
    )
  return null
}

export function isPicture(name: string): boolean {
  return PICTURE.test(name)
}
