/** A change is a range of ops in one log. Its id holds that range, so that nothing has to be stored. */
import { fail } from '../../errors.js'
import { authorOf } from './read-ops.js'

export const MAX_IDS = 1000

export interface OpRange {
  first: number
  last: number
  /** The history combines writes. One that is later than this op was not part of the change when it was listed. */
  lastWrite: number
}

export function changeId({ first, last, lastWrite }: OpRange): string {
  return [first, last, lastWrite].join('-')
}

/** Parses IDs with commas between them. Throws EINVAL. */
export function parseChangeIds(ids: string): OpRange[] {
  const all = new Set(ids.split(','))
  if (all.size > MAX_IDS) throw fail('EINVAL', `one undo can take at most ${MAX_IDS} changes`)
  return [...all].map(parseChangeId)
}

function parseChangeId(id: string): OpRange {
  const [first, last, lastWrite] = id.split('-').map(Number)
  if (/^\d{1,16}(-\d{1,16}){2}$/.test(id) && first <= last && last <= lastWrite) {
    if (authorOf(first) === authorOf(lastWrite)) return { first, last, lastWrite }
  }
  throw fail('EINVAL', `"${id}" is not the ID of a change`)
}
