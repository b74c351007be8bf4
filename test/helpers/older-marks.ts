import { isBased } from '../../lib/log/ops.js'
import type { BasisNotes } from '../../lib/tree/basis-notes.js'

export type Mark = 'saves' | 'merge-2' | 'merge-3'

/** Makes a device write ops with only some marks, like those in the stored logs of earlier releases. */
export function limitMarks(notes: BasisNotes, writes: (mark: Mark) => boolean): void {
  const [add, addRules] = [notes.add.bind(notes), notes.addRules.bind(notes)]
  const removalBefore = notes.removalBefore.bind(notes)
  notes.add = (op, id) => {
    if (writes('saves')) add(op, id)
    if (!isBased(op) || !op.basis) return
    if (!writes('saves')) op.basis = undefined
    else if (!writes('merge-2')) delete op.basis.isRevised
  }
  notes.addRules = (op) => (writes('merge-3') ? addRules(op) : undefined)
  notes.removalBefore = (op) => (writes('merge-3') ? removalBefore(op) : 0)
}
