/** Converts a setting, as the user typed it on the command line or the web page, to the short form that is stored. */
import { readBytes, readSpan, shortSize, shortSpan } from './amounts.js'
import { parseBytes, parseDuration } from './units.js'

const KINDS: Record<string, 'span' | 'size' | 'rate' | undefined> = {
  retention: 'span',
  'lost-after': 'span',
  'repair-rate': 'rate',
  'keep-free': 'size',
  'pause-allowance': 'size',
}

/** A problem is phrased so that it can follow the input in a message. */
export function readSetting(name: string, given: string): { value: string } | { problem: string } {
  const text = given.trim()
  // A keyword, such as "never".
  if (/^[a-z]+$/i.test(text)) return { value: text.toLowerCase() }
  const kind = KINDS[name]
  if (kind === undefined) return { value: text }
  const amount = kind === 'span' ? readSpan(text) : readBytes(text, { isRate: kind === 'rate' })
  if ('problem' in amount) return amount
  const isShort = (kind === 'span' ? parseDuration(text) : parseBytes(text)) === amount.value
  return { value: isShort ? text : kind === 'span' ? shortSpan(amount.value) : shortSize(amount.value) }
}
