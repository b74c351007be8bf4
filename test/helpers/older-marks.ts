import { isBased } from '../../lib/log/ops.js'
import type { BasisNotes } from '../../lib/tree/basis-notes.js'

export type Mark = 'saves' | 'merge-2' | 'merge-3' | 'merge-4'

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
  notes.addRules = (op) => {
    if (writes('merge-3')) addRules(op)
    if (isBased(op) && op.rules && !writes('merge-4')) op.rules = op.rules.revives ? { revives: op.rules.revives } : {}
  }
  notes.removalBefore = (op) => (writes('merge-3') ? removalBefore(op) : 0)
}
