/** The pause and the bandwidth limits of a device, as people read them. */
import type { TrafficStatus } from '../lib/api.js'
import { formatBytes } from './output.js'

/** Undefined if there is no limit. */
export function limitsText({ upBytesPerS, downBytesPerS, limitsLan }: TrafficStatus): string | undefined {
  const limits = [
    upBytesPerS !== null && `upload ${formatBytes(upBytesPerS)}/s`,
    downBytesPerS !== null && `download ${formatBytes(downBytesPerS)}/s`,
  ].filter(Boolean)
  return limits.length > 0 ? `${limits.join(', ')}${limitsLan ? '' : ', except on the local network'}` : undefined
}

/** Undefined if metered connections are ignored. */
export function meteredText({ metered, isMetered, pausedBy }: TrafficStatus): string | undefined {
  if (metered === 'ignore') return undefined
  const now =
    isMetered === null
      ? 'NetworkManager does not answer, so dfs cannot detect them'
      : `this connection is ${isMetered ? `metered${pausedBy ? '' : ', but you have resumed'}` : 'not metered'}`
  return `pause on metered connections; ${now}`
}
