/** Asks the user to choose before an action goes on. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Dialog } from './dialog.js'

interface Question {
  title: string
  text: string
  /** The first one is the recommended answer. */
  choices: readonly string[]
  answer(choice: string | undefined): void
}

let put: (question: Question) => void = () => {}

/** Resolves to the chosen label, or to undefined if the user cancels. */
export function choose<T extends string>(title: string, text: string, choices: readonly T[]): Promise<T | undefined> {
  return new Promise((answer) => put({ title, text, choices, answer: (choice) => answer(choice as T | undefined) }))
}

export function Questions(): JSX.Element | null {
  const [waiting, set] = useState<Question[]>([])
  useEffect(() => {
    put = (question) => set((all) => [...all, question])
  }, [])
  if (waiting.length === 0) return null
  const [{ title, text, choices, answer }] = waiting
  const close = (choice?: string): void => {
    set((all) => all.slice(1))
    answer(choice)
  }
  return (
    <Dialog title={title} onClose={() => close()}>
      <p>{text}</p>
      <footer class="stack">
        {choices.map((choice, i) => (
          <button type="button" class={i === 0 ? 'primary' : ''} onClick={() => close(choice)} key={choice}>
            {choice}
          </button>
        ))}
        <button type="button" onClick={() => close()}>
          Cancel
        </button>
      </footer>
    </Dialog>
  )
}
