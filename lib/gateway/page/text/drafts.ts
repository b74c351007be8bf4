/**
 * Unsaved changes, by the place of their file. They outlast the editor, because the Back button closes it without asking,
 * and they follow their file when it is renamed.
 */
import { ask, call, get, hasStatus, queryOf } from '../api.js'
import { underFreeName } from '../free-name.js'
import { mayLose } from '../losing.js'
import { announce, notify } from '../notices.js'
import { nameOf, parentOf, pathArg, urlOf } from '../places.js'
import { choose } from '../questions.js'
import { goTo } from '../route.js'
import { followed, type Trail } from '../trail.js'
import { encode } from './encoding.js'
import { etagIn, readText, type TextFile } from './read-text.js'

const AS_COPY = 'Save my version as a copy'
const OVERWRITE = 'Replace the other version'

/** The file from which a draft was made. */
export interface Origin {
  trail: Trail
  /** Not everybody may be able to read it. */
  isPrivate: boolean
}

export interface Draft extends Origin {
  /** The version that the changes are based on. */
  base: TextFile
  text: string
  /** Removes the notice that reminds the user of it. */
  withdraw?: () => void
}

/** Only drafts with unsaved changes. */
export const drafts = new Set<Draft>()

window.addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.preventDefault()
})

export async function originAt(place: string, signal: AbortSignal): Promise<Origin> {
  const [trail, { type, mode }] = await Promise.all([
    followed({ place }, signal),
    get<{ type: string; mode: number }>(queryOf('stat', pathArg(place)), signal),
  ])
  return { trail, isPrivate: type !== 'file' || (mode & 0o004) === 0 }
}

export function draftAt(place: string): Draft | undefined {
  return [...drafts].find(({ trail }) => trail.place === place)
}

export async function followDrafts(signal: AbortSignal): Promise<void> {
  for (const draft of drafts) draft.trail = await followed(draft.trail, signal)
}

/** Shows a notice that leads back to a draft whose editor has been closed. */
export function remindOf(draft: Draft): void {
  const run = async (): Promise<boolean> => {
    const { place } = (draft.trail = await followed(draft.trail))
    if (await currentAt(place)) goTo({ place: parentOf(place), view: place })
    else return (await save(draft)) !== 'canceled'
    return true
  }
  const text = `Your changes to “${nameOf(draft.trail.place)}” are not saved.`
  draft.withdraw = announce({ text, isLasting: true, action: { text: 'Continue', run } })
}

/** Never replaces someone else's change without asking. */
export async function save(draft: Draft): Promise<'saved' | 'copied' | 'canceled'> {
  const { text, base } = draft
  const bytes = encode({ ...base, text })
  // Programs that have the file open, on any device, would go on writing to one that has been replaced.
  const put = (place: string, condition: Record<string, string>): Promise<Response> =>
    ask('PUT', `${urlOf(place)}?inPlace=true&parents=true`, new Blob([bytes]), condition)
  const create = async (place: string): Promise<Response> => {
    if (!draft.isPrivate) return put(place, { 'if-none-match': '*' })
    // The text must never be in a file that others can open, and a file that is replaced passes on its mode.
    await ask('PUT', `${urlOf(place)}?parents=true`, new Blob(), { 'if-none-match': '*' })
    await call('chmod', { ...pathArg(place), mode: 0o600 })
    return ask('PUT', urlOf(place), new Blob([bytes]))
  }
  const { place } = (draft.trail = await followed(draft.trail))
  const name = nameOf(place)
  // The ETag also changes with the name, and with an earlier save whose answer was lost.
  const now = await currentAt(place)
  const isUnchanged = now && !now.isCut && [base.bytes, bytes].some((known) => isSame(known, now.bytes))
  let answer = isUnchanged ? await unless(412, put(place, { 'if-match': now.etag })) : undefined
  if (!answer) {
    const problem = `“${name}” was changed or deleted while you were editing it.`
    const choice = await choose('The file has changed', problem, [AS_COPY, OVERWRITE])
    if (choice === AS_COPY) {
      const copy = await underFreeName(place, create)
      notify(`Saved your version as “${nameOf(copy)}”.`)
      // The user may have typed while the request was running.
      if (draft.text !== text) return 'canceled'
      drafts.delete(draft)
      return 'copied'
    }
    if (!choice || !(await mayLose('Replace'))) return 'canceled'
    answer = (now ? undefined : await unless(412, create(place))) ?? (await put(place, {}))
  }
  draft.base = { ...base, text, bytes, etag: etagIn(answer), convertedFrom: undefined }
  // The user may have typed while the request was running.
  if (draft.text === text) {
    drafts.delete(draft)
    draft.withdraw?.()
  }
  notify(`Saved “${name}”.`)
  return 'saved'
}

/** Undefined if the file is gone, or is no longer text. */
function currentAt(place: string): Promise<TextFile | undefined> {
  return unless(404, readText(urlOf(place)))
}

function unless<T>(status: number, request: Promise<T>): Promise<T | undefined> {
  return request.catch((error: unknown) => {
    if (!hasStatus(error, status)) throw error
    return undefined
  })
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i])
}
