/** A menu of actions. It opens at a point of the window, or at the bottom of a phone's screen. */
import type { JSX } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { Icon, type IconName } from './icons.js'

const MARGIN_PX = 8

export interface Action {
  icon?: IconName | undefined
  text: string
  run(): void
}

export interface Point {
  x: number
  y: number
}

export function pointBelow(element: Element): Point {
  const { left, bottom } = element.getBoundingClientRect()
  return { x: left, y: bottom }
}

export function Menu({
  label,
  at,
  actions,
  onClose,
}: {
  label: string
  at: Point
  actions: readonly Action[]
  onClose(): void
}): JSX.Element {
  const own = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const menu = own.current!
    menu.showModal()
    const fit = (wanted: number, room: number): string => `${Math.max(MARGIN_PX, Math.min(wanted, room - MARGIN_PX))}px`
    menu.style.setProperty('--x', fit(at.x, innerWidth - menu.offsetWidth))
    menu.style.setProperty('--y', fit(at.y, innerHeight - menu.offsetHeight))
    return () => menu.close()
  }, [])
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (!step) return
    event.preventDefault()
    const buttons = [...own.current!.querySelectorAll('button')]
    buttons.at((buttons.indexOf(document.activeElement as HTMLButtonElement) + step) % buttons.length)!.focus()
  }
  return (
    <dialog
      ref={own}
      class="menu"
      aria-label={label}
      onKeyDown={onKeyDown}
      onCancel={onClose}
      onClick={onClose}
      onContextMenu={(event) => event.preventDefault()}
    >
      <p class="narrow-only quiet">{label}</p>
      <div role="menu" aria-label={label}>
        {actions.map(({ icon, text, run }) => (
          <button type="button" role="menuitem" class="plain" onClick={run} key={text}>
            {icon ? <Icon name={icon} /> : <span class="no-icon" />}
            {text}
          </button>
        ))}
      </div>
    </dialog>
  )
}

/** A button that opens a menu. Without children, it shows three dots. */
export function MenuButton({
  label,
  actions,
  class: classes = 'icon-only',
  children,
}: {
  label: string
  actions: readonly Action[]
  class?: string
  children?: JSX.Element | JSX.Element[]
}): JSX.Element {
  const [at, open] = useState<Point>()
  return (
    <>
      <button
        type="button"
        class={classes}
        aria-label={label}
        aria-haspopup="menu"
        title={label}
        onClick={(event) => open(pointBelow(event.currentTarget))}
      >
        {children ?? <Icon name="more" />}
      </button>
      {at && <Menu label={label} at={at} actions={actions} onClose={() => open(undefined)} />}
    </>
  )
}
