/**
 * Relates other steps of the history to a recorded save (lib/tree/save-recorder.ts). A save states which file it has
 * replaced, but its program may also make a backup, and remove that afterwards.
 */
import type { SavingOp } from '../tree/history-facts.js'
import { INO_HIGH } from '../tree/inode.js'
import { SAVE_GAP_SECONDS } from '../tree/save-recorder.js'

export const SAVE_GAP_MS = SAVE_GAP_SECONDS * 1000

export interface Act {
  op: number
  tMs: number
}

/** `replaced`: the old version was removed to make room. `backup`: it was removed once the new one had its name. */
export type RoleInSave = 'replaced' | 'backup'

export function isSameDevice(a: Pick<Act, 'op'>, b: Pick<Act, 'op'>): boolean {
  return Math.floor(a.op / INO_HIGH) === Math.floor(b.op / INO_HIGH)
}

/** Whether two steps are close enough to be part of one save. */
export function areTogether(a: Act, b: Act): boolean {
  return isSameDevice(a, b) && Math.abs(a.tMs - b.tMs) <= SAVE_GAP_MS
}

/** `saves` have replaced the file that `removal` removes. Undefined if the removal is no part of any of them. */
export function roleOf(removal: Act, saves: readonly SavingOp[]): RoleInSave | undefined {
  const save = saves.find((one) => areTogether(one, removal))
  return save && (removal.op < save.op ? 'replaced' : 'backup')
}
