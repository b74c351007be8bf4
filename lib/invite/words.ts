/**
 * The four words of an invitation, from the 2,048 English words of BIP 39. The first two name the meeting place, and
 * anyone can find it by trying all pairs. The last two are the password, and nothing public may be derived from them.
 */
import { randomInt } from 'node:crypto'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { fail } from '../errors.js'
import { INVISIBLE } from '../util/text.js'

export type Words = readonly [string, string, string, string]

const COUNT = 4
/** The first four letters identify a word of the list. */
const UNIQUE_LETTERS = 4

export function randomWords(): Words {
  const pick = (): string => wordlist[randomInt(wordlist.length)]
  return [pick(), pick(), pick(), pick()]
}

/** Whether the user meant an invitation and not a key, even if a word is missing or misspelled. */
export function looksLikeWords(text: string): boolean {
  const typed = split(text)
  if (typed.length < 2 || typed.length > 2 * COUNT || /dfs\s*\d/i.test(text)) return false
  return typed.filter((word) => wordlist.includes(word)).length >= typed.length / 2
}

/** Ignores case, punctuation and a leading `dfs join`. Throws KEY_INVALID for anything but four words of the list. */
export function parseWords(text: string): Words {
  const typed = split(text)
  if (typed.length !== COUNT)
    throw fail(
      'KEY_INVALID',
      `an invitation has four words, not ${typed.length}; enter the words that dfs invite printed on the other device`,
    )
  const unknown = typed.find((word) => !wordlist.includes(word))
  if (unknown !== undefined) {
    const similar = wordlist.find((word) => word.slice(0, UNIQUE_LETTERS) === unknown.slice(0, UNIQUE_LETTERS))
    const advice = similar ? `did you mean '${similar}'?` : 'check its spelling'
    throw fail('KEY_INVALID', `invitations do not use the word '${unknown}'; ${advice}`)
  }
  return [typed[0], typed[1], typed[2], typed[3]]
}

function split(text: string): string[] {
  const plain = text.replace(INVISIBLE, '').normalize('NFKC').toLowerCase()
  return plain.replace(/^\W*dfs\s+join\s/, '').match(/[\p{L}\p{N}]+/gu) ?? []
}
