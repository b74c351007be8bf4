/** The phones and other browsers that are logged in to this device's page. */
import type { JSX } from 'preact'
import { addressOf, ask } from '../api.js'
import { ago, plural } from '../format.js'
import { Icon } from '../icons.js'
import { useLoaded } from '../loader.js'
import { Pending } from '../loading.js'
import { attempt, notify } from '../notices.js'
import { choose } from '../questions.js'

const REFRESH_MS = 5000

interface Login {
  id: string
  name: string
  folder: string
  mayWrite: boolean
  createdMs: number
  expiresMs: number
  isThisBrowser: boolean
  /** The share links that it has created, and the browsers that it has let in. */
  links: number
  browsers: number
}

export function Logins(): JSX.Element {
  const { value: logins, error, reload } = useLoaded<Login[]>(addressOf('/logins'), { everyMs: REFRESH_MS })
  const logOut = async ({ id, name, links, browsers }: Login): Promise<void> => {
    const text = [
      'It needs a new login link to open this page again.',
      links > 0 && `This also ends ${plural(links, 'share link')} that it has created.`,
      browsers > 0 && `This also logs out ${plural(browsers, 'browser')} that it has let in.`,
    ]
    if (!(await choose(`Log out “${name}”?`, text.filter(Boolean).join(' '), ['Log out']))) return
    await ask('DELETE', addressOf(`/logins/${id}`)).finally(reload)
    notify(`Logged out “${name}”.`)
  }
  return (
    <>
      <h2>Phones and browsers</h2>
      {!logins && <Pending error={error} />}
      <ul class="cards" aria-label="Phones and browsers">
        {logins?.map((login) => (
          <li key={login.id}>
            <Icon name={/Android|iP/.test(login.name) ? 'phone' : 'here'} />
            <div>
              <strong>{login.name}</strong>
              <span class="quiet">{factsOf(login).filter(Boolean).join(' · ')}</span>
            </div>
            {!login.isThisBrowser && (
              <button type="button" onClick={() => attempt(() => logOut(login))}>
                Log out
              </button>
            )}
          </li>
        ))}
      </ul>
    </>
  )
}

function factsOf({ isThisBrowser, createdMs, expiresMs, folder, mayWrite }: Login): (string | false)[] {
  return [
    isThisBrowser ? 'This browser' : `Logged in ${ago(createdMs)}`,
    folder !== '/' && `only ${folder}`,
    !mayWrite && 'read-only',
    `expires ${ago(expiresMs)}`,
  ]
}
