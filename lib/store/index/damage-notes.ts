/**
 * Damage to the index is noted in a file beside it. A line has a time in seconds, a kind and a page number. The VFS
 * writes most of them (mount/native/page-vfs.c).
 */
import { existsSync, readFileSync } from 'node:fs'
import type { IndexDamage } from '../../api.js'
import { rmSync, writeFileSync } from '../../util/store-fs.js'

export const DAMAGE_SUFFIX = '-damage'
/** What a user can do about an index that cannot be read. */
export const DAMAGE_ADVICE =
  'keep this store, and get the files from another device with dfs --store NEW join WORDS, or from a backup'

/** Damage that is over is shown for this long. */
const SHOWN_MS = 7 * 86_400_000

type Note = [sec: string, kind: string, page: string]

/** Returns undefined if there is none. */
export function indexDamageOf(index: string, nowMs: number): IndexDamage | undefined {
  const notes = notesOf(index)
  const pages = (kind: string, sinceMs: number): number =>
    new Set(notes.filter(([sec, what]) => what === kind && Number(sec) * 1000 > sinceMs).map((note) => note[2])).size
  const damage = {
    damagedPages: pages('damaged', 0),
    correctedPages: pages('corrected', nowMs - SHOWN_MS),
    hasLostCommits: pages('lost', nowMs - SHOWN_MS) > 0,
  }
  return Object.values(damage).some(Boolean) ? damage : undefined
}

/** Changes whenever damage is noted. */
export function countNotes(index: string): number {
  return notesOf(index).length
}

export function noteLostCommits(index: string): void {
  save(index, [...notesOf(index), [String(Math.floor(Date.now() / 1000)), 'lost', '0']])
}

/** Call it when the index has been replaced, or has passed a check of all its pages. */
export function forgetDamagedPages(index: string): void {
  const notes = notesOf(index)
  const kept = notes.filter(([sec, kind]) => kind !== 'damaged' && Number(sec) * 1000 > Date.now() - SHOWN_MS)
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
