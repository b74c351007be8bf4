/** What surrounds the views of a logged-in user: the navigation and the safety indicator. */
import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { addressOf, ask, get, hasStatus, queryOf } from './api.js'
import { setDevices } from './device-names.js'
import { Files } from './files.js'
import { Icon, type IconName } from './icons.js'
import { lazy } from './loading.js'
import { MenuButton, type Action } from './menu.js'
import { attempt } from './notices.js'
import { homePlace } from './places.js'
import { parseRoute } from './route.js'
import { safetyOf } from './safety.js'
import type { Device, Session, Status } from './types.js'
import { Uploads } from './uploads.js'

export const SESSION_ENDED = 'Your login has expired or was revoked.'
const LOOK_MS = 5000
/** The status counts all files and chunks, so the pause is this many times as long as a poll. Cheap requests fill it. */
const REST_TIMES = 20
const MAX_REST_MS = 30_000
/** A verdict is no longer shown once its successor takes this long. */
const SLOW_MS = 8000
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
  const { status, devices, isAway, refresh } = useDrive(session)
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
    '#devices': <Devices status={status} devices={devices} session={session} onChanged={refresh} />,
    '#backups': <Backups session={session} />,
    '#conflicts': <Conflicts session={session} count={status?.conflicts} onChanged={refresh} />,
    '#status': <StatusView status={status} session={session} />,
    '#settings': <Settings status={status} session={session} />,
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
              <span class="wide-only">{safety.level === 'safe' ? safety.text : safety.title}</span>
              <span class="narrow-only">{safety.title}</span>
            </a>
          )
        )}
      </header>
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

interface DriveState {
  status?: Status | undefined
  devices: Device[]
  /** The server cannot be reached. */
  isAway: boolean
}

/** Polls the status, and notices when the session ends. */
function useDrive(session: Session): DriveState & { refresh(): void } {
  const [state, set] = useState<DriveState>({ devices: [], isAway: false })
  const look = useRef(async (isWhole: boolean) => {
    // A verdict that cannot be refreshed must not go on saying that all is well.
    const doubt = (isAway: boolean): void =>
      set((last) => ({ ...last, status: last.status && { ...last.status, verdict: undefined }, isAway }))
    const slow = window.setTimeout(() => doubt(false), SLOW_MS)
    try {
      if (!isWhole || session.folder !== '/') {
        // A login for one folder may not ask for the status.
        await get<Session>(addressOf('/session'))
        return set((last) => ({ ...last, isAway: false }))
      }
      const [status, devices] = await Promise.all([get<Status>(queryOf('status')), get<Device[]>(queryOf('devices'))])
      setDevices(devices)
      set({ status, devices, isAway: false })
    } catch (error) {
      doubt(hasStatus(error, 0))
    } finally {
      clearTimeout(slow)
    }
  }).current
  useEffect(() => {
    let [timer, restUntilMs] = [0, 0]
    let isOver = false
    const poll = async (): Promise<void> => {
      const begunMs = performance.now()
      const isWhole = begunMs >= restUntilMs
      if (!document.hidden) await look(isWhole)
      const nowMs = performance.now()
      if (isWhole) restUntilMs = nowMs + Math.min(MAX_REST_MS, REST_TIMES * (nowMs - begunMs))
      if (!isOver) timer = window.setTimeout(() => void poll(), LOOK_MS)
    }
    void poll()
    return () => {
      isOver = true
      clearTimeout(timer)
    }
  }, [])
  return { ...state, refresh: () => void look(true) }
}
