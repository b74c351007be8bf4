/** Share links: the dialog that creates one for a file or folder, and the list of all links. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { addressOf, ask, get, nameOf, pathArg, placeOfPath, type Share } from './api.js'
import { Dialog, typed } from './dialog.js'
import { ago, exactly, when } from './format.js'
import { Icon } from './icons.js'
import { attempt, notify } from './notices.js'

const DAY_MS = 86_400_000
const TIMES: [string, number | null][] = [
  ['1 day', DAY_MS],
  ['1 week', 7 * DAY_MS],
  ['1 month', 30 * DAY_MS],
  ['1 year', 365 * DAY_MS],
  ['Never', null],
]

export function ShareDialog({ place, onClose }: { place: string; onClose(): void }): JSX.Element {
  const [share, set] = useState<Share>()
  const make = (event: SubmitEvent): void => {
    const lasts = TIMES[Number(typed(event, 'time'))][1]
    const password = typed(event, 'password')
    attempt(async () => {
      set(
        (await (
          await ask('POST', addressOf('/shares'), {
            ...pathArg(place),
            expiresMs: lasts === null ? null : Date.now() + lasts,
            ...(password && { password }),
          })
        ).json()) as Share,
      )
    })
  }
  return (
    <Dialog title={`Share “${nameOf(place) || 'all files'}”`} onClose={onClose}>
      {share ? (
        <Shown share={share} />
      ) : (
        <form onSubmit={make}>
          <p>Anyone with the link can view and download this item, but cannot change it.</p>
          <label>
            Expires after
            <select name="time">
              {TIMES.map(([text], i) => (
                <option value={i} selected={i === 1} key={text}>
                  {text}
                </option>
              ))}
            </select>
          </label>
          <label>
            Password (optional)
            <input name="password" type="password" autocomplete="new-password" maxLength={200} />
          </label>
          <footer>
            <button type="button" onClick={onClose}>
              Cancel
            </button>
            <button class="primary">
              <Icon name="link" />
              Create link
            </button>
          </footer>
        </form>
      )}
    </Dialog>
  )
}

function Shown({ share }: { share: Share }): JSX.Element {
  const url = share.url ?? `${location.origin}${share.address}`
  const isLocal = !share.url && /^(localhost|127\.|\[::1)/.test(location.host)
  return (
    <>
      <Address url={url} />
      {isLocal ? <OpenNetwork /> : <Qr text={url} />}
      <p class="quiet">
        {share.expiresMs === null
          ? 'The link works until you revoke it under “Share links”.'
          : `The link expires on ${exactly(share.expiresMs)}.`}
      </p>
    </>
  )
}

export function OpenNetwork(): JSX.Element {
  return (
    <div class="hint">
      <Icon name="info" />
      <div>
        <p>
          dfs accepts connections only from this computer, so this address does not work on other devices. To allow
          access from your network, run:
        </p>
        <pre>dfs http on 0.0.0.0:{location.port || '80'} --tls</pre>
        <p>
          Browsers will ask once whether to trust the certificate. Without <code>--tls</code>, the connection is not
          encrypted.
        </p>
      </div>
    </div>
  )
}

export function Address({ url }: { url: string }): JSX.Element {
  const copy = (): void =>
    attempt(async () => {
      await navigator.clipboard.writeText(url)
      notify('Copied.')
    })
  return (
    <p class="address">
      <input readOnly value={url} aria-label="Address" onFocus={(event) => event.currentTarget.select()} />
      {isSecureContext && (
        <button type="button" onClick={copy}>
          Copy
        </button>
      )}
    </p>
  )
}

export function Qr({ text }: { text: string }): JSX.Element | null {
  const [image, set] = useState('')
  useEffect(() => {
    void import('uqr').then(({ renderSVG }) =>
      set(`data:image/svg+xml,${encodeURIComponent(renderSVG(text, { border: 2 }))}`),
    )
  }, [text])
  return image ? <img class="qr" src={image} alt="QR code of the address" /> : null
}

function endOf({ endedMs, expiresMs }: Share): string {
  if (endedMs !== null) return `stopped working ${ago(endedMs)}, because the item was deleted or renamed`
  return expiresMs === null ? 'never expires' : `expires ${ago(expiresMs)}`
}

export function Links(): JSX.Element {
  const [shares, set] = useState<Share[]>()
  const load = (): void => attempt(async () => set(await get(addressOf('/shares'))))
  useEffect(load, [])
  const end = ({ id, path }: Share): void =>
    attempt(async () => {
      await ask('DELETE', addressOf(`/shares/${id}`))
      notify(`Revoked the link to “${nameOf(placeOfPath({ path })) || 'all files'}”.`)
      load()
    })
  return (
    <main class="sheet">
      <h1>Share links</h1>
      {shares?.length === 0 && (
        <p class="nothing quiet">
          <Icon name="link" size={44} />
          No share links yet. Select a file or folder, then choose “Share”.
        </p>
      )}
      <ul class="cards">
        {shares?.map((share) => (
          <li key={share.id}>
            <div>
              <strong>
                <a href={`#/${placeOfPath(share)}`}>{share.path}</a>
              </strong>
              <span class="quiet">
                Created {when(share.createdMs)}
                {share.hasPassword ? ', with a password' : ''}; {endOf(share)}
              </span>
              {share.address && share.endedMs === null && (
                <Address url={share.url ?? `${location.origin}${share.address}`} />
              )}
            </div>
            <button type="button" onClick={() => end(share)}>
              {share.endedMs === null ? 'Revoke' : 'Remove'}
            </button>
          </li>
        ))}
      </ul>
    </main>
  )
}
