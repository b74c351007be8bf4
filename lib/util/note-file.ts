/**
 * Small files that a failing daemon leaves for its successor. They are padded and overwritten in place, so that
 * updating them works on a full disk. They are not synced, and readers have to cope with any content.
 */
import { closeSync, constants, fstatSync, readFileSync, writeSync } from 'node:fs'
import { openSync } from './store-fs.js'

/** Returns '' if the file cannot be read. */
export function readNote(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

/** Replaces the content. A missing file is created only if `reservedBytes` is given. Never throws. */
export function writeNote(path: string, text: string, reservedBytes = 0): void {
  try {
    const fd = openSync(path, constants.O_WRONLY | constants.O_NOFOLLOW | (reservedBytes && constants.O_CREAT), 0o600)
    try {
      const bytes = Buffer.alloc(Math.max(Buffer.byteLength(text), reservedBytes, fstatSync(fd).size), ' ')
      bytes.write(text)
      writeSync(fd, bytes)
    } finally {
      closeSync(fd)
    }
  } catch {
    // The drive works without its notes.
  }
}
