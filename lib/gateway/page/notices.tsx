/** Messages at the bottom of the window. They are announced to screen readers, and may have buttons. */
import type { JSX } from 'preact'
import { useLayoutEffect, useState } from 'preact/hooks'
import { hasCode, isPassing } from './api.js'
import { sentence } from './format.js'
import { Icon } from './icons.js'
import { onceAtATime } from './repeats.js'
import { WithCommands } from './with-commands.js'

/** Resolves to false if the user cancels. */
export type Undo = () => Promise<boolean | void>

export interface Notice {
  /** A notice without details or buttons replaces an earlier one with the same text. */
  text: string
  isError?: boolean
  /** It stays until it is dismissed. For an error, that is the default. */
  isLasting?: boolean
  /** One line for each item. */
  details?: readonly string[]
  undo?: Undo | undefined
  action?: { text: string; run: Undo } | undefined
}

const LASTS_MS = 10_000
const MAX_PASSING = 3
let notices: (Notice & { id: number })[] = []
let count = 0
/** The page and every open dialog can show the notices. The last one does, because it covers the others. */
const outlets: ((all: typeof notices) => void)[] = []

function change(all: typeof notices): void {
  notices = all
  for (const show of outlets) show(show === outlets.at(-1) ? all : [])
}

/** Returns a function that removes the notice. */
export function announce(notice: Notice): () => void {
  const id = ++count
  const lasts = ({ isError = false, isLasting = isError }: Notice): boolean => isLasting
  const isRepeated = ({ text, details, undo, action }: Notice): boolean =>
    text === notice.text && !(details ?? undo ?? action)
  const oldest = lasts(notice) ? undefined : notices.filter((one) => !lasts(one)).at(-MAX_PASSING)
  change([...notices.filter((one) => one !== oldest && !isRepeated(one)), { ...notice, id }])
  if (!lasts(notice)) setTimeout(() => drop(id), LASTS_MS)
  return () => drop(id)
}

function drop(id: number): void {
  change(notices.filter((notice) => notice.id !== id))
}

export function notify(text: string, undo?: Undo): void {
  announce({ text, undo })
}

export function complain(error: unknown): void {
  const text = error instanceof Error ? sentence(error.message) : String(error)
  // The banner shows for how long the server stays away.
  announce({ text, isError: true, isLasting: !hasCode(error, 'OFFLINE') })
}

/** Runs the action of a button or form, and shows a notice if it fails. */
export function attempt(action: () => Promise<unknown>): void {
  void onceAtATime(action).catch(complain)
}

/** The notice stays if the user cancels, or if the action can succeed later. */
function follow(id: number, run: Undo, said?: string): void {
  attempt(async () => {
    try {
      if ((await run()) === false) return
    } catch (error) {
      if (!isPassing(error)) drop(id)
      throw error
    }
    drop(id)
    if (said) notify(said)
  })
}

export function Notices(): JSX.Element {
  const [all, set] = useState<typeof notices>([])
  useLayoutEffect(() => {
    outlets.push(set)
    change(notices)
    return () => {
      outlets.splice(outlets.indexOf(set), 1)
      change(notices)
    }
  }, [])
  return (
    <div class="notices" role="status" aria-live="polite">
      {all.map(({ id, text, isError, details = [], undo, action }) => (
        <div class={isError ? 'notice error' : 'notice'} key={id}>
          <div>
            <WithCommands text={text} />
            {details.length > 0 && (
              <ul tabIndex={0} aria-label="Details">
                {details.map((line, i) => (
                  <li key={i}>
                    <WithCommands text={line} />
                  </li>
                ))}
              </ul>
            )}
          </div>
          {action && (
            <button type="button" class="plain" onClick={() => follow(id, action.run)}>
              {action.text}
            </button>
          )}
          {undo && (
            <button type="button" class="plain" onClick={() => follow(id, undo, 'Undone.')}>
              Undo
            </button>
          )}
          <button type="button" class="icon-only" aria-label="Dismiss" onClick={() => drop(id)}>
            <Icon name="close" size={16} />
          </button>
        </div>
      ))}
    </div>
  )
}
