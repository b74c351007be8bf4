/** Converts between the bytes of a text file and its text, so that saving a file keeps its encoding and line endings. */

export interface Format {
  /** Browsers treat Latin-1 as Windows-1252, which extends it. */
  encoding: 'utf-8' | 'utf-16le' | 'utf-16be' | 'windows-1252'
  hasBom: boolean
  newline: '\n' | '\r\n'
}

export interface Decoded {
  /** Its lines end with \n. */
  text: string
  format: Format
}

export const ENCODING_NAMES = {
  'utf-8': 'UTF-8',
  'utf-16le': 'UTF-16',
  'utf-16be': 'UTF-16',
  'windows-1252': 'Latin-1',
}
const BOM = '\uFEFF'
const SAMPLE_BYTES = 8000

/** Returns undefined for a binary file. `isCut`: the bytes are only the start of the file. */
export function decode(bytes: Uint8Array, isCut: boolean): Decoded | undefined {
  const read = (encoding: Format['encoding'], fatal = false): string =>
    new TextDecoder(encoding, { fatal, ignoreBOM: true }).decode(bytes, { stream: isCut })
  let encoding: Format['encoding'] = utf16In(bytes.subarray(0, SAMPLE_BYTES)) ?? 'utf-8'
  let raw: string
  try {
    raw = read(encoding, encoding === 'utf-8')
  } catch {
    encoding = 'windows-1252'
    raw = read(encoding)
  }
  // A NUL marks a binary file, as in git and grep.
  if (raw.slice(0, SAMPLE_BYTES).includes('\0')) return undefined
  const hasBom = raw.startsWith(BOM)
  const newline = /\r?\n/.exec(raw)?.[0] === '\r\n' ? '\r\n' : '\n'
  return { text: raw.slice(hasBom ? 1 : 0).replace(/\r\n?/g, '\n'), format: { encoding, hasBom, newline } }
}

/** Without a byte order mark, UTF-16 is recognized by the zero in every other byte of Latin text. */
function utf16In(sample: Uint8Array): Format['encoding'] | undefined {
  if (sample[0] === 0xff && sample[1] === 0xfe) return 'utf-16le'
  if (sample[0] === 0xfe && sample[1] === 0xff) return 'utf-16be'
  const zeros = [0, 0]
  for (const [i, byte] of sample.entries()) if (byte === 0) zeros[i % 2]++
  if (Math.max(...zeros) < Math.max(2, sample.length / 4) || Math.min(...zeros) > sample.length / 100) return undefined
  return zeros[1] > zeros[0] ? 'utf-16le' : 'utf-16be'
}

/** Returns undefined if the encoding lacks a character of the text. */
export function encode({ text, format }: Decoded): Uint8Array<ArrayBuffer> | undefined {
  const raw = (format.hasBom ? BOM : '') + text.replaceAll('\n', format.newline)
  if (format.encoding === 'utf-8') return new TextEncoder().encode(raw)
  if (format.encoding === 'windows-1252') {
    const table = new TextDecoder('windows-1252').decode(Uint8Array.from({ length: 256 }, (_, byte) => byte))
    const codes = Array.from(raw, (char) => table.indexOf(char))
    return codes.includes(-1) ? undefined : Uint8Array.from(codes)
  }
  const units = new DataView(new ArrayBuffer(2 * raw.length))
  for (let i = 0; i < raw.length; i++) units.setUint16(2 * i, raw.charCodeAt(i), format.encoding === 'utf-16le')
  return new Uint8Array(units.buffer)
}
