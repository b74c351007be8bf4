/** The entry point of the web page. It shows a share link, the login, or the drive. */
import { render, type JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { addressOf, get, hasStatus, post, routeOf, UNAUTHORIZED } from './api.js'
import { typed } from './dialog.js'
import { sentence } from './format.js'
import { Frame, SESSION_ENDED } from './frame.js'
import { Icon } from './icons.js'
import { Notices } from './notices.js'
import { setHome } from './places.js'
import { Questions } from './questions.js'
import { parseRoute, replaceWith, useHash } from './route.js'
import { Shared } from './shared.js'
import type { Session } from './types.js'
import './style/all.css'

function App(): JSX.Element {
  const hash = useHash()
  const shared = /^\/s\/[\w-]+/.exec(routeOf(location.pathname))?.[0]
  return (
    <>
      {shared ? <Shared base={addressOf(shared)} route={parseRoute(hash)} /> : <Own hash={hash} />}
      <Questions />
      <Notices />
    </>
  )
}

function Own({ hash }: { hash: string }): JSX.Element {
  /** The session, or the reason why there is none. Undefined while that is being found out. */
  const [session, set] = useState<Session | string>()
  const enter = async (secret?: string): Promise<void> => {
    try {
      const begun = await (secret === undefined
        ? get<Session>(addressOf('/session'))
        : post<Session>('/session', { secret }))
      setHome(begun)
      set(begun)
    } catch (error) {
      set(hasStatus(error, 401) ? '' : (error as Error).message)
    }
  }
  const secret = /^#login=(\S+)$/.exec(hash)?.[1]
  useEffect(() => {
    if (!secret) void enter()
    const onRefused = (): void => set((now) => (typeof now === 'object' ? SESSION_ENDED : now))
    window.addEventListener(UNAUTHORIZED, onRefused)
    return () => window.removeEventListener(UNAUTHORIZED, onRefused)
  }, [])
  useEffect(() => {
    if (!secret) return
    set(undefined)
    // The secret works only once, and should not stay in the browser's history.
    replaceWith({ place: '' })
    void enter(secret)
  }, [secret])
  if (typeof session === 'object') return <Frame hash={hash} session={session} onEnded={set} />
  if (session !== undefined) return <Login why={sentence(session)} onEnter={enter} />
  return (
    <main class="gate">
      <p class="quiet">Loading…</p>
    </main>
  )
}

function Login({ why, onEnter }: { why: string; onEnter(secret: string): Promise<void> }): JSX.Element {
  return (
    <main class="gate">
      <form
        onSubmit={(event) =>
          void onEnter(
            typed(event, 'secret')
              .trim()
              .replace(/^.*#login=/, ''),
          )
        }
      >
        <Icon name="shield" size={40} />
        <h1>Log in to dfs</h1>
        <p>
          Run <code>dfs web</code> on the computer that serves this page to log in automatically, or enter a token from{' '}
          <code>dfs token create</code>.
        </p>
        <label>
          Token
          <input name="secret" type="password" autocomplete="current-password" required />
        </label>
        <p class="wrong" role="alert">
          {why}
        </p>
        <button class="primary">Log in</button>
      </form>
    </main>
  )
}

// The second half of a double click would repeat an action, or hit the button that has moved into its place.
window.addEventListener(
  'click',
  (event) => {
    if (event.detail < 2 || !(event.target as Element).closest('button:not([data-repeats])')) return
    event.preventDefault()
    event.stopPropagation()
  },
  { capture: true },
)

render(<App />, document.getElementById('page')!)
