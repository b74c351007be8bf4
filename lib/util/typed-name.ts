/** Compares names that people type or paste, such as those of devices and zones. */
import { INVISIBLE } from './text.js'

/** Composes accents, and removes invisible characters and extra spaces. */
export function cleanName(text: string): string {
  return text
    .replace(INVISIBLE, '')
    .normalize('NFC')
    .replace(/\p{Zs}+/gu, ' ')
    .trim()
}

/** Whether two names differ at most in case, spacing, or the encoding of their accents. */
export function isSameName(a: string, b: string): boolean {
  return cleanName(a).toLowerCase() === cleanName(b).toLowerCase()
}
