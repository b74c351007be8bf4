/** The status view: data safety, devices, traffic, maintenance and settings. */
import type { ComponentType, JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import {
  addressOf,
  call,
  get,
  work,
  type Device,
  type Progress,
  type Session,
  type Setting,
  type Status,
} from './api.js'
import { Chain } from './chain.js'
import { typed } from './dialog.js'
import { ago, bytes, number } from './format.js'
import { Icon } from './icons.js'
import { attempt, notify } from './notices.js'
import { safetyOf } from './safety.js'

const LINKS: Record<string, string> = {
  lan: 'local network',
  tcp: 'direct',
  holepunched: 'internet, direct',
  relayed: 'internet, relayed',
}

export function StatusView({
  status,
  devices,
  session,
}: {
  status: Status | undefined
  devices: readonly Device[]
  session: Session
}): JSX.Element {
  const [Plots, setPlots] = useState<ComponentType>()
  useEffect(() => {
    void import('./plots.js').then((part) => setPlots(() => part.default))
  }, [])
  if (!status)
    return (
      <main class="sheet">
        <h1>Is everything safe?</h1>
        <p class="quiet">Loading…</p>
      </main>
    )
  const safety = safetyOf(status, devices)
  return (
    <main class="sheet">
      <h1>Is everything safe?</h1>
      <p class={`verdict ${safety.level}`}>
        <Icon name={safety.level === 'danger' ? 'alert' : 'shield'} size={28} />
        {safety.text}
      </p>
      {status.warnings?.map((text) => (
        <p class="hint" key={text}>
          <Icon name="alert" />
          {text.charAt(0).toUpperCase() + text.slice(1)}
        </p>
      ))}
      <p class="facts quiet">
        {number(status.files)} files, {bytes(status.logicalBytes)} in all; {bytes(status.cache.usedBytes)} are on this
        device, which has {bytes(status.disk.freeBytes)} free.
      </p>
      <h2>Devices</h2>
      <ul class="cards devices">
        {devices.map((device) => (
          <DeviceCard device={device} status={status} key={device.device} />
        ))}
      </ul>
      {status.order === 'chain' && <Chain />}
      <h2>Lately</h2>
      {Plots ? <Plots /> : <p class="quiet">Loading…</p>}
      {session.mayWrite && (
        <>
          <Space status={status} />
          <Care status={status} />
          <Settings />
        </>
      )}
    </main>
  )
}

function DeviceCard({ device, status }: { device: Device; status: Status }): JSX.Element {
  const peer = status.peers.find((one) => one.device === device.device)
  const held = device.isThisDevice ? status.cache.usedBytes : device.placement?.heldBytes
  const link = device.isThisDevice
    ? 'this device'
    : peer
      ? `connected: ${LINKS[peer.via] ?? peer.via}, ${Math.round(peer.rttMs * 10) / 10} ms`
      : device.isAway
        ? 'away for long; not waited for'
        : device.lastSeenMs
          ? `not connected; last seen ${ago(device.lastSeenMs)}`
          : 'not connected'
  return (
    <li>
      <span class={device.isThisDevice || peer ? 'dot on' : 'dot'} aria-hidden="true" />
      <div>
        <strong>{device.name || device.device.slice(0, 8)}</strong>
        <span class="quiet">{link}</span>
      </div>
      <span class="quiet">
        {held != null ? `holds ${bytes(held)}` : ''}
        {device.role !== 'full' && ` ${device.role}`}
        {device.placement?.isLeaving && ' is leaving'}
      </span>
    </li>
  )
}

const GB = 1e9

/** How much of the drive's content this device keeps. */
function Space({ status }: { status: Status }): JSX.Element {
  const { limitBytes } = status.cache
  const save = (event: SubmitEvent): void => {
    const gigabytes = Number(typed(event, 'limit').replace(',', '.'))
    const limit = gigabytes > 0 ? Math.round(gigabytes * GB) : null
    attempt(async () => {
      await call('setCache', { bytes: limit })
      notify(
        limit === null
          ? 'This device keeps everything.'
          : `This device keeps at most ${bytes(limit)}; the rest is fetched when it is opened.`,
        () => call('setCache', { bytes: limitBytes }),
      )
    })
  }
  return (
    <>
      <h2>Space on this device</h2>
      <ul class="cards settings">
        <li>
          <form onSubmit={save}>
            <label>
              <strong>Gigabytes of content that are kept here at most</strong>
              <span class="quiet">
                Empty: everything. Names are always here, and what is elsewhere is fetched when it is opened.
              </span>
              <input
                name="limit"
                inputMode="decimal"
                placeholder="everything"
                defaultValue={limitBytes === null ? '' : String(limitBytes / GB)}
              />
            </label>
            <button>Save</button>
          </form>
        </li>
      </ul>
    </>
  )
}

const CARE: { name: string; text: string; about: string; said(report: Record<string, number>): string }[] = [
  {
    name: 'scrub',
    text: 'Check everything',
    about: 'Reads all content on this device, and replaces what is damaged.',
    said: (r) =>
      r.found
        ? `${number(r.found)} damaged pieces were found, ${number(r.mended)} are mended.`
        : `All ${number(r.chunks)} pieces of content are sound.`,
  },
  {
    name: 'mend',
    text: 'Repair',
    about: 'Brings back what is damaged or missing here.',
    said: (r) => `${number(r.mended + r.fetched)} pieces came back.`,
  },
  {
    name: 'gc',
    text: 'Free space',
    about: 'Gives back the space of what was deleted and is past its time.',
    said: (r) => `${bytes(r.bytesFreed)} are free again.`,
  },
]

function Care({ status }: { status: Status }): JSX.Element {
  const [running, set] = useState<{ name: string; progress?: Progress; stop: AbortController }>()
  const begin = (care: (typeof CARE)[number]): void =>
    attempt(async () => {
      const stop = new AbortController()
      set({ name: care.name, stop })
      try {
        notify(
          care.said(
            (await work(care.name, {}, (progress) => set({ name: care.name, progress, stop }), stop.signal)) as Record<
              string,
              number
            >,
          ),
        )
      } catch (error) {
        if (!stop.signal.aborted) throw error
      } finally {
        set(undefined)
      }
    })
  const { last } = status.scrub
  return (
    <>
      <h2>Care</h2>
      <p class="quiet">
        dfs does all this by itself in the background{last ? `; all content here was checked ${ago(last.endedMs)}` : ''}
        .
      </p>
      <ul class="cards">
        {CARE.map((care) => {
          const now = running?.name === care.name ? running : undefined
          return (
            <li key={care.name}>
              <div>
                <strong>{care.text}</strong>
                <span class="quiet">{care.about}</span>
                {now && (
                  <progress
                    aria-label={care.text}
                    {...(now.progress?.total && { max: now.progress.total, value: now.progress.done })}
                  />
                )}
              </div>
              {now ? (
                <button type="button" onClick={() => now.stop.abort()}>
                  Stop
                </button>
              ) : (
                <button type="button" disabled={running !== undefined} onClick={() => begin(care)}>
                  Begin
                </button>
              )}
            </li>
          )
        })}
      </ul>
    </>
  )
}

function Settings(): JSX.Element {
  const [all, set] = useState<Setting[]>([])
  const load = async (): Promise<void> => set(await get(addressOf('/api/config')))
  useEffect(() => attempt(load), [])
  const save = (event: SubmitEvent, setting: Setting): void => {
    const value = typed(event, 'value').trim()
    attempt(async () => {
      await call('setConfig', { name: setting.name, value: value === '' ? null : value })
      await load()
      notify(`${setting.name} is ${value || `${setting.default} again`}.`, async () => {
        await call('setConfig', { name: setting.name, value: setting.value })
        await load()
      })
    })
  }
  return (
    <>
      <h2>Settings of the drive</h2>
      <p class="quiet">All devices go by them.</p>
      <ul class="cards settings">
        {all
          .filter(({ path }) => path === undefined)
          .map((setting) => (
            <li key={setting.name}>
              <form onSubmit={(event) => save(event, setting)}>
                <label>
                  <strong>{setting.name}</strong>
                  <span class="quiet">{setting.about}</span>
                  <input name="value" defaultValue={setting.value ?? ''} placeholder={setting.default} />
                </label>
                <button>Save</button>
              </form>
            </li>
          ))}
      </ul>
    </>
  )
}
