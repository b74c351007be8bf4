/** A JSON object whose last field is a checksum of the text before it, which also corrects one flipped bit. */
import { createHash } from 'node:crypto'

const START = ',\n  "checksum": "'
const END = '"\n}\n'
const DIGITS = 32
const TRAILER_BYTES = START.length + DIGITS + END.length
/** Correcting a bit takes time in proportion to the square of the size. */
const MAX_CORRECTED_BYTES = 16 << 10

/** `unchecked`: the text does not end with a checksum. */
export type Checked = { state: 'intact' | 'corrected' | 'unchecked'; text: string } | { state: 'damaged' }

/** `value` must have at least one field. */
export function withChecksum(value: object): Buffer {
  const body = Buffer.from(JSON.stringify(value, null, 2).slice(0, -'\n}'.length))
  return Buffer.concat([body, trailerOf(body)])
}

/** The text that it returns has no checksum. */
export function checkJson(bytes: Buffer): Checked {
  const [body, trailer] = [Buffer.from(bytes.subarray(0, -TRAILER_BYTES)), bytes.subarray(-TRAILER_BYTES)]
  const whole = (state: 'intact' | 'corrected'): Checked => ({ state, text: `${body.toString()}\n}` })
  const expected = trailerOf(body)
  if (expected.equals(trailer)) return whole('intact')
  if (flipUntil(expected, () => expected.equals(trailer))) return whole('corrected')
  const text = trailer.toString('latin1')
  if (!text.startsWith(START) || !text.endsWith(END)) return { state: 'unchecked', text: bytes.toString() }
  const isCorrected = body.length <= MAX_CORRECTED_BYTES && flipUntil(body, () => trailerOf(body).equals(trailer))
  return isCorrected ? whole('corrected') : { state: 'damaged' }
}

function trailerOf(body: Buffer): Buffer {
  return Buffer.from(START + createHash('sha256').update(body).digest('hex').slice(0, DIGITS) + END)
}

/** Flips one bit at a time, and leaves it flipped if `fits` accepts the result. */
function flipUntil(bytes: Buffer, fits: () => boolean): boolean {
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    bytes[bit >> 3] ^= 1 << (bit & 7)
    if (fits()) return true
    bytes[bit >> 3] ^= 1 << (bit & 7)
  }
  return false
}
