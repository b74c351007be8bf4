/** Formats sizes and times in the browser's locale. */

/** The same units as on the command line. */
const UNITS = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']

export function bytes(count: number): string {
  const step = count < 1024 ? 0 : Math.min(UNITS.length - 1, Math.floor(Math.log2(count) / 10))
  const value = count / 1024 ** step
  const digits = new Intl.NumberFormat(undefined, { maximumFractionDigits: value < 10 && step > 0 ? 1 : 0 })
  return `${digits.format(value)}\u00A0${count === 1 ? 'byte' : UNITS[step]}`
}

export function number(count: number): string {
  return new Intl.NumberFormat().format(count)
}

/** A file's time can lie outside of the range of dates. */
function formatter(options: Intl.DateTimeFormatOptions): { format(date: Date): string } {
  const inner = new Intl.DateTimeFormat(undefined, options)
  return { format: (date) => (Number.isNaN(date.getTime()) ? 'Invalid date' : inner.format(date)) }
}

const DATE = formatter({ dateStyle: 'medium' })
const TIME = formatter({ timeStyle: 'short' })
const WHOLE = formatter({ dateStyle: 'full', timeStyle: 'medium' })
const AGO = new Intl.RelativeTimeFormat(undefined, { numeric: 'auto' })

/** The time for a moment of today, otherwise the date. */
export function when(ms: number): string {
  const date = new Date(ms)
  return date.toDateString() === new Date().toDateString() ? TIME.format(date) : DATE.format(date)
}

/** Such as 'Yesterday, 14:30'. */
export function dayAndTime(ms: number): string {
  return `${day(ms)}, ${time(ms)}`
}

export function exactly(ms: number): string {
  return WHOLE.format(new Date(ms))
}

export function day(ms: number): string {
  const days = Math.round((new Date(ms).setHours(0, 0, 0, 0) - new Date().setHours(0, 0, 0, 0)) / 86_400_000)
  return days > -7 && days <= 0 ? sentence(AGO.format(days, 'day')) : DATE.format(new Date(ms))
}

export function time(ms: number): string {
  return TIME.format(new Date(ms))
}

export function ago(ms: number): string {
  const seconds = (ms - Date.now()) / 1000
  const [unit, size] = (
    [
      ['day', 86_400],
      ['hour', 3600],
      ['minute', 60],
      ['second', 1],
    ] as const
  ).find(([, s]) => Math.abs(seconds) >= s) ?? ['second', 1]
  return AGO.format(Math.round(seconds / size), unit)
}

export function plural(count: number, one: string, many = `${one}s`): string {
  return `${number(count)} ${count === 1 ? one : many}`
}

/** Starts a text with a capital letter. */
export function sentence(text: string): string {
  return /^dfs\b/.test(text) ? text : text.charAt(0).toLocaleUpperCase() + text.slice(1)
}
