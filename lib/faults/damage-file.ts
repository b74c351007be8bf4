/**
 * Damage is noted in a file beside the index. A line has a time in seconds, a kind and a page number. The VFS
 * writes most of them (mount/native/page-vfs.c).
 */
import { existsSync, readFileSync } from 'node:fs'
import { rmSync, writeFileSync } from '../util/store-fs.js'

export const DAMAGE_SUFFIX = '-damage'

/** docs/internals/formats.md, "Page checksums", explains them. */
export type NoteKind =
  'corrected' | 'damaged' | 'asked' | 'lost' | 'rebuilt' | 'history' | 'settings' | 'changes' | 'keys'
export type Note = [sec: string, kind: NoteKind, page: string]

export function addNotes(index: string, ...kinds: NoteKind[]): void {
  saveNotes(index, [
    ...notesOf(index),
    ...kinds.map((kind): Note => [String(Math.floor(Date.now() / 1000)), kind, '0']),
  ])
}

export function notesOf(index: string): Note[] {
  const path = index + DAMAGE_SUFFIX
  const lines = existsSync(path) ? readFileSync(path, 'latin1').split('\n').filter(Boolean) : []
  return lines.map((line) => line.split(' ') as Note)
}

export function saveNotes(index: string, notes: Note[]): void {
  const path = index + DAMAGE_SUFFIX
  if (notes.length === 0) rmSync(path, { force: true })
  else writeFileSync(path, notes.map((note) => `${note.join(' ')}\n`).join(''), { mode: 0o600 })
}
