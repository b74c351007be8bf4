/** The names of conflict copies: `name (conflict, DEVICE, DATE).ext`. */
import { MAX_NAME_BYTES } from '../limits.js'

/** What is longer is part of the name. */
const MAX_EXTENSION_BYTES = 32
const OPENING_PARENTHESIS = 0x28
/** The last second of the year 9999: what no date has is written as the nearest one that has. */
const MAX_SEC = 253_402_300_799

/** The first that is not taken. A copy's copy is called after the file. `sec`: since 1970. */
export function conflictName(name: Buffer, device: string, sec: number, isTaken: (name: Buffer) => boolean, maxBytes = MAX_NAME_BYTES): Buffer {
  const date = new Date(Math.min(Math.max(sec, 0), MAX_SEC) * 1000).toISOString().slice(0, 10)
  return markedName(name, `conflict, ${authorMark(device)}, ${date}`, isTaken, maxBytes)
}

/** Whether a conflict copy has this device in its name. */
export function isNamedAfter(name: Buffer, device: string): boolean {
  return name.includes(` (conflict, ${authorMark(device)}, `, 0, 'latin1')
}

function authorMark(device: string): string {
  return Buffer.from((device || 'unknown').replace(/[/\0()]/g, '-')).toString('latin1')
}

/** The first of `name (MARK).ext`, `name (MARK 2).ext` and so on that is not taken. `mark` is in latin1. */
export function markedName(name: Buffer, mark: string, isTaken: (name: Buffer) => boolean, maxBytes = MAX_NAME_BYTES): Buffer {
  const { stem, ext } = parts(name)
  for (let n = 1; ; n++) {
    const tail = ` (${mark}${n > 1 ? ` ${n}` : ''})${ext}`
    const whole = Buffer.concat([cutUtf8(Buffer.from(stem, 'latin1'), maxBytes - tail.length), Buffer.from(tail, 'latin1')])
    if (!isTaken(whole)) return whole
  }
}

/** The name without the mark of a conflict copy. */
export function plainName(name: Buffer): Buffer {
  return Buffer.from(name.toString('latin1').replace(/ \(conflict, [^()]*\)/, ''), 'latin1')
}

export function isConflictName(name: Buffer): boolean {
  return name.includes(OPENING_PARENTHESIS) && plainName(name).length < name.length
}

/** As latin1: bytes stay what they are. */
function parts(name: Buffer): { stem: string; ext: string } {
  const plain = plainName(name).toString('latin1')
  const dot = plain.lastIndexOf('.')
  const hasExtension = dot > 0 && plain.length - dot <= MAX_EXTENSION_BYTES
  return hasExtension ? { stem: plain.slice(0, dot), ext: plain.slice(dot) } : { stem: plain, ext: '' }
}

/** Not within a character. */
function cutUtf8(name: Buffer, max: number): Buffer {
  if (name.length <= max) return name
  let end = max
  while (end > 0 && (name[end]! & 0xc0) === 0x80) end--
  return name.subarray(0, end)
}
