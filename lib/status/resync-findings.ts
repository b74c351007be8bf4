/** The findings about changes that wait for a resync, or may have to. */
import type { DeviceStatus, Finding } from '../api.js'
import { listOf } from './wording.js'

export interface ResyncFacts {
  /** This device has to take the metadata of another. 'waiting': no connected device can send it. */
  resync?: 'receiving' | 'waiting' | undefined
  /** The devices whose logs have been refused, and that have not resynced yet. */
  refused?: readonly string[]
  /** The devices whose changes build on those that a removed device made after its removal. */
  builtOnRemoved?: readonly string[]
  /** As in placement/acceptance.ts. */
  awaitsAcceptance?: boolean
}

const IF_GONE = 'If a device is gone for good, use `dfs devices aside`.'

const namesOf = (devices: readonly DeviceStatus[]): string => listOf(devices.map(({ name }) => name))

export function* resyncFindings(facts: ResyncFacts & { devices: readonly DeviceStatus[] }): Generator<Finding> {
  const writers = facts.devices.filter((d) => d.role === 'full' && !d.isThisDevice && !d.isDiscarded)
  const refused = writers.filter((d) => facts.refused?.includes(d.device) && !d.isConnected && !d.isAway)
  const blocked = writers.filter((d) => facts.builtOnRemoved?.includes(d.device) && !d.isConnected)
  const another = `another full device${writers.length > 0 ? ` (${namesOf(writers)})` : ''}`
  if (facts.resync === 'receiving')
    yield {
      level: 'busy',
      code: 'resyncing',
      title: 'Resyncing',
      text: "Resyncing: this device is downloading the drive's metadata again.",
    }
  else if (facts.resync === 'waiting')
    yield {
      level: 'warning',
      code: 'resyncing',
      title: 'Waiting to resync',
      text: 'This device has to resync, and no connected device can serve that. It may not exchange changes with the others until then.',
      advice: `Run dfs here and on ${another} at the same time, once.`,
    }
  else if (facts.awaitsAcceptance && !writers.some((d) => d.isConnected))
    yield {
      level: 'warning',
      code: 'resyncing',
      title: 'Not accepted yet',
      text: 'No other full device has accepted the changes of this one yet. Until then, they can be lost with this device.',
      advice: `Let ${another} connect to the storage device. ${IF_GONE}`,
    }
  else if (blocked.length > 0)
    yield {
      level: 'warning',
      code: 'resyncing',
      title: 'Waiting for a resync',
      text: `The latest changes of ${namesOf(blocked)} build on those of a removed device, and will arrive only after a resync there.`,
      advice: 'Run dfs here and there at the same time, once.',
    }
  else if (refused.length > 0)
    yield {
      level: 'warning',
      code: 'resyncing',
      title: 'Waiting for a resync',
      text: `The latest changes of ${namesOf(refused)} will arrive only after a resync there.`,
      advice: `Run dfs there while this device or a storage device is on. ${IF_GONE}`,
    }
}
