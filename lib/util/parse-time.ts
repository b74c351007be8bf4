/** Parses times as people write them, for `--at` and for the folders in `.dfs/at`. */
import { fail } from '../errors.js'
import { readSpan } from './amounts.js'

const DAY_MS = 86_400_000
const MONTHS = [
  'january',
  'february',
  'march',
  'april',
  'may',
  'june',
  'july',
  'august',
  'september',
  'october',
  'november',
  'december',
]
const WEEKDAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday']
/** Allows for clocks that differ. A time further in the future is a typing error. */
const AHEAD_MS = 3_600_000

interface Day {
  year: number
  month: number
  day: number
}
interface Clock {
  hour: number
  minute: number
  second: number
  ms: number
  isToSecond: boolean
}

/**
 * Returns milliseconds since 1970 for '3 days ago' (also '3d', '2h30m'), for 'yesterday 14:30', or for a date with or
 * without a time: in ISO 8601, as `date`, `ls -l` and mail write it, or with the month in English. A time without a
 * zone is local. Throws USAGE for anything else, and for dates that are ambiguous or do not exist.
 */
export function parseTime(given: string, nowMs: number): number {
  const refuse: Refuse = (why) => {
    throw fail(
      'USAGE',
      `invalid time '${given}'${why ? `: ${why}` : ''}; use a date such as 2026-05-01 14:30, or an age such as 3d, 2h or 90s`,
    )
  }
  const said = given.normalize('NFKC').replace(/\s+/g, ' ').trim().toLowerCase()
  if (said === 'now') return nowMs
  // As long ago, not as that midnight.
  if (said === 'yesterday') return nowMs - DAY_MS
  const span = /^last (hour|day|week|month|year)$/.exec(said)
  const ago = readSpan(span ? `1 ${span[1]}` : given.replace(/\s+(ago|before|earlier|back)\s*$/i, ''))
  if ('value' in ago && said !== '0') return nowMs - ago.value
  if ('problem' in ago && ago.problem.startsWith('may be')) refuse(`it ${ago.problem}`)
  if (/^@\d{1,11}$/.test(said)) return Number(said.slice(1)) * 1000
  // As `timeMs` in what --json prints.
  if (/^\d{13}$/.test(said)) return Number(said)

  const { clock, rest, offset } = clockIn(said, refuse)
  const today = dayOf(nowMs)
  const { day, isGuessed } = dayIn(rest, today, nowMs, refuse)
  const length = new Date(Date.UTC(day.year, day.month, 0)).getUTCDate()
  if (day.month < 1 || day.month > 12) refuse(`there is no month ${day.month}`)
  if (day.day < 1 || day.day > length)
    refuse(`${MONTHS[day.month - 1].replace(/^./, (c) => c.toUpperCase())} ${day.year} has ${length} days`)
  if (rest === '' && !clock) refuse('')
  let ms = at(day, clock, offset)
  // `ls -l` leaves out the year.
  if (isGuessed && ms > nowMs) ms = at({ ...day, year: day.year - 1 }, clock, offset)
  if (ms > nowMs + AHEAD_MS) refuse('it is in the future')
  return clock?.isToSecond && ms <= nowMs ? Math.min(ms + 999, nowMs) : ms
}

type Refuse = (why: string) => never

/** The time of day, the zone behind it in minutes, and the text without them. */
function clockIn(said: string, refuse: Refuse): { clock?: Clock; offset?: number; rest: string } {
  // As JavaScript adds the name of the zone.
  const text = said
    .replace(/\([^)]*\)/g, ' ')
    .replace(/\bnoon\b/, '12:00')
    .replace(/\bmidnight\b/, '0:00')
  const found =
    /(?:^|[t ,])(\d{1,2})(?::(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?(?: ?([ap])\.?m\.?)?| ?([ap])\.?m\.?)(?!\d)/.exec(text)
  if (!found) return { rest: plainDay(text) }
  const [all, hours, minutes = '0', seconds, fraction = '', half = found[6]] = found
  let hour = Number(hours)
  if (half && (hour < 1 || hour > 12)) refuse(`${half}m requires an hour from 1 to 12`)
  if (half) hour = (hour % 12) + (half === 'p' ? 12 : 0)
  const clock: Clock = {
    hour,
    minute: Number(minutes),
    second: Number(seconds ?? 0),
    ms: Math.floor(Number(`0.${fraction || 0}`) * 1000),
    isToSecond: seconds !== undefined && fraction === '',
  }
  if (hour > 24 || clock.minute > 59 || clock.second > 59 || (hour === 24 && clock.minute + clock.second > 0))
    refuse(`${all.replace(/^[t ,]+/, '')} is not a time of day`)
  const behind = text.slice(found.index + all.length)
  const zone = /^ ?(?:(z|utc|gmt)(?![a-z]) ?)?(?:([+-]) ?(\d\d?)(?::?(\d\d))?(?!\d))?/.exec(behind)!
  const [, name, sign, zoneHours, zoneMinutes = '0'] = zone
  if (Number(zoneHours ?? 0) > 14 || Number(zoneMinutes) > 59) refuse('the time zone offset is out of range')
  const offset = sign ? (sign === '-' ? -1 : 1) * (60 * Number(zoneHours) + Number(zoneMinutes)) : name ? 0 : undefined
  const rest = `${text.slice(0, found.index)} ${behind.slice(zone[0].length)}`
  return { clock, rest: plainDay(rest), ...(offset !== undefined && { offset }) }
}

/** Without commas and the words around a day. */
function plainDay(text: string): string {
  return text
    .replace(/,|\b(?:on|at|of|the)\b/g, ' ')
    .replace(/\s+/g, ' ')
    .trim()
}

/** `isGuessed`: it had no year. */
function dayIn(rest: string, today: Day, nowMs: number, refuse: Refuse): { day: Day; isGuessed?: boolean } {
  const back = (days: number): Day => dayOf(new Date(today.year, today.month - 1, today.day - days, 12).getTime())
  if (rest === '' || rest === 'today') return { day: today }
  if (rest === 'yesterday') return { day: back(1) }
  const weekday = WEEKDAYS.findIndex((name) =>
    new RegExp(`^(?:last )?${name.slice(0, 3)}(?:${name.slice(3)})?$`).test(rest),
  )
  if (weekday >= 0) {
    const days = (new Date(nowMs).getDay() - weekday + 7) % 7
    return { day: back(days === 0 && rest.startsWith('last') ? 7 : days) }
  }
  // A date may name its day of the week as well.
  const text = rest.replace(/^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*\.? /, '')
  const year = /^(\d{4})([-/.])(\d{1,2})\2(\d{1,2})$/.exec(text) ?? /^(\d{4})()(\d\d)(\d\d)$/.exec(text)
  if (year) return { day: { year: Number(year[1]), month: Number(year[3]), day: Number(year[4]) } }
  const points = /^(\d{1,2})\. ?(\d{1,2})\.(?: ?(\d{4}))?$/.exec(text)
  if (points) return withYear(Number(points[1]), Number(points[2]), points[3], today)
  const words = text.replace(/(?<=[a-z])[-/]|[-/](?=[a-z])/g, ' ')
  const month = (name: string): number =>
    MONTHS.findIndex(
      (full) => name.length >= 3 && (full.startsWith(name) || (name === 'sept' && full === 'september')),
    ) + 1
  const dayFirst = /^(\d{1,2})(?:st|nd|rd|th|\.)? ([a-z]+)\.?(?: (\d{4}))?$/.exec(words)
  if (dayFirst && month(dayFirst[2])) return withYear(Number(dayFirst[1]), month(dayFirst[2]), dayFirst[3], today)
  const monthFirst = /^([a-z]+)\.? (\d{1,2})(?:st|nd|rd|th)?(?: (\d{4}))?$/.exec(words)
  if (monthFirst && month(monthFirst[1]))
    return withYear(Number(monthFirst[2]), month(monthFirst[1]), monthFirst[3], today)
  const numbers = /^(\d{1,2})([-/])(\d{1,2})\2(\d{4})$/.exec(text)
  if (!numbers)
    return refuse(
      /^[a-z]{3,5}$|\b[a-z]{1,2}(?:s|d)?t\b/.test(text) ? 'write the time zone as an offset, such as +01:00' : '',
    )
  const [first, second] = [Number(numbers[1]), Number(numbers[3])]
  if (first <= 12 && second <= 12 && first !== second) refuse('the order of day and month is ambiguous')
  return first > 12 ? withYear(first, second, numbers[4], today) : withYear(second, first, numbers[4], today)
}

function withYear(day: number, month: number, year: string | undefined, today: Day): { day: Day; isGuessed?: boolean } {
  return { day: { day, month, year: year === undefined ? today.year : Number(year) }, isGuessed: year === undefined }
}

/** A day without a clock begins at midnight here, not in Greenwich. */
function at({ year, month, day }: Day, clock: Clock | undefined, offset: number | undefined): number {
  const { hour, minute, second, ms } = clock ?? { hour: 0, minute: 0, second: 0, ms: 0 }
  if (offset !== undefined) return Date.UTC(year, month - 1, day, hour, minute - offset, second, ms)
  return new Date(year, month - 1, day, hour, minute, second, ms).getTime()
}

function dayOf(ms: number): Day {
  const date = new Date(ms)
  return { year: date.getFullYear(), month: date.getMonth() + 1, day: date.getDate() }
}

/** A local time, in a form that `parseTime` accepts: 2026-05-01 14:30:00. */
export function timeText(ms: number): string {
  return Math.abs(ms) < 8.64e15 ? new Date(ms).toLocaleString('sv-SE') : 'that time'
}
