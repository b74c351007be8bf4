/** The devices of the drive. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { call } from '../api.js'
import { deviceLabel } from '../device-names.js'
import { Prompt } from '../dialog.js'
import type { DriveState } from '../drive-state.js'
import { ago, bytes, sentence } from '../format.js'
import { Pending } from '../loading.js'
import { MenuButton, type Action } from '../menu.js'
import { attempt } from '../notices.js'
import type { Device, Session, Status } from '../types.js'
import { WithCommands } from '../with-commands.js'
import { Connect } from './connect.js'
import { Logins } from './logins.js'
import { RemovalDialog } from './removal.js'
import { Transfers } from './transfers.js'

const LINKS: Record<string, string> = {
  lan: 'over the local network',
  tcp: 'directly',
  holepunched: 'over the internet',
  relayed: 'through a relay',
}
const ROLES: Record<string, string> = { 'read-only': 'read-only', storage: 'storage device', guest: 'not enrolled' }

export function Devices({ drive, session }: { drive: DriveState; session: Session }): JSX.Element {
  const { status, devices, error, isStale, refresh: onChanged } = drive
  const [asking, ask] = useState<{ what: 'name' | 'removal'; device: Device }>()
  const close = (): void => ask(undefined)
  const actionsFor = (device: Device): Action[] => {
    const rename: Action = { icon: 'rename', text: 'Rename', run: () => ask({ what: 'name', device }) }
    const remove: Action = { icon: 'trash', text: 'Remove', run: () => ask({ what: 'removal', device }) }
    return session.isOwner && !device.isThisDevice ? [rename, remove] : [rename]
  }
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Devices</h1>
      {!status && <Pending error={error} />}
      <ul class="cards devices">
        {status &&
          devices.map((device) => {
            const label = deviceLabel(device.device, device.name)
            const problem = status.network?.problems?.find((one) => one.device === device.device)
            return (
              <li key={device.device}>
                <span
                  class={!isStale && (device.isThisDevice || device.isConnected) ? 'dot on' : 'dot'}
                  aria-hidden="true"
                />
                <div>
                  <strong>{label}</strong>
                  <span class="quiet">{sentence(factsOf(device, status, isStale).filter(Boolean).join(' · '))}</span>
                  {problem && (
                    <p class="quiet">
                      <WithCommands text={sentence(`${problem.text}. ${problem.advice}.`)} />
                    </p>
                  )}
                </div>
                {session.mayWrite && device.role !== 'guest' && (
                  <MenuButton label={`Actions for ${label}`} actions={actionsFor(device)} />
                )}
              </li>
            )
          })}
      </ul>
      {session.mayWrite && (
        <>
          <Logins />
          <Connect session={session} onJoined={onChanged} />
          <h2>Transfers of this device</h2>
          <Transfers />
        </>
      )}
      {asking?.what === 'name' && (
        <Prompt
          title="Rename device"
          label="New name"
          value={asking.device.name}
          action="Rename"
          onClose={close}
          onDone={(name) =>
            attempt(() => call('setDevice', { device: asking.device.device, name }).then(close).then(onChanged))
          }
        />
      )}
      {asking?.what === 'removal' && (
        <RemovalDialog
          id={asking.device.device}
          label={deviceLabel(asking.device.device, asking.device.name)}
          onRemoved={onChanged}
          onClose={close}
        />
      )}
    </main>
  )
}

function factsOf(device: Device, status: Status, isStale: boolean): (string | false | undefined)[] {
  const held = device.isThisDevice ? status.cache.usedBytes : device.placement?.heldBytes
  return [
    isStale && !device.isThisDevice ? 'connection unknown' : connectionOf(device, status),
    ROLES[device.role],
    typeof held === 'number' && `stores ${bytes(held)}`,
    device.placement?.isLeaving && 'being drained',
  ]
}

function connectionOf(device: Device, { peers }: Status): string {
  const peer = peers.find((one) => one.device === device.device)
  if (device.isThisDevice) return 'this device'
  if (peer) return `connected ${LINKS[peer.via] ?? peer.via}, ${Math.round(peer.rttMs * 10) / 10}\u00A0ms`
  if (device.isIndirect) return 'connected through other devices'
  if (device.isAway) return `${device.isDiscarded ? 'discarded' : 'set aside'}; other devices no longer wait for it`
  return device.lastSeenMs ? `not connected; last seen ${ago(device.lastSeenMs)}` : 'not connected'
}
