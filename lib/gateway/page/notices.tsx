/** Short messages at the bottom of the window. They are announced to screen readers, and may have an Undo button. */
import type { JSX } from 'preact'
import { useLayoutEffect, useState } from 'preact/hooks'
import { sentence } from './format.js'
import { Icon } from './icons.js'

/** Resolves to false if the user cancels. */
type Undo = () => Promise<boolean | void>

interface Notice {
  id: number
  text: string
  isError: boolean
  undo?: Undo
}

const LASTS_MS = 10_000
let notices: Notice[] = []
let count = 0
/** The page and every open dialog can show the notices. The last one does, because it covers the others. */
const outlets: ((all: Notice[]) => void)[] = []

function change(all: Notice[]): void {
  notices = all
  for (const show of outlets) show(show === outlets.at(-1) ? all : [])
}

function drop(id: number): void {
  change(notices.filter((notice) => notice.id !== id))
}

export function notify(text: string, undo?: Undo): void {
  add({ id: ++count, text, isError: false, ...(undo && { undo }) })
}

export function complain(error: unknown): void {
  add({ id: ++count, text: error instanceof Error ? sentence(error.message) : String(error), isError: true })
}

/** Runs the action of a button, and shows a notice if it fails. */
export function attempt(action: () => Promise<unknown>): void {
  void action().catch(complain)
}

function add(notice: Notice): void {
  change([...notices.slice(-2), notice])
  setTimeout(() => drop(notice.id), LASTS_MS)
}

export function Notices(): JSX.Element {
  const [all, set] = useState<Notice[]>([])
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
      {all.map(({ id, text, isError, undo }) => (
        <div class={isError ? 'notice error' : 'notice'} key={id}>
          <span>{text}</span>
          {undo && (
            <button
              type="button"
              class="plain"
              onClick={() => {
                drop(id)
                attempt(async () => {
                  if ((await undo()) !== false) notify('Undone.')
                })
              }}
            >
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
