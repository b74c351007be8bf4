/** The rows of the call table for pausing and limiting transfers. */
import type { TrafficApi } from '../api/traffic.js'
import { options, type CallOf } from './call.js'
import { boolean, count, described, nullable, oneOf, optional } from './fields.js'

const rate = optional(nullable(described(count, { description: 'bytes per second; null removes the limit' })))
const ofDevice = { isKeyless: true, survivesReopen: true } as const

export const TRAFFIC_CALLS = {
  traffic: {
    access: 'read-drive',
    ...ofDevice,
    params: [],
    rest: { summary: 'Get the bandwidth limits of this device, and whether its transfers are paused' },
  },
  pause: {
    access: 'write-drive',
    ...ofDevice,
    params: [options({ forMs: optional(described(count, { description: 'resume after this many milliseconds' })) })],
    rest: { summary: 'Pause the background transfers of this device' },
  },
  resume: {
    access: 'write-drive',
    ...ofDevice,
    params: [],
    rest: { summary: 'Resume the background transfers of this device' },
  },
  setLimits: {
    access: 'write-drive',
    ...ofDevice,
    params: [
      options({
        upBytesPerS: rate,
        downBytesPerS: rate,
        limitsLan: optional(boolean),
        metered: optional(oneOf('pause', 'ignore')),
      }),
    ],
    rest: { summary: 'Change the bandwidth limits of this device' },
  },
} as const satisfies { [Name in keyof TrafficApi]: CallOf<TrafficApi[Name]> }
