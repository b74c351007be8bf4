/** The bars above the contents of a folder, in the drive and in a share. */
import type { ComponentChildren, JSX } from 'preact'
import { plural, sentence } from './format.js'
import { Icon, type IconName } from './icons.js'
import type { Order } from './listing.js'
import { MenuButton, type Action } from './menu.js'
import { nameOf, textOf } from './places.js'
import { hashOf } from './route.js'
import { WithCommands } from './with-commands.js'

const ORDERS: [string, Order][] = [
  ['Name, A to Z', { by: 'name', isDown: false }],
  ['Name, Z to A', { by: 'name', isDown: true }],
  ['Newest first', { by: 'mtimeMs', isDown: true }],
  ['Oldest first', { by: 'mtimeMs', isDown: false }],
  ['Largest first', { by: 'size', isDown: true }],
  ['Smallest first', { by: 'size', isDown: false }],
]
/** A narrow window shows this many actions of a selection, and the others in a menu. */
const MAIN_ACTIONS = 2

/** `name` is that of the root, and `top` the highest folder to show. */
export function Crumbs({
  place,
  name,
  top = '',
  atMs,
}: {
  place: string
  name: string
  top?: string
  atMs?: number | undefined
}): JSX.Element {
  const parts = place
    .split('/')
    .filter(Boolean)
    .map((_, i, all) => all.slice(0, i + 1).join('/'))
  return (
    <nav class="crumbs" aria-label="Folder">
      <ol>
        {['', ...parts]
          .filter((part) => part.length >= top.length || part === place)
          .map((part) => {
            const text = part === '' ? name : nameOf(part)
            return (
              <li key={part}>
                {part === place ? (
                  <h1 aria-current="page" title={textOf(part)}>
                    {text}
                  </h1>
                ) : (
                  <a href={hashOf({ place: part, atMs })}>{text}</a>
                )}
              </li>
            )
          })}
      </ol>
    </nav>
  )
}

/** A button that shows only its icon on a phone. */
export function Tool({ icon, text, run, class: classes }: Action & { class?: string | undefined }): JSX.Element {
  return (
    <button type="button" class={classes} aria-label={text} onClick={run}>
      {icon && <Icon name={icon} />}
      <span class="wide-only">{text}</span>
    </button>
  )
}

export function ViewSwitch({
  isGrid,
  order,
  onGrid,
  onOrder,
}: {
  isGrid: boolean
  order: Order
  onGrid(isGrid: boolean): void
  onOrder(order: Order): void
}): JSX.Element {
  const orders = ORDERS.map(([text, one]): Action => ({
    text,
    icon: one.by === order.by && one.isDown === order.isDown ? 'check' : undefined,
    run: () => onOrder(one),
  }))
  const view = (grid: boolean, text: string): JSX.Element => (
    <button
      type="button"
      class="icon-only"
      aria-label={text}
      title={text}
      aria-pressed={isGrid === grid}
      onClick={() => onGrid(grid)}
    >
      <Icon name={grid ? 'grid' : 'list'} />
    </button>
  )
  return (
    <div class="views" role="group" aria-label="View">
      <MenuButton label="Sort" actions={orders}>
        <Icon name="sort" />
      </MenuButton>
      {view(false, 'Show as list')}
      {view(true, 'Show as pictures')}
    </div>
  )
}

export function SelectionBar({
  count,
  actions,
  onAll,
  onNone,
}: {
  count: number
  actions: readonly Action[]
  onAll(): void
  onNone(): void
}): JSX.Element {
  return (
    <div class="tools selection" role="toolbar" aria-label="Selected files">
      <button type="button" class="icon-only" aria-label="Clear selection" onClick={onNone}>
        <Icon name="close" />
      </button>
      <strong class="count">{plural(count, 'item')}</strong>
      <Tool icon="all" text="Select all" run={onAll} />
      {actions.map((action, i) => (
        <Tool {...action} class={i < MAIN_ACTIONS ? undefined : 'secondary'} key={action.text} />
      ))}
      {actions.length > MAIN_ACTIONS && (
        <MenuButton label="More actions" class="overflow" actions={actions.slice(MAIN_ACTIONS)} />
      )}
    </div>
  )
}

/** Fills the space of an empty list. */
export function Nothing({
  icon,
  text,
  children,
}: {
  icon: IconName
  text: string
  children?: ComponentChildren
}): JSX.Element {
  return (
    <div class="nothing">
      <Icon name={icon} size={44} />
      <p>
        <WithCommands text={sentence(text)} />
      </p>
      {children}
    </div>
  )
}
