/** What a list of files shows and does. Its cells need this too. */
import type { Item, Order } from './listing.js'
import type { Point } from './menu.js'

export interface RowsProps {
  items: readonly Item[]
  isGrid: boolean
  order: Order
  selected: ReadonlySet<string>
  label: string
  /** The scroll position is remembered under this key, for Back and for a reload. */
  address: string
  /** The places that have a share link. */
  shared?: ReadonlySet<string>
  /** The place of the item whose details are shown. */
  detailed?: string | undefined
  /** Each item shows the folder that it is in. */
  showsFolders?: boolean
  atMs?: number | undefined
  onOrder(order: Order): void
  onSelect(places: Set<string>): void
  onOpen(item: Item): void
  onMenu?(item: Item, at: Point): void
  onKey?(event: KeyboardEvent, item: Item | undefined): void
  onDropOn?(item: Item, event: DragEvent): void
}
