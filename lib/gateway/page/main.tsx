/** The entry point of the web page: login, navigation between views, and the safety indicator. */
import { render, type JSX } from 'preact'
import { useCallback, useEffect, useState } from 'preact/hooks'
import {
  addressOf,
  ApiError,
  ask,
  get,
  homePlace,
  routeOf,
  setHome,
  type Device,
  type Session,
  type Status,
} from './api.js'
import { Conflicts } from './conflicts.js'
import { Connect } from './connect.js'
import { typed } from './dialog.js'
import { Files } from './files.js'
import { Icon, type IconName } from './icons.js'
import { Losing } from './losing.js'
import { Notices } from './notices.js'
import { safetyOf } from './safety.js'
import { Links } from './share.js'
import { Shared } from './shared.js'
import { StatusView } from './status.js'
import { Uploads } from './uploads.js'
import './style.css'

const LOOK_MS = 5000
/** The status counts all files and chunks, so the pause between polls is at least this many times as long as a poll. */
const REST_TIMES = 20

/** '#/photos/2024' is a folder, '#status' a view. */
function useHash(): string {
  const [hash, set] = useState(location.hash)
  useEffect(() => {
    const look = (): void => set(location.hash)
    window.addEventListener('hashchange', look)
    return () => window.removeEventListener('hashchange', look)
  }, [])
  return hash
}

function App(): JSX.Element {
  const hash = useHash()
  const shared = /^\/s\/[\w-]+/.exec(routeOf(location.pathname))?.[0]
  const place = hash.startsWith('#/') ? hash.slice(2).replace(/\/+$/, '') : ''
  return (
    <>
      {shared ? <Shared base={addressOf(shared)} place={place} /> : <Own hash={hash} place={place} />}
      <Losing />
      <Notices />
    </>
  )
}

function Own({ hash, place }: { hash: string; place: string }): JSX.Element {
  const [session, setSession] = useState<Session>()
  const [why, setWhy] = useState<string>()
  const enter = useCallback(async (secret?: string) => {
    try {
      const begun = (await (
        await (secret === undefined
          ? ask('GET', addressOf('/session'))
          : ask('POST', addressOf('/session'), { secret }))
      ).json()) as Session
      setHome(begun)
      setSession(begun)
      setWhy(undefined)
    } catch (error) {
      setWhy(error instanceof ApiError && error.status === 401 ? '' : (error as Error).message)
    }
  }, [])
  useEffect(() => {
    const secret = /^#login=(\S+)$/.exec(location.hash)?.[1]
    // The secret works only once, and should not stay in the browser's history.
    if (secret) history.replaceState(null, '', location.pathname)
    void enter(secret).then(() => {
      if (secret) window.dispatchEvent(new HashChangeEvent('hashchange'))
    })
  }, [])
  if (session) return <Frame hash={hash} place={place} session={session} />
  if (why === undefined)
    return (
      <main class="gate">
        <p class="quiet">Loading…</p>
      </main>
    )
  return <Login why={why} onEnter={enter} />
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

function Frame({ hash, place, session }: { hash: string; place: string; session: Session }): JSX.Element {
  const [status, setStatus] = useState<Status>()
  const [devices, setDevices] = useState<Device[]>([])
  const [isAway, setAway] = useState(false)
  const isWhole = session.folder === '/'
  const look = useCallback(async () => {
    if (document.hidden) return
    try {
      if (isWhole) {
        const [now, all] = await Promise.all([
          get<Status>(addressOf('/api/status')),
          get<Device[]>(addressOf('/api/devices')),
        ])
        setStatus(now)
        setDevices(all)
      } else await get(addressOf('/session'))
      setAway(false)
    } catch (error) {
      // A verdict that cannot be refreshed must not go on saying that all is well.
      setStatus((last) => last && { ...last, verdict: undefined })
      setAway(error instanceof ApiError && error.status === 0)
    }
  }, [isWhole])
  useEffect(() => {
    let timer = 0
    let isOver = false
    const go = async (): Promise<void> => {
      const begunMs = performance.now()
      await look()
      if (!isOver) timer = setTimeout(() => void go(), Math.max(LOOK_MS, REST_TIMES * (performance.now() - begunMs)))
    }
    void go()
    return () => {
      isOver = true
      clearTimeout(timer)
    }
  }, [look])
  const safety = status && safetyOf(status)
  const link = (to: string, icon: IconName, text: string, count = 0): JSX.Element => {
    const isHere = to.startsWith('#/') ? !/^#[a-z]/.test(hash) : hash === to
    return (
      <li>
        <a href={to} {...(isHere && { 'aria-current': 'page' })}>
          <Icon name={icon} />
          <span>{text}</span>
          {count > 0 && <span class="badge">{count}</span>}
        </a>
      </li>
    )
  }
  return (
    <div class="frame">
      <header class="top">
        <a class="brand" href="#/">
          {session.drive || 'dfs'}
        </a>
        {isAway ? (
          <span class="safety danger" role="status">
            <i />
            Cannot reach dfs. Reconnecting…
          </span>
        ) : (
          safety && (
            <a class={`safety ${safety.level}`} href="#status">
              <i />
              <span class="wide-only">{safety.text}</span>
              <span class="narrow-only">{safety.title}</span>
            </a>
          )
        )}
      </header>
      <nav class="side" aria-label="Views">
        <ul>
          {link('#/', 'folder', 'Files')}
          {isWhole && link('#conflicts', 'fork', 'Conflicts', status?.conflicts)}
          {link('#links', 'link', 'Share links')}
          {isWhole && link('#status', 'shield', 'Status')}
          {isWhole && link('#connect', 'phone', 'Connect')}
        </ul>
        {!session.mayWrite && (
          <p class="quiet wide-only">
            You have read-only access. Run <code>dfs web</code> to log in with write access.
          </p>
        )}
      </nav>
      {hash === '#conflicts' ? (
        <Conflicts session={session} onChanged={() => void look()} />
      ) : hash === '#links' ? (
        <Links />
      ) : hash === '#status' ? (
        <StatusView status={status} devices={devices} session={session} />
      ) : hash === '#connect' ? (
        <Connect session={session} />
      ) : (
        <Files
          place={place || homePlace()}
          session={session}
          keepsAll={status !== undefined && status.cache.limitBytes === null}
          isAllHere={status ? status.cache.limitBytes === null && status.chunks.owed === 0 : session.isAllHere}
        />
      )}
      <Uploads />
    </div>
  )
}

render(<App />, document.getElementById('page')!)
