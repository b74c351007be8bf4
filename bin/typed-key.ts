/** Reads a key from the terminal, without echo. */
import { fail, isDfsError } from '../lib/errors.js'
import { parseKey } from '../lib/keys/capability.js'
import { readHiddenLines } from '../lib/keys/passphrase.js'

/** A key on paper has several lines, so Enter ends the input only if the key is complete or the line is empty. */
export async function typedKey(ifEmpty = () => fail('KEY_INVALID', 'no key was entered')): Promise<string> {
  const text = await readHiddenLines('Key (not shown): ', (typed) => {
    if (/(^|\n)[ \t]*\n$/.test(typed)) return undefined
    try {
      parseKey(typed)
      return undefined
    } catch (error) {
      if (!isDfsError(error)) throw error
      return 'Next line, or Enter if that was all: '
    }
  })
  if (text.trim() === '') throw ifEmpty()
  return text
}
