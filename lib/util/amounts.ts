/**
 * Parses sizes and durations as people write them: with spelled-out units, thousands separators or a decimal comma.
 * Settings store them in the short forms of units.ts, which every version of dfs understands.
 */

/** The parsed value, or a problem, phrased so that it can follow the input text in a message. */
export type Amount = { value: number } | { problem: string }

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS

const SPANS: readonly [RegExp, number][] = [
  [/^(?:ms|msecs?|milliseconds?)$/i, 1],
  [/^(?:s|secs?|seconds?)$/i, 1000],
  [/^(?:m|[Mm]ins?|[Mm]inutes?)$/, MINUTE_MS],
  [/^(?:h|hrs?|hours?)$/i, HOUR_MS],
  [/^(?:d|days?)$/i, DAY_MS],
  [/^(?:w|wks?|weeks?)$/i, 7 * DAY_MS],
  [/^(?:mo|mos|mths?|months?)$/i, 30 * DAY_MS],
  [/^(?:y|yrs?|years?)$/i, 365 * DAY_MS],
]

const SIZES: readonly [RegExp, number][] = [
  [/^(?:|b|bytes?|o|octets?)$/i, 1],
  ...['kilo kibi', 'mega mebi', 'giga gibi', 'tera tebi', 'peta pebi'].map((names, i): [RegExp, number] => {
    const [decimal, binary] = names.split(' ')
    const words = `${names[0]}(?:i?[bo]|bytes?)?|(?:${decimal}|${binary})(?:bytes?|octets?)?|${decimal.slice(0, 3)}s?`
    return [new RegExp(`^(?:${words})$`, 'i'), 2 ** (10 * (i + 1))]
  }),
]
/** Unit letters in Russian and Ukrainian. */
const CYRILLIC: Record<string, string> = { б: 'b', к: 'k', м: 'm', г: 'g', т: 't', п: 'p' }

const SHORT_SIZES: readonly [string, number][] = [
  ['T', 2 ** 40],
  ['G', 2 ** 30],
  ['M', 2 ** 20],
  ['K', 2 ** 10],
  ['', 1],
]
const SHORT_SPANS: readonly [string, number][] = [
  ['d', DAY_MS],
  ['h', HOUR_MS],
  ['m', MINUTE_MS],
  ['s', 1000],
  ['ms', 1],
]

/** Parses a size in bytes. Units are powers of 1024. With `isRate`, the size is per second. */
export function readBytes(given: string, { isRate = false } = {}): Amount {
  const text = plainText(given)
  const number = numberAt(text)
  if (!number) return { problem: 'is not a valid size; use a value such as 20G or 500M' }
  if ('problem' in number) return number
  let unit = text
    .slice(number.length)
    .trim()
    .replace(/[бкмгтп]/gi, (letter) => CYRILLIC[letter.toLowerCase()])
  if (isRate) {
    const perSecond = /\s*(?:\/\s*s(?:ec(?:ond)?)?|(?:per|a) second)$/i
    if (/(?:bits?|bps|[kKmMgGtT]b)$/.test(unit.replace(perSecond, '')) && (perSecond.test(unit) || /bps$/.test(unit))) {
      return { problem: 'is in bits; specify bytes per second, such as 20M' }
    }
    unit = unit.replace(perSecond, '').replace(/Bps$/, 'B')
  }
  const factor = SIZES.find(([words]) => words.test(unit))?.[1]
  return factor === undefined
    ? { problem: 'is not a valid size; use a value such as 20G or 500M' }
    : whole(number.value * factor)
}

/**
 * Parses a duration such as '30 days', '1d12h' or 'an hour and 5 minutes' into milliseconds. A month has 30 days and a
 * year 365. Every number except 0 needs a unit.
 */
export function readSpan(given: string): Amount {
  const text = plainText(given)
  if (text === '0') return { value: 0 }
  let ms = 0
  let at = 0
  while (at < text.length) {
    const rest = text.slice(at)
    const one = /^(?:an?|one)\s+/i.exec(rest)
    const number = one ? { value: 1, length: one[0].length } : numberAt(rest)
    if (!number) return { problem: 'is not a valid duration; use a value such as 90s, 2h or 30d' }
    if ('problem' in number) return number
    const word = /^\s*(\p{L}*)\.?/u.exec(rest.slice(number.length))!
    if (word[1] === 'M') return { problem: 'may be minutes or months; write "min" or "months"' }
    if (word[1] === '') return { problem: 'has no unit; use a value such as 90s, 2h or 30d' }
    const factor = SPANS.find(([words]) => words.test(word[1]))?.[1]
    if (factor === undefined) return { problem: 'is not a valid duration; use a value such as 90s, 2h or 30d' }
    ms += number.value * factor
    at += number.length + word[0].length
    at += /^(?:\s|,|and\b|&)*/i.exec(text.slice(at))![0].length
  }
  return text === '' ? { problem: 'is not a valid duration; use a value such as 90s, 2h or 30d' } : whole(ms)
}

/** Formats a size in the short form that units.ts parses. */
export function shortSize(bytes: number): string {
  return short(bytes, SHORT_SIZES)
}

/** Formats a duration in the short form that units.ts parses. */
export function shortSpan(ms: number): string {
  return ms === 0 ? '0' : short(ms, SHORT_SPANS)
}

function short(value: number, units: readonly [string, number][]): string {
  const [unit, factor] = units.find(([, size]) => value >= size && value % size === 0) ?? units.at(-1)!
  return `${value / factor}${unit}`
}

/** Replaces Unicode compatibility characters, such as full-width digits and non-breaking spaces, with plain ones. */
function plainText(text: string): string {
  return text.normalize('NFKC').replace(/\s+/g, ' ').trim()
}

function whole(value: number): Amount {
  const rounded = Math.round(value)
  return Number.isSafeInteger(rounded) ? { value: rounded } : { problem: 'is too large' }
}

/** Parses the number at the start of `text`. Accepts English, German and French thousands and decimal separators. */
function numberAt(text: string): { value: number; length: number } | { problem: string } | undefined {
  // Spaces and apostrophes can only be thousands separators.
  const found = /^\d{1,3}(?:[ '\u2019_]\d{3})+(?![\d'\u2019_])(?:[.,]\d+)?|^\d+(?:[.,]\d+)*/.exec(text)?.[0]
  if (found === undefined) return undefined
  const parts = found.replace(/[ '\u2019_]/g, '').split(/[.,]/)
  const marks = found.replace(/[^.,]/g, '')
  const [head, ...tail] = parts
  const number = (digits: string): { value: number; length: number } => ({
    value: Number(digits),
    length: found.length,
  })
  if (tail.length === 0) return number(head)
  const isGrouped = (groups: string[]): boolean =>
    /^[1-9]\d{0,2}$/.test(head) && groups.every((group) => group.length === 3)
  if (tail.length === 1) {
    // If the number also has another kind of separator, the point or comma marks the decimals.
    if (!isGrouped(tail) || /[ '\u2019_]/.test(found)) return number(`${head}.${tail[0]}`)
    const mark = marks === '.' ? 'point' : 'comma'
    return { problem: `may be ${Number(`${head}.${tail[0]}`)} or ${head}${tail[0]}; write it without the ${mark}` }
  }
  const last = marks.at(-1)!
  if (!marks.slice(0, -1).includes(last) && new Set(marks).size === 2 && isGrouped(tail.slice(0, -1)))
    return number(`${parts.slice(0, -1).join('')}.${tail.at(-1)}`)
  if (new Set(marks).size === 1 && isGrouped(tail)) return number(parts.join(''))
  return { problem: 'is not a valid number' }
}
