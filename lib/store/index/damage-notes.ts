/**
 * Damage to the index is noted in a file beside it. A line has a time in seconds, a kind and a page number. The VFS
 * writes most of them (mount/native/page-vfs.c).
 */
import { existsSync, readFileSync } from 'node:fs'
import type { IndexDamage } from '../../api.js'
import { rmSync, writeFileSync } from '../../util/store-fs.js'
import { countAffected, lostRowsOf, type Index } from './lost-rows.js'

export const DAMAGE_SUFFIX = '-damage'
/** What a user can do about an index that cannot be read. */
export const DAMAGE_ADVICE =
  'run dfs repair, which keeps what is intact, and gets the rest from your other devices if one is running'

/** Damage that is over is shown for this long. */
const SHOWN_MS = 7 * 86_400_000

/** docs/internals/formats.md, "Page checksums", explains them. */
export type NoteKind = 'corrected' | 'damaged' | 'asked' | 'lost' | 'rebuilt' | 'history' | 'settings' | 'changes'
type Note = [sec: string, kind: NoteKind, page: string]

/** The notes that make the next open rebuild the index. */
const isOpenNote = ([, kind]: Note): boolean => kind === 'damaged' || kind === 'asked'

/** Returns undefined if there is none. */
export function indexDamageOf(db: Index & { path: string }, nowMs: number): IndexDamage | undefined {
  const notes = notesOf(db.path)
  const pages = (kind: NoteKind, sinceMs = nowMs - SHOWN_MS): number =>
    new Set(notes.filter(([sec, what]) => what === kind && Number(sec) * 1000 > sinceMs).map((note) => note[2])).size
  const lost = lostRowsOf(db)
  const damage = {
    damagedPages: pages('damaged', 0),
    correctedPages: pages('corrected'),
    hasLostCommits: pages('lost') > 0,
    wasRebuilt: pages('rebuilt') > 0,
    losses: (['history', 'settings', 'changes'] as const).filter((kind) => pages(kind) > 0),
    ...(lost && { unrepaired: { files: countAffected(lost), hasPeers: lost.hasPeers } }),
  }
  return Object.values(damage).flat().some(Boolean) ? damage : undefined
}

/** Changes whenever damage is noted. */
export function countNotes(index: string): number {
  return notesOf(index).length
}

export function hasNote(index: string, kind: NoteKind): boolean {
  return notesOf(index).some(([sec, what]) => what === kind && Number(sec) * 1000 > Date.now() - SHOWN_MS)
}

export function isKnownDamaged(index: string): boolean {
  return notesOf(index).some(isOpenNote)
}

export function addNotes(index: string, ...kinds: NoteKind[]): void {
  save(index, [...notesOf(index), ...kinds.map((kind): Note => [String(Math.floor(Date.now() / 1000)), kind, '0'])])
}

/** Call it when the index has been replaced, or has passed a check of all its pages. It also drops notes of `kinds`. */
export function forgetDamagedPages(index: string, ...kinds: NoteKind[]): void {
  const notes = notesOf(index)
  const kept = notes.filter(
    (note) => !isOpenNote(note) && !kinds.includes(note[1]) && Number(note[0]) * 1000 > Date.now() - SHOWN_MS,
  )
  if (kept.length < notes.length) save(index, kept)
}

function notesOf(index: string): Note[] {
  const path = index + DAMAGE_SUFFIX
  const lines = existsSync(path) ? readFileSync(path, 'latin1').split('\n').filter(Boolean) : []
  return lines.map((line) => line.split(' ') as Note)
}

function save(index: string, notes: Note[]): void {
  const path = index + DAMAGE_SUFFIX
  if (notes.length === 0) rmSync(path, { force: true })
  else writeFileSync(path, notes.map((note) => `${note.join(' ')}\n`).join(''), { mode: 0o600 })
}
