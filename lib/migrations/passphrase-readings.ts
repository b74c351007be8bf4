/**
 * The bytes under which releases up to 1.2 sealed a key file, given the same passphrase.
 *
 * Release c1b247c used the bytes as given. The others normalized the text, after guessing its encoding: UTF-16 even
 * without a byte-order mark, and Windows-1252 for all that was not UTF-8. Some versions of Node, such as 20.18.3 and
 * later 20.x, decode Windows-1252 as Latin-1, and the key file does not say which one sealed it.
 *
 * This file is frozen. It shares no code with today's reading, and does not use TextDecoder.
 */
import { isUtf8 } from 'node:buffer'

/** The characters of the bytes 0x80 to 0x9f in Windows-1252. All other bytes are as in Latin-1. */
const WINDOWS_1252 =
  '\u20ac\u0081\u201a\u0192\u201e\u2026\u2020\u2021\u02c6\u2030\u0160\u2039\u0152\u008d\u017d\u008f' +
  '\u0090\u2018\u2019\u201c\u201d\u2022\u2013\u2014\u02dc\u2122\u0161\u203a\u0153\u009d\u017e\u0178'
// eslint-disable-next-line no-control-regex
const CONTROL = /[\u0000-\u0008\u000b-\u001f\u007f]/
const INVISIBLE = /[\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060-\u2064\u2066-\u2069\ufeff]/g
const SPACES = /[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]/g
const BYTE_ORDER_MARK = Buffer.from([0xef, 0xbb, 0xbf])

/**
 * Returns every form that an earlier release tried for this passphrase, the likeliest first. Some may be equal. Each is
 * a new buffer, which the caller wipes.
 */
export function earlierPassphraseForms(given: Buffer): Buffer[] {
  const normals = readingsOf(given).map((text) => normalized(text) ?? Buffer.from(given))
  return [...normals, Buffer.from(given), ...normals.flatMap(otherSpellings)]
}

/** The forms of a passphrase that was set from another source than the one that it comes from now. */
function otherSpellings(normal: Buffer): Buffer[] {
  const forms = [Buffer.from(normal.toString().normalize('NFD')), Buffer.concat([BYTE_ORDER_MARK, normal])]
  const end = normal.indexOf('\n')
  if (end <= 0 || !isUtf8(normal) || normal.includes(0)) return forms
  const firstLine = normal.subarray(0, end)
  return [...forms, normalized(firstLine.toString()) ?? Buffer.from(firstLine)]
}

/** Returns undefined for binary data and for blank text, whose bytes were used as given. */
function normalized(text: string): Buffer | undefined {
  const lines = text.replace(/\r\n?/g, '\n')
  if (CONTROL.test(lines)) return undefined
  const normal = lines.replace(INVISIBLE, '').replace(SPACES, ' ').trim().normalize('NFC')
  return normal === '' ? undefined : Buffer.from(normal)
}

/** The text of the bytes on each version of Node. */
function readingsOf(bytes: Buffer): string[] {
  const order = utf16OrderOf(bytes)
  if (order) {
    const units = Buffer.from(bytes.subarray(0, bytes.length & ~1))
    const text = (order === 'big-endian' ? units.swap16() : units).toString('utf16le')
    units.fill(0)
    return [text.replace(/\p{Surrogate}/gu, '\ufffd')]
  }
  if (isUtf8(bytes)) return [bytes.toString()]
  const latin1 = bytes.toString('latin1')
  return [latin1.replace(/[\u0080-\u009f]/g, (character) => WINDOWS_1252[character.charCodeAt(0) - 0x80]), latin1]
}

function utf16OrderOf(bytes: Buffer): 'little-endian' | 'big-endian' | undefined {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return 'little-endian'
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return 'big-endian'
  const pairs = bytes.length >> 1
  const zeros = [0, 0]
  for (let i = 0; i < 2 * pairs; i++) if (bytes[i] === 0) zeros[i & 1]++
  if (zeros[0] === 0 && zeros[1] > pairs / 2) return 'little-endian'
  if (zeros[1] === 0 && zeros[0] > pairs / 2) return 'big-endian'
  return undefined
}
