/**
 * One passphrase can have several encodings: an accent may be composed or decomposed, a file may be in UTF-16 or begin
 * with a byte-order mark, and a space may be non-breaking. New key files are sealed under a normalized form, so that
 * every variant opens them. The forms of older key files are in lib/migrations/passphrase-readings.ts.
 */
import { isUtf8 } from 'node:buffer'
import { earlierPassphraseForms } from '../migrations/passphrase-readings.js'
import { decodeText, INVISIBLE, isMisread } from '../util/text.js'

/** Returns the text of a passphrase, with \n between lines, or undefined if it has invalid bytes or control characters. */
export function passphraseText(given: Buffer): string | undefined {
  const decoded = decodeText(given)
  // The passphrase was cut at the byte 0x0a, which in big-endian UTF-16 leaves the zero byte of the line feed.
  const text = (given.at(-1) === 0 ? decoded.replace(/\ufffd$/, '') : decoded).replace(/\r\n?/g, '\n')
  // eslint-disable-next-line no-control-regex
  return isMisread(text) || /[\u0001-\u0008\u000b-\u001f\u007f]/.test(text) ? undefined : text
}

/**
 * The form under which a key file is sealed: UTF-8 in NFC, with plain spaces, no invisible characters, and no
 * surrounding white space. Anything that is not text, such as a random key, stays unchanged. Always returns a new buffer.
 */
export function normalPassphrase(given: Buffer): Buffer {
  // Most passphrases need no change. Skipping the decoding leaves no string copy in memory.
  if (isPlain(given)) return own(given)
  const text = passphraseText(given)
  if (text === undefined) return own(given)
  const normal = text
    .replace(INVISIBLE, '')
    .replace(/\p{Zs}/gu, ' ')
    .trim()
    .normalize('NFC')
  return normal === '' ? own(given) : own(Buffer.from(normal))
}

/** Each form that may open a key file, the likeliest first. The caller wipes them. */
export function passphraseForms(given: Buffer): Buffer[] {
  const normal = normalPassphrase(given)
  const forms = [
    normal,
    // A prompt, a command and standard input give only the first line.
    ...(hasSeveralLines(normal) ? [normalPassphrase(normal.subarray(0, normal.indexOf('\n')))] : []),
    ...earlierPassphraseForms(given),
  ]
  const distinct = forms.filter((form, i) => forms.findIndex((other) => other.equals(form)) === i)
  for (const form of forms) if (!distinct.includes(form)) form.fill(0)
  return distinct
}

/** Whether a normalized passphrase is text of more than one line. */
export function hasSeveralLines(normal: Buffer): boolean {
  return normal.indexOf('\n') > 0 && isUtf8(normal) && !normal.includes(0)
}

/** Printable ASCII without a space at either end. */
function isPlain(bytes: Buffer): boolean {
  return bytes.every((byte) => byte >= 0x20 && byte < 0x7f) && bytes[0] !== 0x20 && bytes.at(-1) !== 0x20
}

/** Copies into a buffer outside Node's shared pool. */
function own(bytes: Buffer): Buffer {
  const copy = Buffer.alloc(bytes.length)
  bytes.copy(copy)
  return copy
}
