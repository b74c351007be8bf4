/** Reads a key, or the words of an invitation, from standard input: from a file, from a pipe, or pasted into the terminal. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fail, isDfsError } from '../lib/errors.js'
import { standardInput } from '../lib/util/standard-input.js'
import { decodeText } from '../lib/util/text.js'
import { usage, type Context } from './context.js'

/** Enough for an email that contains a key. */
const MAX_INPUT_BYTES = 64 * 1024
/** How long to wait for more input. A program that has written a key may leave its pipe open. */
const REST_MS = 1000

/**
 * Returns the text that holds the key. Throws USAGE if standard input is used for the passphrase, and KEY_INVALID if it
 * is empty.
 */
export async function keyFromInput(context: Context): Promise<string> {
  if (context.config.passphraseFile === '-')
    throw usage('cannot read both the key and the passphrase from standard input; put the passphrase in a file')
  const stdin = standardInput()
  const { parseKey } = await import('../lib/keys/capability.js')
  const { looksLikeWords } = await import('../lib/invite/words.js')
  if (stdin.isTTY) process.stderr.write('Drive key or invitation words: ')
  let bytes = Buffer.alloc(0)
  const parts = stdin[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>
  for (let wait: Promise<unknown> | undefined; ;) {
    const part = (await Promise.race([parts.next(), ...(wait ? [wait] : [])])) as
      IteratorResult<Buffer | string> | undefined
    if (!part || part.done) break
    const isEmptyLine = part.value.toString().trim() === ''
    bytes = Buffer.concat([bytes, Buffer.from(part.value)])
    if (bytes.length > MAX_INPUT_BYTES || !bytes.includes(0x0a)) continue
    if (isWhole(parseKey, bytes)) break
    // In a pipe, such a line may also be the start of an email that contains a key.
    if (stdin.isTTY && looksLikeWords(decodeText(bytes))) break
    // A terminal delivers input line by line, and the last line only when Enter is pressed.
    if (!stdin.isTTY) wait = sleep(REST_MS, undefined, { ref: false })
    else if (isEmptyLine) break
    else process.stderr.write('The key is incomplete. Enter the rest, or an empty line to cancel: ')
  }
  stdin.destroy()
  const text = decodeText(bytes).trim()
  if (text === '' || bytes.length > MAX_INPUT_BYTES)
    throw fail(
      'KEY_INVALID',
      'no key found on standard input; get the key by running `dfs key` on a device that has the drive',
    )
  return text
}

function isWhole(parseKey: (text: string) => unknown, bytes: Buffer): boolean {
  try {
    parseKey(decodeText(bytes))
    return true
  } catch (error) {
    if (!isDfsError(error)) throw error
    return false
  }
}
