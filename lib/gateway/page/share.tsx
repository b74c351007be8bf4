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
  ['a day', DAY_MS],
  ['a week', 7 * DAY_MS],
  ['a month', 30 * DAY_MS],
  ['a year', 365 * DAY_MS],
  ['for ever', null],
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
          <p>Whoever has the link can look at it and download it, and change nothing.</p>
          <label>
            The link works for
            <select name="time">
              {TIMES.map(([text], i) => (
                <option value={i} selected={i === 1} key={text}>
                  {text}
                </option>
              ))}
            </select>
          </label>
          <label>
            Password (if you like)
            <input name="password" type="password" autocomplete="new-password" maxLength={200} />
          </label>
          <footer>
            <button type="button" onClick={onClose}>
              Cancel
            </button>
            <button class="primary">
              <Icon name="link" />
              Make a link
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
          ? 'It works until you end it under Links.'
          : `It works until ${exactly(share.expiresMs)}.`}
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
          Only this computer is served so far, so the address leads nowhere on other devices. To open it to your
          network, type here:
        </p>
        <pre>dfs http on 0.0.0.0:{location.port || '80'} --tls</pre>
        <p>
          Browsers then ask once whether to trust its certificate. Without <code>--tls</code>, nothing is encrypted on
          its way.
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
  if (endedMs !== null) return `ended ${ago(endedMs)}, because what was shared was removed or renamed`
  return expiresMs === null ? 'works for ever' : `ends ${ago(expiresMs)}`
}

export function Links(): JSX.Element {
  const [shares, set] = useState<Share[]>()
  const load = (): void => attempt(async () => set(await get(addressOf('/shares'))))
  useEffect(load, [])
  const end = ({ id, path }: Share): void =>
    attempt(async () => {
      await ask('DELETE', addressOf(`/shares/${id}`))
      notify(`The link to “${nameOf(placeOfPath({ path })) || 'all files'}” does not work any more.`)
      load()
    })
  return (
    <main class="sheet">
      <h1>Links</h1>
      {shares?.length === 0 && (
        <p class="nothing quiet">
          <Icon name="link" size={44} />
          Nothing is shared. Select a file, then “Share”.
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
                Made {when(share.createdMs)}
                {share.hasPassword ? ', with a password' : ''}; {endOf(share)}
              </span>
              {share.address && share.endedMs === null && (
                <Address url={share.url ?? `${location.origin}${share.address}`} />
              )}
            </div>
            <button type="button" onClick={() => end(share)}>
              {share.endedMs === null ? 'End' : 'Remove'}
            </button>
          </li>
        ))}
      </ul>
    </main>
  )
}
