/** Converts between a limit in bytes and the text of its field. The parser is that of the command line. */
import { readBytes, shortSize } from '../../util/amounts.js'

/** An empty text means no limit. Throws a message for the user. */
export function limitIn(text: string, { isRate = false } = {}): number | null {
  if (text.trim() === '') return null
  const limit = readBytes(text, { isRate })
  if ('problem' in limit) throw new Error(`“${text}” ${limit.problem}.`)
  if (limit.value === 0) throw new Error('The limit must be above 0. Leave the field empty for no limit.')
  if (!/\p{L}/u.test(text)) throw new Error(`“${text}” has no unit. Write ${text.trim()}M or ${text.trim()}G.`)
  return limit.value
}

/** A short text that `limitIn` turns into the same limit. */
export function limitText(bytes: number | null): string {
  if (bytes === null) return ''
  const texts = [
    shortSize(bytes).replace(/\d$/, '$&B'),
    ...['K', 'M', 'G', 'T'].map((unit, i) => `${Number((bytes / 1024 ** (i + 1)).toFixed(2))}${unit}`),
  ]
  const exact = texts.filter((text) => (readBytes(text) as { value?: number }).value === bytes)
  return exact.sort((a, b) => a.length - b.length)[0]
}
