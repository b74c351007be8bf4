/** Shows one file in the whole window. The arrow keys and swipes go to the previous and the next file. */
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { useModal } from './dialog.js'
import { number } from './format.js'
import { Icon } from './icons.js'
import type { Item } from './listing.js'
import { Name } from './name.js'
import { Notices } from './notices.js'
import { isPicture, sourcesOf } from './pictures.js'
import { Preview } from './preview.js'
import { replaceWith, returnTo, type Route } from './route.js'

const SWIPE_PX = 50
/** Elements that use the arrow keys and sideways movements themselves. */
const INTERACTIVE = 'video, audio, iframe, .text'

export interface ViewerProps {
  /** The contents of the folder. */
  items: readonly Item[]
  /** Nothing is shown unless its `view` is among the items. */
  route: Route
  mayEdit?: boolean
  /** Further buttons. */
  children?: ComponentChildren
}

export function Viewer(props: ViewerProps): JSX.Element | null {
  const { items, route } = props
  const shown = useRef<Item>(undefined)
  if (route.view === undefined) return null
  const files = items.filter(
    (item) => item.deletedMs === undefined && (item.type === 'file' || item.place === route.view),
  )
  const at = files.findIndex((file) => file.place === route.view)
  if (at >= 0) shown.current = files[at]
  // A file that disappears stays open, because the user may be editing it.
  if (shown.current?.place !== route.view) return null
  return <Stage {...props} items={at < 0 ? [shown.current] : files} at={Math.max(0, at)} />
}

function Stage({ items, at, route, mayEdit = false, children }: ViewerProps & { at: number }): JSX.Element {
  const own = useModal()
  const touch = useRef<Touch>(undefined)
  const file = items[at]
  const next = items.at(at + 1)
  useEffect(() => {
    if (next && isPicture(next.name) && !next.elsewhere) new Image().src = sourcesOf(next)[0]
  }, [next?.url])
  const step = (by: number): void => {
    if (items[at + by]) replaceWith({ ...route, view: items[at + by].place })
  }
  const close = (): void => returnTo({ ...route, view: undefined })
  const isFree = ({ target }: Event): boolean => (target as Element).closest(`${INTERACTIVE}, .editor`) === null
  const onKeyDown = (event: KeyboardEvent): void => {
    const by = { ArrowRight: 1, ArrowLeft: -1 }[event.key]
    if (by && isFree(event) && !event.altKey) step(by)
  }
  const onTouchStart = (event: TouchEvent): void => {
    const isZoomed = (visualViewport?.scale ?? 1) > 1.01
    // A video is swiped like a photo, except on its controls at the bottom.
    const video = (event.target as Element).closest('video')?.getBoundingClientRect()
    const isOnPicture = video ? event.touches[0].clientY < video.bottom - 2 * SWIPE_PX : isFree(event)
    touch.current = event.touches.length === 1 && !isZoomed && isOnPicture ? event.touches[0] : undefined
  }
  const onTouchEnd = ({ changedTouches: [end] }: TouchEvent): void => {
    if (!touch.current) return
    const [dx, dy] = [end.clientX - touch.current.clientX, end.clientY - touch.current.clientY]
    if (Math.abs(dx) > Math.max(SWIPE_PX, 2 * Math.abs(dy))) step(-Math.sign(dx))
  }
  // A disabled button would lose the focus, and the arrow keys would stop working.
  const arrow = (by: number, label: string): JSX.Element => (
    <button
      type="button"
      class="icon-only"
      aria-label={label}
      data-repeats
      aria-disabled={!items[at + by]}
      onClick={() => step(by)}
    >
      <Icon name={by < 0 ? 'back' : 'next'} />
    </button>
  )
  return (
    <dialog
      ref={own}
      tabIndex={-1}
      class="viewer"
      aria-label={file.name}
      onCancel={(event) => {
        event.preventDefault()
        close()
      }}
      onKeyDown={onKeyDown}
    >
      <header>
        <button type="button" class="icon-only" aria-label="Close" onClick={close}>
          <Icon name="close" />
        </button>
        <h2>
          <Name text={file.name} />
        </h2>
        {children}
        <a class="button" href={file.url} download={file.name} aria-label="Download">
          <Icon name="download" />
          <span class="wide-only">Download</span>
        </a>
      </header>
      <div class="stage" onTouchStart={onTouchStart} onTouchEnd={onTouchEnd}>
        {arrow(-1, 'Previous file')}
        <div class="shown">
          <Preview file={file} mayEdit={mayEdit} key={file.url} />
        </div>
        {arrow(1, 'Next file')}
        <span class="position quiet">
          {number(at + 1)} of {number(items.length)}
        </span>
      </div>
      <Notices />
    </dialog>
  )
}
