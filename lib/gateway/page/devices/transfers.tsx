/** Pauses and limits the transfers of the device that serves the page. */
import type { JSX } from 'preact'
import { call, queryOf } from '../api.js'
import { typed } from '../dialog.js'
import { dayAndTime, time } from '../format.js'
import { Icon } from '../icons.js'
import { limitIn, limitText } from '../limits.js'
import { useLoaded } from '../loader.js'
import { Pending } from '../loading.js'
import { MenuButton } from '../menu.js'
import { attempt, notify } from '../notices.js'

const REFRESH_MS = 5000
const HOUR_MS = 3_600_000
const PAUSES: [string, object][] = [
  ['For 1 hour', { forMs: HOUR_MS }],
  ['For 8 hours', { forMs: 8 * HOUR_MS }],
  ['Until I resume', {}],
]

interface Traffic {
  upBytesPerS: number | null
  downBytesPerS: number | null
  pausedBy: 'user' | 'metered' | null
  pausedUntilMs: number | null
}

export function Transfers(): JSX.Element {
  const { value: traffic, error, reload } = useLoaded<Traffic>(queryOf('traffic'), { everyMs: REFRESH_MS })
  if (!traffic) return <Pending error={error} />
  const change = (name: string, args?: object): void => attempt(() => call(name, args).then(reload))
  const save = (event: SubmitEvent): void => {
    const [up, down] = [typed(event, 'up'), typed(event, 'down')]
    attempt(async () => {
      const [upBytesPerS, downBytesPerS] = [up, down].map((text) => limitIn(text, { isRate: true }))
      await call('setLimits', { upBytesPerS, downBytesPerS })
      notify('Saved the speed limits.')
      reload()
    })
  }
  const field = (name: string, label: string, rate: number | null): JSX.Element => (
    <label key={`${name} ${rate}`}>
      {label}
      <input name={name} placeholder="no limit, or 2M" defaultValue={limitText(rate)} />
    </label>
  )
  return (
    <ul class="cards settings">
      <li>
        <div>
          <strong>{stateOf(traffic)}</strong>
          <span class="quiet">
            During a pause, names still sync, and files are still downloaded when you open them.
          </span>
        </div>
        {traffic.pausedBy ? (
          <button type="button" class="primary" onClick={() => change('resume')}>
            <Icon name="play" />
            Resume
          </button>
        ) : (
          <MenuButton
            label="Pause"
            class=""
            actions={PAUSES.map(([text, args]) => ({ icon: 'time', text, run: () => change('pause', args) }))}
          >
            <Icon name="pause" />
            <span>Pause</span>
          </MenuButton>
        )}
      </li>
      <li>
        <form onSubmit={save}>
          {field('up', 'Upload limit per second', traffic.upBytesPerS)}
          {field('down', 'Download limit per second', traffic.downBytesPerS)}
          <button>Save</button>
        </form>
      </li>
    </ul>
  )
}

function stateOf({ pausedBy, pausedUntilMs }: Traffic): string {
  if (pausedBy === 'metered') return 'Transfers are paused, because the connection is metered'
  if (pausedBy === null) return 'Transfers are running'
  return pausedUntilMs === null
    ? 'Transfers are paused'
    : `Transfers are paused until ${pausedUntilMs - Date.now() < 24 * HOUR_MS ? time(pausedUntilMs) : dayAndTime(pausedUntilMs)}`
}
