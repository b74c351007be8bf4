/** Makes a folder exactly what it was, after showing what that takes. */
import { call } from './api.js'
import { mayEndLinks } from './ending-links.js'
import { dayAndTime, plural } from './format.js'
import { announce } from './notices.js'
import { nameOf, pathArg } from './places.js'
import { choose } from './questions.js'
import { goTo } from './route.js'

const MAX_NAMED = 10

interface Report {
  files: number
  directories: number
  rewind: { moved: number; removed: number; removedPaths: string[]; undoMs: number }
}

/** Returns false if the user cancels. */
export async function rewind(place: string, atMs: number): Promise<boolean> {
  const restore = (toMs: number, dryRun = false): Promise<Report> =>
    call('restore', { ...pathArg(place), atMs: toMs, exact: true, dryRun })
  const { files, directories, rewind: plan } = await restore(atMs, true)
  const named = plan.removedPaths.slice(0, MAX_NAMED).join(', ') + (plan.removedPaths.length > MAX_NAMED ? ', …' : '')
  const text = [
    `The folder becomes exactly what it was (${dayAndTime(atMs)}).`,
    `This restores ${plural(files + directories, 'item')}, and moves ${plan.moved} back.`,
    plan.removed > 0 ? `It moves ${plural(plan.removed, 'newer item')} to the trash: ${named}` : '',
  ]
  const what = `“${nameOf(place) || 'All files'}”`
  if (!(await choose(`Rewind ${what}?`, text.join(' ').trim(), ['Rewind']))) return false
  if (plan.moved + plan.removed > 0 && !(await mayEndLinks([place], 'Rewind', false))) return false
  const { undoMs } = (await restore(atMs)).rewind
  goTo({ place })
  // Its plan shows any work that was done meanwhile.
  announce({ text: `Rewound ${what}.`, isLasting: true, undo: () => rewind(place, undoMs) })
  return true
}
