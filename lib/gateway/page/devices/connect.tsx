/** Adds a device: a phone through its browser, or a computer as a member of the drive. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Address, Qr } from '../address.js'
import { addressOf, ask, get, hasStatus, post } from '../api.js'
import { useConfirmedClose } from '../confirm-close.js'
import { Dialog, typed } from '../dialog.js'
import { time } from '../format.js'
import { Icon } from '../icons.js'
import { attempt, complain, notify } from '../notices.js'
import type { Session } from '../types.js'
import { LoginDialog } from './login-dialog.js'

const ROLES = [
  ['full', 'Read and write', 'It can read and change everything in the drive.'],
  ['read-only', 'Read only', 'It can read everything, but cannot change it.'],
  ['storage', 'Store only', 'It keeps an encrypted copy that it cannot read.'],
]
const ENDINGS: Record<string, string> = {
  unconfirmed:
    'The new device did not confirm that it saved its key. If it failed to join, remove it and invite it again.',
  expired: 'The invitation expired before it was used.',
  guessed: 'The invitation ended after three attempts with wrong words.',
  canceled: 'The invitation was canceled.',
}

const UNUSED_WORDS = {
  title: 'End the invitation?',
  text: 'Its words stop working when this dialog closes.',
  action: 'End invitation',
}

interface Invitation {
  id: string
  words: string
  expiresMs: number
  addresses: string[]
  discovery: string[]
  bootstrap: string[]
}

export function Connect({ session, onJoined }: { session: Session; onJoined(): void }): JSX.Element {
  const [isLoggingIn, setLoggingIn] = useState(false)
  const [isInviting, setInviting] = useState(false)
  return (
    <>
      <h2>Add a device</h2>
      <ul class="cards">
        <li class="wrapping">
          <Icon name="here" />
          <div>
            <strong>A computer</strong>
            <span class="quiet">
              It mounts the drive as a folder, keeps its own copy of your files, and works offline.
              {!session.isOwner && (
                <>
                  {' '}
                  To invite one, run <code>dfs invite</code>, or log in with <code>dfs web</code> on the same machine or
                  over HTTPS.
                </>
              )}
            </span>
          </div>
          {session.isOwner && (
            <button type="button" onClick={() => setInviting(true)}>
              Invite
            </button>
          )}
        </li>
        <li class="wrapping">
          <Icon name="phone" />
          <div>
            <strong>A phone or another browser</strong>
            <span class="quiet">It opens this page, with the whole drive or with one folder.</span>
          </div>
          <button type="button" onClick={() => setLoggingIn(true)}>
            Log in
          </button>
        </li>
      </ul>
      {isLoggingIn && <LoginDialog onClose={() => setLoggingIn(false)} />}
      {isInviting && <InviteDialog onJoined={onJoined} onClose={() => setInviting(false)} />}
    </>
  )
}

/** Closing the dialog cancels the invitation. */
function InviteDialog({ onJoined, onClose }: { onJoined(): void; onClose(): void }): JSX.Element {
  const [invitation, set] = useState<Invitation>()
  useEffect(() => {
    if (!invitation) return undefined
    const url = addressOf(`/invitations/${invitation.id}`)
    const leaving = new AbortController()
    outcomeOf(url, invitation.expiresMs, leaving.signal).then(
      ({ state, name, message }) => {
        if (state === 'joined') notify(`“${name}” has joined the drive.`)
        else complain(new Error(message ?? ENDINGS[state]))
        onJoined()
        onClose()
      },
      (error: unknown) => leaving.signal.aborted || complain(error),
    )
    return () => {
      leaving.abort()
      attempt(() => ask('DELETE', url))
    }
  }, [invitation])
  const invite = (event: SubmitEvent): void => {
    const role = typed(event, 'role')
    attempt(() => post<Invitation>('/invitations', { role }).then(set))
  }
  const close = useConfirmedClose(invitation !== undefined && UNUSED_WORDS, onClose)
  return (
    <Dialog title="Invite a computer" onClose={close}>
      {invitation ? (
        <Words invitation={invitation} />
      ) : (
        <form onSubmit={invite}>
          <fieldset>
            <legend>What may the new device do?</legend>
            {ROLES.map(([role, title, text], i) => (
              <label class="option" key={role}>
                <input type="radio" name="role" value={role} defaultChecked={i === 0} />
                <span>
                  {title}
                  <small>{text}</small>
                </span>
              </label>
            ))}
          </fieldset>
          <footer>
            <button type="button" onClick={onClose}>
              Cancel
            </button>
            <button class="primary">Create invitation</button>
          </footer>
        </form>
      )}
    </Dialog>
  )
}

/** Waits until the invitation has ended. A timeout may end the request earlier, with status 504. */
async function outcomeOf(
  url: string,
  expiresMs: number,
  signal: AbortSignal,
): Promise<{ state: string; name?: string; message?: string }> {
  for (;;) {
    try {
      return await get(url, signal)
    } catch (error) {
      if (!hasStatus(error, 504) || Date.now() > expiresMs) throw error
    }
  }
}

function Words({
  invitation: { words, expiresMs, addresses, discovery, bootstrap },
}: {
  invitation: Invitation
}): JSX.Element {
  const peers = addresses.map((address) => `--peer ${address.includes('[') ? `'${address}'` : address}`)
  const needed = [
    ...peers.splice(0, discovery.length === 0 ? 1 : 0),
    ...(bootstrap.length > 0 ? [`--bootstrap ${bootstrap.join()}`] : []),
  ]
  return (
    <>
      <p class="words">{words}</p>
      <Qr text={words} label="QR code of the words" />
      <p>Install dfs on the other computer, and run:</p>
      <Address url={['dfs join', words, ...needed, '&& dfs mount ~/drive'].join(' ')} label="Command" />
      <p class="quiet">
        {peers.length > 0 && (
          <>
            If it does not find this device, {discovery.length === 0 ? 'use' : 'add'} <code>{peers.join(' or ')}</code>
            .{' '}
          </>
        )}
        The words work once, until {time(expiresMs)} or until you close this dialog. Keep them secret.
      </p>
    </>
  )
}
