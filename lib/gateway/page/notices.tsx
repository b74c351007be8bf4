/** Short messages at the bottom of the window. They are announced to screen readers, and may have an Undo button. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Icon } from './icons.js'

interface Notice {
  id: number
  text: string
  isError: boolean
  undo?: () => Promise<void>
}

const LASTS_MS = 10_000
let notices: Notice[] = []
let count = 0
let tell: (all: Notice[]) => void = () => {}

function change(all: Notice[]): void {
  notices = all
  tell(all)
}

function drop(id: number): void {
  change(notices.filter((notice) => notice.id !== id))
}

export function notify(text: string, undo?: () => Promise<void>): void {
  show({ id: ++count, text, isError: false, ...(undo && { undo }) })
}

export function complain(error: unknown): void {
  show({ id: ++count, text: error instanceof Error ? sentence(error.message) : String(error), isError: true })
}

/** Runs the action of a button, and shows a notice if it fails. */
export function attempt(action: () => Promise<unknown>): void {
  void action().catch(complain)
}

function show(notice: Notice): void {
  change([...notices.slice(-2), notice])
  setTimeout(() => drop(notice.id), LASTS_MS)
}

function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

export function Notices(): JSX.Element {
  const [all, set] = useState(notices)
  useEffect(() => {
    tell = set
    return () => {
      tell = () => {}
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
                  await undo()
                  notify('Undone.')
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
