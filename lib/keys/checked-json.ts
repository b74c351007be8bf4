/** A JSON object whose last field is a checksum of the text before it, which also corrects one flipped bit. */
import { createHash } from 'node:crypto'
import { flipUntil, MAX_CORRECTED_BYTES } from '../util/flip-until.js'

const START = ',\n  "checksum": "'
const END = '"\n}\n'
const DIGITS = 32
const TRAILER_BYTES = START.length + DIGITS + END.length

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
