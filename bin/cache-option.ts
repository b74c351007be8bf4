/** --cache: how much of the drive's content this device keeps. */
import { Option } from 'commander'
import { parseSize } from './amounts.js'

export function cacheOption(): Option {
  return new Option('--cache <size>', 'keep at most this much data on this device, such as 20G, and download the rest on demand; "all" keeps everything (default: the previous value, initially all)')
}

/** Undefined if the option was not given; null: everything. */
export function parseCache(text: string | undefined): number | null | undefined {
  if (text === undefined) return undefined
  if (text.trim().toLowerCase() === 'all') return null
  return parseSize('--cache', text, ', or "all"')
}
