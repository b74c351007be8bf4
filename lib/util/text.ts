/**
 * Decodes text files in the encodings that people save them in. Windows and PowerShell write UTF-16 and byte-order
 * marks, and older editors write Windows-1252.
 */
import { isUtf8 } from 'node:buffer'

/**
 * Invisible characters that come along when text is copied: zero-width characters, direction marks and soft hyphens.
 */
export const INVISIBLE = /[\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060-\u2064\u2066-\u2069\ufeff]/g

/** Returns the text without its byte-order mark. UTF-16 is detected by that mark, or by a zero in every other byte. */
export function decodeText(bytes: Uint8Array): string {
  const [first, second] = bytes
  if (first === 0xff && second === 0xfe) return decode('utf-16le', bytes)
  if (first === 0xfe && second === 0xff) return decode('utf-16be', bytes)
  const pairs = bytes.length >> 1
  const zeros = [0, 0]
  for (let i = 0; i < 2 * pairs; i++) if (bytes[i] === 0) zeros[i & 1]++
  if (pairs > 0 && zeros[0] === 0 && zeros[1] > pairs / 2) return decode('utf-16le', bytes)
  if (pairs > 0 && zeros[1] === 0 && zeros[0] > pairs / 2) return decode('utf-16be', bytes)
  return decode(isUtf8(bytes) ? 'utf-8' : 'windows-1252', bytes)
}

function decode(encoding: string, bytes: Uint8Array): string {
  // A UTF-16 line that was cut at its line feed has only one byte of that character.
  const whole = encoding.startsWith('utf-16') ? bytes.subarray(0, bytes.length & ~1) : bytes
  return new TextDecoder(encoding).decode(whole)
}
