/** Numbers, times and lists as they appear in the sentences of the status. */
import type { DeviceStatus } from '../api.js'

const SIZES = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
const SPANS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
] as const
/** A longer list is cut, so that the sentence stays readable. */
export const MAX_LISTED = 3

/** '1 file', '1,200 files'. Avoids Intl, which takes a command several milliseconds to load. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${String(count).replace(/\B(?=(\d{3})+$)/g, ',')} ${count === 1 ? one : many}`
}

export function formatSize(bytes: number): string {
  const unit = Math.min(SIZES.length - 1, bytes < 1024 ? 0 : Math.floor(Math.log2(bytes) / 10))
  const value = bytes / 1024 ** unit
  return `${value.toFixed(unit > 0 && value < 10 ? 1 : 0)} ${SIZES[unit]}`
}

/** Rounds down to the largest unit: '2 hours'. */
export function formatSpan(ms: number): string {
  const found = SPANS.find(([, size]) => ms >= size)
  return found ? plural(Math.floor(ms / found[1]), found[0]) : 'less than a minute'
}

/** 'a', 'a and b', 'a, b, c and 2 more'. `total`: the length of the list, if `items` is only its beginning. */
export function listOf(items: readonly string[], total = items.length): string {
  const shown = items.slice(0, MAX_LISTED)
  if (total > shown.length) shown.push(`${total - shown.length} more`)
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`
}

/** 'desk was last seen 2 hours ago', for devices that are not connected. */
export function lastSeenText(devices: readonly Pick<DeviceStatus, 'name' | 'lastSeenMs'>[], nowMs: number): string {
  const [last] = [...devices].sort((a, b) => (b.lastSeenMs ?? 0) - (a.lastSeenMs ?? 0))
  const names = listOf(devices.map(({ name }) => name))
  if (last.lastSeenMs === null)
    return `${names} ${devices.length === 1 ? 'has' : 'have'} not connected to this device yet`
  const seen = `${last.name} was last seen ${formatSpan(nowMs - last.lastSeenMs)} ago`
  return devices.length === 1 ? seen : `${names} are not connected (${seen})`
}
