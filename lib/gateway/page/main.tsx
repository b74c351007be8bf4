/** The entry point of the web page. It shows a share link, the login, or the drive. */
import { render, type JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { addressOf, get, hasStatus, isPassing, post, routeOf, UNAUTHORIZED } from './api.js'
import { typed } from './dialog.js'
import { sentence } from './format.js'
import { Frame, SESSION_ENDED } from './frame.js'
import { Icon } from './icons.js'
import { useLoad } from './loader.js'
import { Pending } from './loading.js'
import { attempt, Notices } from './notices.js'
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
  const [secret, setSecret] = useState<string>()
  const enter = async (given?: string, signal?: AbortSignal): Promise<void> => {
    try {
      const begun = await (given === undefined
        ? get<Session>(addressOf('/session'), signal)
        : post<Session>('/session', { secret: given }))
      setHome(begun)
      set(begun)
    } catch (error) {
      if (isPassing(error)) throw error
      set(hasStatus(error, 401) ? '' : (error as Error).message)
    }
  }
  const linked = /^#login=(\S+)$/.exec(hash)?.[1]
  const { error } = useLoad(session === undefined && !linked ? `session ${secret}` : undefined, (signal) =>
    enter(secret, signal),
  )
  useEffect(() => {
    const onRefused = (): void => set((now) => (typeof now === 'object' ? SESSION_ENDED : now))
    window.addEventListener(UNAUTHORIZED, onRefused)
    return () => window.removeEventListener(UNAUTHORIZED, onRefused)
  }, [])
  useEffect(() => {
    if (!linked) return
    set(undefined)
    setSecret(linked)
    // The secret works only once, and should not stay in the browser's history.
    replaceWith({ place: '' })
  }, [linked])
  if (typeof session === 'object') return <Frame hash={hash} session={session} onEnded={set} />
  if (session !== undefined) return <Login why={sentence(session)} onEnter={(given) => attempt(() => enter(given))} />
  return (
    <main class="gate">
      <Pending error={error} />
    </main>
  )
}

function Login({ why, onEnter }: { why: string; onEnter(secret: string): void }): JSX.Element {
  return (
    <main class="gate">
      <form
        onSubmit={(event) =>
          onEnter(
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

render(<App />, document.getElementById('page')!)
