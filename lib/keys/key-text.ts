/**
 * Finds a key in the text that people keep or send it in: an email, a note, JSON or quotes, after a label, or wrapped
 * over several lines. The checksum identifies the key, so text that only looks like one is ignored.
 */
import { INVISIBLE } from '../util/text.js'
import { ALPHABET } from './zbase32.js'

/** Separators allowed within a key: white space, dashes, and the marks of quoted and wrapped lines in emails. */
const BETWEEN = /^(?:[\s\p{Pd}\u2212]|=\r?\n)/u
const QUOTE_MARKS = /^[>|\s]+/
const START = /(?<![\p{L}\p{N}])dfs\s*1/giu
/** Punctuation that people put around a key. */
const AROUND = '\\s"\'`´<>()[\\]{}*_,;:.!|=\\p{Pi}\\p{Pf}\\p{Ps}\\p{Pe}'
const AROUND_START = new RegExp(`^[${AROUND}]+`, 'u')
const AROUND_END = new RegExp(`[${AROUND}]+$`, 'u')

export function withoutInvisible(text: string): string {
  return text.replace(INVISIBLE, '')
}

/**
 * Returns the distinct keys in `text`, each as `dfs1` followed by its characters. `lengths` lists the valid numbers of
 * characters, shortest first. `isKey` verifies the checksum.
 */
export function keysIn(text: string, lengths: readonly number[], isKey: (characters: string) => boolean): string[] {
  const found = new Set<string>()
  for (const start of text.matchAll(START)) {
    const key = keyAt(text, start.index + start[0].length, lengths, isKey)
    if (key !== undefined) found.add(`dfs1${key}`)
  }
  return [...found]
}

function keyAt(
  text: string,
  from: number,
  lengths: readonly number[],
  isKey: (characters: string) => boolean,
): string | undefined {
  let characters = ''
  for (let at = from; at < text.length && characters.length < lengths.at(-1)!; at++) {
    const character = text[at].toLowerCase()
    if (ALPHABET.includes(character)) {
      characters += character
      // A letter or digit directly after the key means that it is too long, not that other text follows.
      if (
        lengths.includes(characters.length) &&
        !/^[\p{L}\p{N}]/u.test(text.slice(at + 1, at + 3)) &&
        isKey(characters)
      )
        return characters
    } else if (character === '\n') {
      at += QUOTE_MARKS.exec(text.slice(at + 1, at + 100))?.[0].length ?? 0
    } else if (!BETWEEN.test(text.slice(at, at + 3))) {
      return undefined
    }
  }
  return undefined
}

/**
 * Strips quotes, brackets and similar punctuation around a key, and any text before it, so that an error message can
 * say what is wrong with the key itself.
 */
export function bareKey(text: string): string {
  const bare = text.replace(AROUND_START, '').replace(AROUND_END, '')
  const start = bare.search(/dfs\s*\d\s*\p{Pd}/iu)
  return start > 0 ? bare.slice(start) : bare
}
