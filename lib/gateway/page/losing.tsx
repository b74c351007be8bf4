/** Warns before an action that cannot be undone, and offers to turn on the drive's history. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { addressOf, call, get, homePlace, type Setting } from './api.js'
import { Dialog } from './dialog.js'

const KEPT = 'auto'

interface Question {
  action: string
  answer(may: boolean): void
}
let put: (question: Question | undefined) => void = () => {}

/** Resolves to whether the action may proceed. `action` is the label of the button, such as 'Delete'. */
export async function mayLose(action: string): Promise<boolean> {
  if (homePlace() !== '') return new Promise((answer) => put({ action, answer }))
  const settings = await get<Setting[]>(addressOf('/api/config'))
  const { value, default: usual } = settings.find(({ name }) => name === 'retention')!
  if (!/^0\D*$/.test(value ?? usual)) return true
  return new Promise((answer) => put({ action, answer }))
}

export function Losing(): JSX.Element | null {
  const [question, set] = useState<Question>()
  useEffect(() => {
    put = set
    return () => {
      put = () => {}
    }
  }, [])
  if (!question) return null
  const answer = (may: boolean): void => {
    set(undefined)
    question.answer(may)
  }
  const keep = (): void =>
    void call('setConfig', { name: 'retention', value: KEPT }).then(
      () => answer(true),
      () => answer(false),
    )
  const mayKeep = homePlace() === ''
  return (
    <Dialog title="This cannot be undone" onClose={() => answer(false)}>
      {mayKeep ? (
        <p>
          History is off, so deleted and replaced files cannot be restored. If you turn it on, dfs keeps them for up to
          30 days, as long as the disk has room.
        </p>
      ) : (
        <p>Your login is limited to one folder, so you cannot restore files from this page.</p>
      )}
      <footer class="stack">
        {mayKeep && (
          <button type="button" class="primary" onClick={keep}>
            Turn on history and continue
          </button>
        )}
        <button type="button" onClick={() => answer(true)}>
          {question.action} permanently
        </button>
        <button type="button" onClick={() => answer(false)}>
          Cancel
        </button>
      </footer>
    </Dialog>
  )
}
