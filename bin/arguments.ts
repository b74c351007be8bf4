/**
 * Arguments whose bytes are not UTF-8. Node puts U+FFFD in place of such bytes, and what they were is lost; the kernel has them
 * still. Here each such byte becomes a lone surrogate, U+DC80 to U+DCFF, as Python does it (PEP 383): text that goes through the
 * parser of options, and turns back into the same bytes.
 */
import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import type { Path } from '../lib/api.js'

/** Replaces what is in `argv` where that has lost something. Leaves all as it is where the system does not tell. */
export function restoreBytes(argv: string[]): void {
  if (!argv.some((argument) => argument.includes('\ufffd'))) return
  let all: Buffer
  try {
    all = readFileSync('/proc/self/cmdline')
  } catch {
    return
  }
  const given = splitAtNul(all)
  // Before the first are node's own options.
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

/** UTF-8 as text, each other byte as a lone surrogate. */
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

/** A path as it was typed: bytes where it is not UTF-8. */
export function pathOf(argument: string): Path {
  // With this flag only those that are alone match.
  if (!/[\udc80-\udcff]/u.test(argument)) return argument
  return Buffer.concat(
    [...argument].map((c) => (/^[\udc80-\udcff]$/u.test(c) ? Buffer.from([c.charCodeAt(0) - 0xdc00]) : Buffer.from(c))),
  )
}
