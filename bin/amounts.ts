/** Parses the sizes and durations of options and settings. Throws USAGE for invalid or ambiguous input. */
import { readBytes, readSpan } from '../lib/util/amounts.js'
import { readSetting } from '../lib/util/setting-text.js'
import { usage, type Context } from './context.js'

/** `isRate`: the size may be a rate, in bytes per second. */
export function parseSize(name: string, text: string, otherwise = '', isRate = false): number {
  const bytes = readBytes(text, { isRate })
  if ('problem' in bytes) throw usage(`${name}: '${text}' ${bytes.problem.replace(/500M$/, `500M${otherwise}`)}`)
  return bytes.value
}

/** Returns milliseconds. */
export function parseSpan(name: string, text: string): number {
  const span = readSpan(text)
  if ('problem' in span) throw usage(`${name}: '${text}' ${span.problem}`)
  if (span.value <= 0) throw usage(`${name} expects a duration greater than 0, not '${text}'`)
  return span.value
}

/** Parses the value of `--expires`. Returns the time of expiry, or null for "never". */
export function parseExpiry(context: Pick<Context, 'notice' | 'quiet'>, text: string): number | null {
  if (text.trim().toLowerCase() === 'never') return null
  if (/^\d{4}-\d\d-\d\d$/.test(text)) {
    const end = new Date(`${text}T23:59:59`)
    if (end.getDate() !== Number(text.slice(-2)) || end.getTime() < Date.now())
      throw usage(`--expires: '${text}' is not a date in the future`)
    return end.getTime()
  }
  const spanMs = parseSpan('--expires', text)
  noteMinutes(context, '--expires', text)
  return Date.now() + spanMs
}

/** Parses the value of `--wait` and `--timeout`. A plain number means seconds. */
export function parseSeconds(name: string, text: string, least: number, most: number): number {
  const span = /^\s*\d+\s*$/.test(text) ? { value: Number(text) * 1000 } : readSpan(text)
  if ('problem' in span)
    throw usage(`${name}: '${text}' ${span.problem.replace('90s, 2h or 30d', '90s, 5m, or a number of seconds')}`)
  const seconds = Math.ceil(span.value / 1000)
  if (seconds < least || seconds > most) throw usage(`${name} expects ${least} to ${most} seconds, not '${text}'`)
  return seconds
}

/** Converts a setting, as the user typed it, to the short form that is stored. */
export function settingText(name: string, given: string): string {
  const setting = readSetting(name, given)
  if ('problem' in setting) throw usage(`${name}: '${given}' ${setting.problem}`)
  return setting.value
}

/**
 * Prints a notice if `text` is a number of minutes that may have been meant as months, as `6m` is in restic and borg.
 * From 30m on, minutes are far more likely.
 */
export function noteMinutes(context: Pick<Context, 'notice' | 'quiet'>, name: string, text: string): void {
  const count = Number(/^(\d+) ?m(?: ago)?$/.exec(text.normalize('NFKC').trim())?.[1] ?? 0)
  if (context.quiet || count === 0 || count >= 30) return
  const minutes = count === 1 ? '1 minute' : `${count} minutes`
  context.notice(`${name} ${count}m means ${minutes}; write ${count}mo for months, or ${count}min to avoid this notice`)
}
