/**
 * Support for arguments that are not valid UTF-8. Node replaces the invalid bytes with U+FFFD, but the kernel still has
 * the originals. Each such byte becomes a lone surrogate, U+DC80 to U+DCFF, as in Python (PEP 383). The resulting
 * string passes through the option parser and converts back to the same bytes.
 */
import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import type { Path } from '../lib/api.js'

/** Restores the arguments in `argv` that have lost bytes. Does nothing if /proc/self/cmdline cannot be read. */
export function restoreBytes(argv: string[]): void {
  if (!argv.some((argument) => argument.includes('\ufffd'))) return
  let all: Buffer
  try {
    all = readFileSync('/proc/self/cmdline')
  } catch {
    return
  }
  const given = splitAtNul(all)
  // Match from the end, because the command line also has Node's own options at the start.
  for (let i = 1; i <= Math.min(argv.length, given.length); i++) {
    const bytes = given.at(-i)!
    if (bytes.toString() === argv.at(-i)) argv[argv.length - i] = escaped(bytes)
  }
}

function splitAtNul(all: Buffer): Buffer[] {
  const parts: Buffer[] = []
  for (let at = 0; at < all.length;) {
    const nul = all.indexOf(0, at)
    const end = nul < 0 ? all.length : nul
    parts.push(all.subarray(at, end))
    at = end + 1
  }
  return parts
}

/** Decodes UTF-8, and turns each invalid byte into a lone surrogate. */
export function escaped(bytes: Buffer): string {
  let text = ''
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at]
    const length = lead < 0x80 ? 1 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4
    const character = bytes.subarray(at, at + length)
    if (character.length === length && isUtf8(character)) {
      text += character.toString()
      at += length
    } else {
      text += String.fromCharCode(0xdc00 + lead)
      at++
    }
  }
  return text
}

/** Returns a path as it was typed: a string, or a Buffer if it is not valid UTF-8. */
export function pathOf(argument: string): Path {
  // With the `u` flag, only lone surrogates match.
  if (!/[\udc80-\udcff]/u.test(argument)) return argument
  return Buffer.concat(
    [...argument].map((c) => (/^[\udc80-\udcff]$/u.test(c) ? Buffer.from([c.charCodeAt(0) - 0xdc00]) : Buffer.from(c))),
  )
}
