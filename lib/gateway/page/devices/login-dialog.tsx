/** Creates a login link for a phone or another browser, for the whole drive or for one folder. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { Address, OpenNetwork, Qr } from '../address.js'
import { post } from '../api.js'
import { Dialog, typed } from '../dialog.js'
import { time } from '../format.js'
import { attempt } from '../notices.js'
import { PickFolder } from '../pick-folder.js'
import { textOf } from '../places.js'

interface Login {
  urls: string[]
  expiresMs: number
}

export function LoginDialog({ onClose }: { onClose(): void }): JSX.Element {
  const [login, setLogin] = useState<Login>()
  const [folder, setFolder] = useState('')
  const [isPicking, setPicking] = useState(false)
  const create = (event: SubmitEvent): void => {
    const body = { folder: `/${textOf(folder)}`, isReadOnly: typed(event, 'read-only') !== '' }
    attempt(() => post<Login>('/session/invitation', body).then(setLogin))
  }
  const pick = (place: string): void => {
    setFolder(place)
    setPicking(false)
  }
  return (
    <>
      <Dialog title="Log in another browser" onClose={onClose}>
        {!login ? (
          <form onSubmit={create}>
            <p class="choice">
              <span>
                It can open <strong>{folder === '' ? 'the whole drive' : `only /${textOf(folder)}`}</strong>.
              </span>
              <button type="button" onClick={() => setPicking(true)}>
                Choose a folder
              </button>
            </p>
            <label class="option">
              <input type="checkbox" name="read-only" />
              <span>
                Read only
                <small>It can view and download, but cannot change anything.</small>
              </span>
            </label>
            <footer>
              <button type="button" onClick={onClose}>
                Cancel
              </button>
              <button class="primary">Show login link</button>
            </footer>
          </form>
        ) : login.urls.length > 0 ? (
          <>
            <Qr text={login.urls[0]} label="QR code of the address" />
            <Address url={login.urls[0]} />
            <p class="quiet">The link can be used once, and expires at {time(login.expiresMs)}.</p>
          </>
        ) : (
          <OpenNetwork />
        )}
      </Dialog>
      {isPicking && <PickFolder verb="Choose" start={folder} onDone={pick} onClose={() => setPicking(false)} />}
    </>
  )
}
