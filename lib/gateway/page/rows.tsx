/** Shows the files of a folder as a list or as tiles with thumbnails. Only the visible rows are rendered. */
import type { JSX } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import { Line, Tile } from './cells.js'
import type { Order } from './listing.js'
import { pointBelow } from './menu.js'
import type { RowsProps } from './rows-props.js'

const ROW_PX = 44
/** A row with a second line of text. */
const TALL_ROW_PX = 56
/** In a narrower list, the size and the date go below the name. */
const NARROW_PX = 600
const MIN_TILE_PX = 164
const MIN_NARROW_TILE_PX = 112
/** The height of a line of text in a tile. */
const CAPTION_PX = 24
/** The left and right margins of the grid together. */
const EDGES_PX = 20
/** Rows that are rendered above and below the visible ones. */
const SPARE_ROWS = 8
const SPARE_TILE_ROWS = 1

/** Lets the list of the next folder take over the keyboard focus. */
let hadFocus = false

export function Rows(props: RowsProps): JSX.Element {
  const { items, isGrid, order, selected, label, showsFolders, onOrder, onSelect, onOpen, onMenu, onKey } = props
  const own = useRef<HTMLDivElement>(null)
  const [view, setView] = useState({ top: 0, height: 0, width: 0 })
  /** The item with the cursor. If it disappears, the cursor stays at its index, but no action applies to the item there. */
  const [active, setActiveItem] = useState<{ index: number; place?: string | undefined }>({ index: 0 })
  const setActive = (index: number): void => setActiveItem({ index, place: items.at(index)?.place })
  /** The index at which a selection with Shift starts. */
  const anchor = useRef(0)
  const isNarrow = view.width < NARROW_PX
  const room = view.width - EDGES_PX
  const columns = isGrid ? Math.max(1, Math.floor(room / (isNarrow ? MIN_NARROW_TILE_PX : MIN_TILE_PX))) : 1
  const tilePx = Math.max(1, Math.floor(room / columns))
  const linePx = isNarrow || showsFolders ? TALL_ROW_PX : ROW_PX
  const rowPx = isGrid ? tilePx + CAPTION_PX * (showsFolders ? 2 : 1) : linePx
  const rowCount = Math.ceil(items.length / columns)
  const spare = isGrid ? SPARE_TILE_ROWS : SPARE_ROWS
  const from = Math.max(0, Math.floor(view.top / rowPx) - spare)
  const to = view.width === 0 ? 0 : Math.min(rowCount, Math.ceil((view.top + view.height) / rowPx) + spare)
  const found = useMemo(() => items.findIndex(({ place }) => place === active.place), [items, active])
  const current = found < 0 ? Math.min(active.index, items.length - 1) : found

  useLayoutEffect(() => {
    const box = own.current!
    const measure = (): void => setView({ top: box.scrollTop, height: box.clientHeight, width: box.clientWidth })
    const observer = new ResizeObserver(measure)
    measure()
    if (hadFocus && document.activeElement === document.body) box.focus()
    observer.observe(box)
    box.addEventListener('scroll', measure, { passive: true })
    return () => {
      hadFocus = document.activeElement === box
      observer.disconnect()
      box.removeEventListener('scroll', measure)
    }
  }, [])

  const scrollKey = `scroll ${location.pathname}${props.address}`
  /** Where the list was, until it is long enough to go there again. */
  const wantedTop = useRef(0)
  useLayoutEffect(() => {
    const box = own.current!
    box.scrollTop = 0
    setActiveItem({ index: 0 })
    wantedTop.current = Number(sessionStorage.getItem(scrollKey))
    const remember = (): void => {
      if (box.scrollTop > 0) wantedTop.current = 0
      if (wantedTop.current === 0) sessionStorage.setItem(scrollKey, String(box.scrollTop))
    }
    box.addEventListener('scroll', remember, { passive: true })
    return () => box.removeEventListener('scroll', remember)
  }, [scrollKey])
  useLayoutEffect(() => {
    if (wantedTop.current > 0 && view.width > 0 && rowCount * rowPx >= wantedTop.current + view.height - 1)
      own.current!.scrollTop = wantedTop.current
  })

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
    else if ((event.key === 'ContextMenu' || (event.key === 'F10' && event.shiftKey)) && item && onMenu)
      onMenu(item, pointBelow(document.getElementById(`item-${current}`) ?? own.current!))
    else if (event.key === 'Escape' && selected.size > 0) onSelect(new Set())
    else return onKey?.(event, found < 0 && active.place !== undefined ? undefined : item)
    event.preventDefault()
  }
  const onClick = (event: MouseEvent, index: number): void => {
    const item = items[index]
    const isPick = (event.target as Element).closest('.pick') !== null
    const more = (event.target as Element).closest('.more button')
    if (more) return onMenu?.(item, pointBelow(more))
    if (event.shiftKey) return (event.preventDefault(), go(index, event))
    // A finger has no Ctrl key, and easily misses the tick.
    const isTapped = selected.size > 0 && matchMedia('(hover: none)').matches
    if (isPick || isTapped || event.ctrlKey || event.metaKey) return (event.preventDefault(), toggle(index))
    setActive(index)
    anchor.current = index
    event.preventDefault()
    onOpen(item)
  }

  const drawn: JSX.Element[] = []
  for (let row = from; row < to; row++) {
    const cells = items.slice(row * columns, row * columns + columns).map((item, column) => {
      const index = row * columns + column
      const Cell = isGrid ? Tile : Line
      const isSelected = selected.has(item.place)
      return (
        <Cell {...{ item, index, isSelected, isActive: index === current, rows: props, onClick }} key={item.place} />
      )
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
      {!isGrid && !isNarrow && <Heads order={order} onOrder={onOrder} />}
      <div
        ref={own}
        class={`rows${isGrid ? ' grid' : ''}${isNarrow ? ' narrow' : ''}`}
        style={{ '--row': `${rowPx}px`, '--tile': `${tilePx}px` }}
        role="grid"
        tabIndex={0}
        aria-label={label}
        aria-multiselectable="true"
        aria-rowcount={rowCount}
        {...(current >= from * columns && current < to * columns && { 'aria-activedescendant': `item-${current}` })}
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
