/** Names the devices that cannot sync with this one until one side is upgraded. */
import type { DeviceStatus, Finding } from '../api.js'
import { OWN_VERSION } from '../protocol.js'
import { listOf } from './wording.js'

export function upgradeFindings(devices: readonly DeviceStatus[]): Finding[] {
  const refused = devices.filter(isRefused)
  if (refused.length === 0) return []
  const names = listOf(refused.map(({ name, release }) => `${name} (dfs ${release})`))
  return [
    {
      level: 'warning',
      code: 'upgrade',
      title: 'Upgrade needed',
      text: `This device (dfs ${OWN_VERSION.release}) does not sync with ${names}. Both sides keep their work.`,
      advice: upgradeAdvice(refused),
    },
  ]
}

/** Undefined if none of the devices has another protocol number. */
export function upgradeAdvice(devices: readonly DeviceStatus[]): string | undefined {
  const refused = devices.filter(isRefused)
  if (refused.length === 0) return undefined
  const isBehind = refused.some(({ version }) => version === 'newer')
  const where = isBehind ? 'this device' : listOf(refused.map(({ name }) => name))
  return `Upgrade and restart dfs on ${where}.`
}

/** Whether a device of the drive has another protocol number. */
export function isRefused({ version, isDiscarded }: DeviceStatus): boolean {
  return (version === 'older' || version === 'newer') && !isDiscarded
}
