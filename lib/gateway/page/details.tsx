/** The details of one file: where its content is, its earlier versions, and the actions for both. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { call, queryOf, work } from './api.js'
import { deviceLabel } from './device-names.js'
import { bytes, exactly, plural } from './format.js'
import { Icon } from './icons.js'
import { isShareable, type Item } from './listing.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { pathArg } from './places.js'
import { Preview } from './preview.js'
import type { Session } from './types.js'
import { Versions } from './versions.js'

/** Interval between progress checks while a pinned file is being fetched. */
const COMING_MS = 1000
const HOLDERS_MS = 3000

interface Locality {
  bytesHere: number
  bytesElsewhere: number
  pinned: 'no' | 'itself' | 'below'
}

interface Copies {
  /** Null for a file without data. */
  copies: number | null
  devices: { device: string; name: string }[]
}

export interface DetailsProps {
  item: Item
  session: Session
  keepsAll: boolean
  onClose(): void
  onShare(): void
  onView(): void
  onChanged(): void
}

export function Details({ item, session, keepsAll, onClose, onShare, onView, onChanged }: DetailsProps): JSX.Element {
  const isGone = item.deletedMs !== undefined
  return (
    <aside class="details" aria-label={`Details of ${item.name}`}>
      <header>
        <h2 title={item.name}>{item.name}</h2>
        <button type="button" class="icon-only" aria-label="Close details" onClick={onClose}>
          <Icon name="close" />
        </button>
      </header>
      {item.type === 'file' && !isGone && !item.elsewhere && (
        <div class="glance">
          <Preview file={item} isSmall key={item.url} />
          <button type="button" aria-label={`View ${item.name}`} onClick={onView} />
        </div>
      )}
      <dl>
        {item.type === 'file' && (
          <>
            <dt>Size</dt>
            <dd>{bytes(item.size)}</dd>
          </>
        )}
        <dt>{isGone ? 'Deleted' : 'Modified'}</dt>
        <dd>{exactly(item.mtimeMs)}</dd>
      </dl>
      {!isGone && session.mayWrite && isShareable(item) && (
        <p class="actions">
          <button type="button" onClick={onShare}>
            <Icon name="link" />
            Share…
          </button>
        </p>
      )}
      {!isGone && <Place item={item} session={session} keepsAll={keepsAll} onChanged={onChanged} />}
      {session.folder === '/' && <Versions item={item} session={session} onChanged={onChanged} />}
    </aside>
  )
}

function Place({
  item,
  session,
  keepsAll,
  onChanged,
}: {
  item: Item
  session: Session
  keepsAll: boolean
  onChanged(): void
}): JSX.Element {
  const [doing, setDoing] = useState('')
  const [isComing, setComing] = useState(false)
  const {
    value: place,
    error,
    reload,
  } = useLoaded<Locality>(queryOf('locality', pathArg(item.place)), {
    dependsOn: item.here,
    everyMs: isComing ? COMING_MS : undefined,
  })
  useEffect(() => setComing(place !== undefined && place.pinned !== 'no' && place.bytesElsewhere > 0), [place])
  useEffect(() => (isComing ? onChanged : undefined), [isComing])
  if (!place) return <Pending error={error} />
  const { bytesHere, bytesElsewhere, pinned } = place
  const run = (text: string, action: () => Promise<unknown>): void =>
    attempt(async () => {
      setDoing(text)
      try {
        await action()
      } finally {
        setDoing('')
      }
      reload()
      onChanged()
    })
  const where =
    bytesElsewhere === 0
      ? 'On this device.'
      : bytesHere === 0
        ? 'Not on this device. It is downloaded when you open it.'
        : `${bytes(bytesHere)} of ${bytes(bytesHere + bytesElsewhere)} on this device.`
  return (
    <section>
      <h3>Availability</h3>
      <p class="where">
        <Icon name={bytesElsewhere === 0 ? 'here' : 'cloud'} />
        {where}
        {pinned === 'itself' && ' Pinned.'}
        {pinned === 'below' && ' Pinned through its folder.'}
      </p>
      {item.type === 'file' && <Holders place={item.place} session={session} />}
      {keepsAll && bytesElsewhere === 0 && (
        <p class="quiet">
          This device keeps all files.{' '}
          <a class="link" href="#settings">
            Set a limit
          </a>
        </p>
      )}
      {session.mayWrite && !(keepsAll && bytesElsewhere === 0) && (
        <p class="actions">
          {pinned === 'no' && (
            <button
              type="button"
              disabled={doing !== ''}
              onClick={() => run('Downloading…', () => call('pin', pathArg(item.place)))}
            >
              <Icon name="pin" />
              Pin to this device
            </button>
          )}
          {pinned === 'itself' && (
            <button
              type="button"
              disabled={doing !== ''}
              onClick={() => run('Unpinning…', () => call('unpin', pathArg(item.place)))}
            >
              <Icon name="pin" />
              Unpin
            </button>
          )}
          {pinned === 'no' && bytesHere > 0 && !keepsAll && (
            <button type="button" disabled={doing !== ''} onClick={() => run('Freeing space…', () => free(item))}>
              <Icon name="cloud" />
              Free up space
            </button>
          )}
          {doing && (
            <span class="quiet" role="status">
              {doing}
            </span>
          )}
        </p>
      )}
    </section>
  )
}

function Holders({ place, session }: { place: string; session: Session }): JSX.Element | null {
  const { value } = useLoaded<Copies>(queryOf('copies', pathArg(place)), { everyMs: HOLDERS_MS })
  if (!value || value.copies === null) return null
  const { copies, devices } = value
  return (
    <>
      <ul class="holders" aria-label="Devices that have this file">
        {devices.map(({ device, name }) => (
          <li class="badge" key={device}>
            {deviceLabel(device, name)}
            {device === session.device && ' · this device'}
          </li>
        ))}
      </ul>
      <p class={copies < 2 ? 'caution' : 'quiet'}>
        {copies === 0
          ? 'No device is known to have all of this file.'
          : copies === 1
            ? 'There is only one copy of this file.'
            : `Every part of this file is on ${copies > devices.length ? 'at least ' : ''}${plural(copies, 'device')}.`}
      </p>
    </>
  )
}

async function free(item: Item): Promise<void> {
  const { bytesEvicted, bytesUnconfirmed } = await work<Record<'bytesEvicted' | 'bytesUnconfirmed', number>>(
    'evict',
    pathArg(item.place),
  )
  notify(
    bytesEvicted > 0
      ? `Freed ${bytes(bytesEvicted)}. The data is still on other devices.`
      : bytesUnconfirmed > 0
        ? 'No space was freed, because no other device has a complete copy yet.'
        : 'There was nothing to free.',
  )
}
