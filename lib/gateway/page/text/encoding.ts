/** Converts between the bytes of a text file and its text, so that saving a file keeps its encoding and line endings. */
import { getBOMEncoding, legacyHookDecode } from '@exodus/bytes/encoding-browser.js'
import { withEndingsOf } from './line-endings.js'

export interface Format {
  encoding: 'utf-8' | 'utf-16le' | 'utf-16be'
  hasBom: boolean
  newline: '\n' | '\r\n'
}

export interface Decoded {
  /** Its lines end with \n. */
  text: string
  format: Format
  /** The text as it was read, if it has several kinds of line endings. */
  mixed?: string | undefined
}

export interface DecodedFile extends Decoded {
  /** False if the file has bytes that its encoding does not allow. The text lacks them, so it must not be saved. */
  isValid: boolean
  /** The encoding that the user has chosen for reading it. */
  convertedFrom?: string | undefined
}

export const ENCODING_NAMES = { 'utf-8': 'UTF-8', 'utf-16le': 'UTF-16', 'utf-16be': 'UTF-16' }
const BOM = '\uFEFF'
const SAMPLE_CHARS = 8000

/**
 * A byte-order mark selects the encoding, which is UTF-8 otherwise. Returns undefined for a binary file. `isCut`: the
 * bytes are only the start of the file, and may end within a character.
 */
export function decode(bytes: Uint8Array, isCut: boolean): DecodedFile | undefined {
  const whole = legacyHookDecode(bytes)
  const raw = isCut ? whole.replace(/\uFFFD$/, '') : whole
  // A NUL marks a binary file, as in git and grep.
  if (raw.slice(0, SAMPLE_CHARS).includes('\0')) return undefined
  const marked = getBOMEncoding(bytes)
  const lines = linesOf(raw)
  const format: Format = { encoding: marked ?? 'utf-8', hasBom: marked !== null, newline: lines.newline }
  const again = bytesOf(raw, format)
  const isValid = (isCut || again.length === bytes.length) && again.every((byte, i) => byte === bytes[i])
  return { text: lines.text, mixed: lines.mixed, format, isValid }
}

/** As `decode`, with an encoding that the user has chosen. Its format is UTF-8. */
export function convert(bytes: Uint8Array, isCut: boolean, label: string): DecodedFile {
  const { newline, ...lines } = linesOf(new TextDecoder(label).decode(bytes, { stream: isCut }))
  const format: Format = { encoding: 'utf-8', hasBom: false, newline }
  return { ...lines, format, isValid: !lines.text.includes('\uFFFD'), convertedFrom: label }
}

function linesOf(raw: string): Pick<DecodedFile, 'text' | 'mixed'> & Pick<Format, 'newline'> {
  const newline = /\r?\n/.exec(raw)?.[0] === '\r\n' ? '\r\n' : '\n'
  const text = raw.replace(/\r\n?/g, '\n')
  return { text, newline, mixed: text.replaceAll('\n', newline) === raw ? undefined : raw }
}

export function encode({ text, format, mixed }: Decoded): Uint8Array<ArrayBuffer> {
  return bytesOf(mixed ? withEndingsOf(mixed, text, format.newline) : text.replaceAll('\n', format.newline), format)
}

function bytesOf(text: string, { encoding, hasBom }: Format): Uint8Array<ArrayBuffer> {
  const raw = hasBom ? BOM + text : text
  if (encoding === 'utf-8') return new TextEncoder().encode(raw)
  const units = new DataView(new ArrayBuffer(2 * raw.length))
  for (let i = 0; i < raw.length; i++) units.setUint16(2 * i, raw.charCodeAt(i), encoding === 'utf-16le')
  return new Uint8Array(units.buffer)
}
