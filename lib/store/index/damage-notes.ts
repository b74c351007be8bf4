/** Reads the notes of damage to a store (lib/faults/damage-file.ts). */
import type { IndexDamage } from '../../api.js'
import { notesOf, saveNotes, type Note, type NoteKind } from '../../faults/damage-file.js'
import { countAffected, isCountKnown, lostRowsOf, type Index } from './lost-rows.js'

export { addNotes, DAMAGE_SUFFIX, type NoteKind } from '../../faults/damage-file.js'

/** What a user can do about an index that cannot be read. */
export const DAMAGE_ADVICE =
  'run dfs repair, which keeps what is intact, and gets the rest from your other devices if one is running'

/** Damage that is over is shown for this long. */
const SHOWN_MS = 7 * 86_400_000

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
    ...(pages('keys') > 0 && { wasKeyFileCorrected: true as const }),
    ...(lost && {
      unrepaired: {
        ...(isCountKnown(lost) && { files: countAffected(lost) }),
        hasPeers: lost.hasPeers,
        ...(lost.lacksOrder && { lacksOrder: lost.lacksOrder }),
      },
    }),
  }
  return Object.values(damage).flat().some(Boolean) ? damage : undefined
}

/** Changes whenever damage is noted. */
export function countNotes(index: string): number {
  return notesOf(index).length
}

/** The time of the last rebuild in seconds, or 0. */
export function lastRebuildSec(index: string): number {
  return Number(notesOf(index).findLast(([, kind]) => kind === 'rebuilt')?.[0] ?? 0)
}

export function hasNote(index: string, kind: NoteKind): boolean {
  return notesOf(index).some(([sec, what]) => what === kind && Number(sec) * 1000 > Date.now() - SHOWN_MS)
}

export function isKnownDamaged(index: string): boolean {
  return notesOf(index).some(isOpenNote)
}

/** Call it when the index has been replaced, or has passed a check of all its pages. It also drops notes of `kinds`. */
export function forgetDamagedPages(index: string, ...kinds: NoteKind[]): void {
  const notes = notesOf(index)
  const kept = notes.filter(
    (note) => !isOpenNote(note) && !kinds.includes(note[1]) && Number(note[0]) * 1000 > Date.now() - SHOWN_MS,
  )
  if (kept.length < notes.length) saveNotes(index, kept)
}
