/** The mailboxes of this device, and what is waiting in them. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { work } from './api.js'
import { ago, bytes, plural, sentence } from './format.js'
import { attempt, notify } from './notices.js'
import type { Mailbox } from './types.js'

export function Mailboxes({ mailboxes, mayWrite }: { mailboxes: Mailbox[]; mayWrite: boolean }): JSX.Element {
  const [isBusy, setBusy] = useState(false)
  const sync = async (name: string): Promise<void> => {
    setBusy(true)
    await work('syncMailbox', { name }).finally(() => setBusy(false))
    notify(`Synced the mailbox “${name}”.`)
  }
  return (
    <>
      <h2>Mailboxes</h2>
      <ul class="cards">
        {mailboxes.map(({ name, lastSyncMs, failure, hasUnposted, waiting, delays }) => (
          <li class="wrapping" key={name}>
            <div>
              <strong>{name}</strong>
              <span>
                {lastSyncMs === null ? 'Not synced yet.' : `Synced ${ago(lastSyncMs)}.`}
                {hasUnposted && ' The latest changes have not been posted yet.'}
              </span>
              {failure && <span class="wrong">{sentence(failure)}</span>}
              {waiting.map((one) => (
                <span key={one.device}>
                  Waiting for {one.name}: {plural(one.changes, 'change')}, {bytes(one.bytes)}. The oldest is from{' '}
                  {ago(one.sinceMs)}.
                </span>
              ))}
              {delays.map((text) => (
                <span key={text}>Delayed: {text}.</span>
              ))}
            </div>
            {mayWrite && (
              <span class="actions">
                <button type="button" disabled={isBusy} onClick={() => attempt(() => sync(name))}>
                  Sync now
                </button>
              </span>
            )}
          </li>
        ))}
      </ul>
    </>
  )
}
