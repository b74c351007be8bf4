/** Explains what the removal of a device does, removes it, and shows the new key if the old one no longer works. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { Address } from '../address.js'
import { addressOf, ask } from '../api.js'
import { useConfirmedClose } from '../confirm-close.js'
import { Dialog } from '../dialog.js'
import { plural, sentence } from '../format.js'
import { useLoaded } from '../loader.js'
import { Pending } from '../loading.js'
import { attempt, notify } from '../notices.js'
import { WithCommands } from '../with-commands.js'

const UNSAVED_KEY = {
  title: 'Have you saved the new key?',
  text: 'This page does not show it again.',
  action: 'I have saved it',
}

interface Plan {
  /** The device, followed by all others that do not stay. */
  removed: { name: string }[]
  staying: { id: string; name: string; role: string; isKey: boolean }[]
  added: { name: string }[]
  onlyThere: { files: number; paths: string[] }
  notices: string[]
}

export function RemovalDialog({
  id,
  label,
  onRemoved,
  onClose,
}: {
  id: string
  label: string
  onRemoved(): void
  onClose(): void
}): JSX.Element {
  const url = addressOf(`/devices/${id}`)
  const { value: plan, error } = useLoaded<Plan>(`${url}/removal`)
  const [isBusy, setBusy] = useState(false)
  const [key, setKey] = useState<string>()
  const remove = (): void => {
    setBusy(true)
    attempt(async () => {
      const answer = await ask('DELETE', `${url}?keep=${plan!.staying.map((member) => member.id).join()}`).finally(() =>
        setBusy(false),
      )
      const { key: replacement } = (await answer.json()) as { key?: string }
      notify(`Removed “${label}”. Start your other devices soon, so that they learn of it.`)
      onRemoved()
      if (replacement) setKey(replacement)
      else onClose()
    })
  }
  const closeKey = useConfirmedClose(key !== undefined && UNSAVED_KEY, onClose)
  if (key)
    return (
      <Dialog title="Save your new key" onClose={closeKey}>
        <p>
          The old key no longer opens the drive. Keep this one in a safe place, or print another with{' '}
          <code>dfs key --print</code>. Keep the old key too, until your backups have run with each of their disks.
        </p>
        <Address url={key} label="New key" />
        <footer>
          <button type="button" class="primary" onClick={onClose}>
            Done
          </button>
        </footer>
      </Dialog>
    )
  return (
    // The dialog stays open during the removal, because its answer may contain the new key.
    <Dialog title={`Remove “${label}”?`} onClose={() => isBusy || onClose()}>
      <p>
        The device keeps the data that it has, but can no longer read new data or change the drive. This cannot be
        undone.
      </p>
      {plan ? <Consequences plan={plan} /> : <Pending error={error} />}
      <footer>
        <button type="button" disabled={isBusy} onClick={onClose}>
          Cancel
        </button>
        <button type="button" class="danger" disabled={!plan || isBusy} onClick={remove}>
          {isBusy ? 'Removing…' : 'Remove device'}
        </button>
      </footer>
    </Dialog>
  )
}

function Consequences({ plan: { removed, staying, added, onlyThere, notices } }: { plan: Plan }): JSX.Element {
  const names = (members: Plan['added']): string => members.map(({ name }) => name).join(', ')
  return (
    <>
      {onlyThere.files > 0 && (
        <p class="wrong">
          No other device is known to have {plural(onlyThere.files, 'file')}: {onlyThere.paths.join(', ')}
          {onlyThere.files > onlyThere.paths.length && ' and others'}.
        </p>
      )}
      {removed.length > 1 && <p>These are removed with it: {names(removed.slice(1))}.</p>}
      {added.length > 0 && (
        <p class="wrong">
          It has added {names(added)}. To keep those that are yours, use <code>dfs devices remove --keep</code>.
        </p>
      )}
      <p>
        These members stay and get the new secret. If you do not recognize one, use{' '}
        <code>dfs devices remove --only</code>.
      </p>
      <ul>
        {staying.map(({ id, name, role, isKey }) => (
          <li key={id}>
            <bdi>{name}</bdi> ({id.slice(0, 12)}), {role} {isKey ? 'key' : 'device'}
          </li>
        ))}
      </ul>
      {notices.map((text) => (
        <p class="quiet" key={text}>
          <WithCommands text={sentence(text)} />
        </p>
      ))}
    </>
  )
}
