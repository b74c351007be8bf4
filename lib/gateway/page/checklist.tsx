/** Shows what a safe drive still lacks. */
import type { JSX } from 'preact'
import { Icon } from './icons.js'
import type { Status } from './types.js'
import { WithCommands } from './with-commands.js'

export function Checklist({ items = [] }: { items: Status['checklist'] }): JSX.Element | null {
  if (items.every(({ isDone }) => isDone)) return null
  return (
    <>
      <h2>For a safe drive</h2>
      <ul class="cards" aria-label="For a safe drive">
        {items.map(({ title, isDone, advice }) => (
          <li key={title}>
            <Icon name={isDone ? 'check' : 'alert'} />
            <div>
              <strong>{title}</strong>
              <span class="quiet">{isDone ? 'Done.' : <WithCommands text={advice} />}</span>
            </div>
          </li>
        ))}
      </ul>
    </>
  )
}
