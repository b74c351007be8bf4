/** Edits a text file. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { attempt } from '../notices.js'
import { nameOf, parentOf } from '../places.js'
import { choose } from '../questions.js'
import { parseRoute, replaceWith } from '../route.js'
import { drafts, remindOf, save, type Draft } from './drafts.js'
import { ENCODING_NAMES } from './encoding.js'

export function Editor({ draft, onClose }: { draft: Draft; onClose(): void }): JSX.Element {
  const field = useRef<HTMLTextAreaElement>(null)
  const [, redraw] = useState(0)
  const [isSaving, setSaving] = useState(false)
  const name = nameOf(draft.trail.place)
  // An ordinary effect runs after the next paint, and would overwrite anything typed until then.
  useLayoutEffect(() => {
    field.current!.value = draft.text
    field.current!.setSelectionRange(0, 0)
    field.current!.focus()
    draft.withdraw?.()
    return () => {
      if (drafts.has(draft)) remindOf(draft)
    }
  }, [])
  useEffect(() => {
    const { place } = draft.trail
    // The file has been renamed.
    if (!drafts.has(draft) && parseRoute(location.hash).view !== place)
      replaceWith({ place: parentOf(place), view: place })
  }, [isSaving])

  const { format, convertedFrom } = draft.base
  const isChanged = drafts.has(draft)
  const maySave = !isSaving && (isChanged || convertedFrom !== undefined)
  const write = (): void => {
    if (!maySave) return
    setSaving(true)
    attempt(async () => {
      if ((await save(draft).finally(() => setSaving(false))) === 'copied') onClose()
    })
  }
  const close = (): void =>
    attempt(async () => {
      const question = `Your changes to “${name}” are not saved.`
      if (isChanged && !(await choose('Discard your changes?', question, ['Discard changes']))) return
      drafts.delete(draft)
      onClose()
    })
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    write()
  }
  const onInput = (): void => {
    draft.text = field.current!.value
    drafts.add(draft)
    redraw((n) => n + 1)
  }
  return (
    <div class="document editor" onKeyDown={onKeyDown}>
      <p class="actions">
        <span class="quiet">
          {isChanged ? 'Not saved' : 'Saved'} ·{' '}
          {convertedFrom ? `Saving converts it from ${convertedFrom} to UTF-8.` : ENCODING_NAMES[format.encoding]}
        </span>
        <button type="button" onClick={close}>
          {isChanged ? 'Cancel' : 'Done'}
        </button>
        <button type="button" class="primary" disabled={!maySave} onClick={write}>
          {convertedFrom ? 'Save as UTF-8' : 'Save'}
        </button>
      </p>
      <textarea
        ref={field}
        class="preview text"
        aria-label={`Contents of ${name}`}
        spellcheck={false}
        autocapitalize="off"
        onInput={onInput}
      />
    </div>
  )
}
