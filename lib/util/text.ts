/** Turns the files and the input that people write into text. */
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'

/**
 * Invisible characters that come along when text is copied: zero-width characters, direction marks and soft hyphens.
 */
export const INVISIBLE = /[\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060-\u2064\u2066-\u2069\ufeff]/g

/** Completes a message about a value for which `isMisread` holds. */
export const NOT_UTF8 = 'is not valid UTF-8 text; save the file as UTF-8'

/**
 * "Decode" of the WHATWG Encoding Standard: a byte-order mark selects UTF-8 or UTF-16 and is removed, and all else is
 * UTF-8. Invalid bytes become U+FFFD, so check the values that you use with `isMisread`.
 */
export function decodeText(bytes: Uint8Array): string {
  return legacyHookDecode(bytes)
}

/** Whether decoded text comes from invalid bytes, or has a NUL, as UTF-16 without a byte-order mark does. */
export function isMisread(text: string): boolean {
  return text.includes('\ufffd') || text.includes('\0')
}
