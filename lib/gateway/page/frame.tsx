/** What surrounds the views of a logged-in user: the navigation and the safety indicator. */
import type { JSX } from 'preact'
import { useEffect } from 'preact/hooks'
import { addressOf, ask } from './api.js'
import { useDrive } from './drive-state.js'
import { Files } from './files.js'
import { Icon, type IconName } from './icons.js'
import { doubt } from './loader.js'
import { lazy, StaleBanner } from './loading.js'
import { MenuButton, type Action } from './menu.js'
import { attempt } from './notices.js'
import { useObserved } from './observable.js'
import { homePlace } from './places.js'
import { parseRoute } from './route.js'
import { safetyOf } from './safety.js'
import type { Session } from './types.js'
import { Uploads } from './uploads.js'

export const SESSION_ENDED = 'Your login has expired or was revoked.'
/** The code of the other views and of uploads is fetched after this time, while the server can still be reached. */
const PRELOAD_MS = 1000
/** A phone shows this many views, and the others in a menu. */
const PHONE_VIEWS = 4

const Backups = lazy(async () => (await import('./views.js')).Backups)
const Conflicts = lazy(async () => (await import('./views.js')).Conflicts)
const Devices = lazy(async () => (await import('./views.js')).Devices)
const Links = lazy(async () => (await import('./views.js')).Links)
const Recent = lazy(async () => (await import('./views.js')).Recent)
const Settings = lazy(async () => (await import('./views.js')).Settings)
const StatusView = lazy(async () => (await import('./views.js')).StatusView)
const Trash = lazy(async () => (await import('./views.js')).Trash)

/** The fragment, the icon and the name. A login for one folder has only the first three views. */
const VIEWS: [string, IconName, string][] = [
  ['#/', 'folder', 'Files'],
  ['#changes', 'time', 'Changes'],
  ['#links', 'link', 'Share links'],
  ['#trash', 'trash', 'Trash'],
  ['#devices', 'here', 'Devices'],
  ['#backups', 'archive', 'Backups'],
  ['#conflicts', 'fork', 'Conflicts'],
  ['#status', 'shield', 'Status'],
  ['#settings', 'settings', 'Settings'],
]

export interface FrameProps {
  hash: string
  session: Session
  /** `why` is for the user. */
  onEnded(why: string): void
}

export function Frame({ hash, session, onEnded }: FrameProps): JSX.Element {
  const drive = useDrive(session)
  const { status, isAway, refresh } = drive
  const isStale = useObserved(doubt) !== undefined
  useEffect(() => {
    const timer = setTimeout(() => void Promise.allSettled([import('./views.js'), import('tus-js-client')]), PRELOAD_MS)
    return () => clearTimeout(timer)
  }, [])
  const views = session.folder === '/' ? VIEWS : VIEWS.slice(0, 3)
  const [current, , title] = views.find(([to]) => to === hash) ?? views[0]
  useEffect(() => {
    if (current !== '#/') document.title = `${title} – dfs`
  }, [current])
  const safety = status && safetyOf(status)
  const conflicts = status?.conflicts ? <span class="badge">{status.conflicts}</span> : <></>
  const logOut: Action = {
    icon: 'exit',
    text: 'Log out',
    run: () => attempt(() => ask('DELETE', addressOf('/session')).then(() => onEnded(''))),
  }
  const more: Action[] = [
    ...views.slice(PHONE_VIEWS).map(([to, icon, text]) => ({ icon, text, run: () => (location.hash = to) })),
    ...(session.isLoggedIn ? [logOut] : []),
  ]
  const route = parseRoute(hash)
  const keepsAll = status?.cache.limitBytes === null
  const contents: Record<string, JSX.Element> = {
    '#/': (
      <Files
        route={{ ...route, place: route.place || homePlace() }}
        session={session}
        keepsAll={keepsAll}
        isAllHere={status ? keepsAll && status.chunks.owed === 0 : session.isAllHere}
      />
    ),
    '#changes': <Recent session={session} />,
    '#links': <Links session={session} />,
    '#trash': <Trash session={session} />,
    '#devices': <Devices drive={drive} session={session} />,
    '#backups': <Backups session={session} />,
    '#conflicts': <Conflicts session={session} onChanged={refresh} />,
    '#status': <StatusView drive={drive} session={session} />,
    '#settings': <Settings status={status} session={session} />,
  }
  return (
    <div class={isStale ? 'frame stale' : 'frame'}>
      <header class="top">
        <a class="brand" href="#/">
          {session.drive || 'dfs'}
        </a>
        {isAway ? (
          <span class="safety danger" role="status">
            <i />
            Reconnecting…
          </span>
        ) : (
          safety && (
            <a class={`safety ${safety.level}`} href="#status">
              <i />
              <span class="wide-only">{safety.level === 'safe' ? safety.text : safety.title}</span>
              <span class="narrow-only">{safety.title}</span>
            </a>
          )
        )}
      </header>
      <StaleBanner />
      <nav class="side" aria-label="Views">
        <ul>
          {views.map(([to, icon, text], i) => (
            <li class={i < PHONE_VIEWS ? undefined : 'wide-only'} key={to}>
              <a href={to} {...(to === current && { 'aria-current': 'page' })}>
                <Icon name={icon} />
                <span>{text}</span>
                {to === '#conflicts' && conflicts}
              </a>
            </li>
          ))}
          {more.length > 0 && (
            <li class="narrow-only">
              <MenuButton
                label="More"
                class={views.slice(PHONE_VIEWS).some(([to]) => to === current) ? 'plain current' : 'plain'}
                actions={more}
              >
                <Icon name="more" />
                <span>More</span>
                {conflicts}
              </MenuButton>
            </li>
          )}
        </ul>
        <div class="account wide-only">
          {!session.mayWrite && (
            <p class="quiet">
              You have read-only access. Run <code>dfs web</code> to log in with write access.
            </p>
          )}
          {session.isLoggedIn && (
            <button type="button" class="plain" onClick={logOut.run}>
              <Icon name="exit" />
              Log out
            </button>
          )}
        </div>
      </nav>
      {contents[current]}
      <Uploads />
    </div>
  )
}
