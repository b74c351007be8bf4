/** Edits a text file. Saving never replaces someone else's change without asking. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { underFreeName } from '../actions.js'
import { ask, hasStatus } from '../api.js'
import { mayLose } from '../losing.js'
import { attempt, notify } from '../notices.js'
import type { Shown } from '../pictures.js'
import { nameOf, placeOf, urlOf } from '../places.js'
import { choose } from '../questions.js'
import { drafts } from './drafts.js'
import { encode, ENCODING_NAMES } from './encoding.js'
import { etagIn, type TextFile } from './read-text.js'

const AS_COPY = 'Save my version as a copy'
const OVERWRITE = 'Replace the other version'

export function Editor({
  file: { name, url },
  start,
  onClose,
}: {
  file: Shown
  start: TextFile
  onClose(): void
}): JSX.Element {
  /** The version that the changes are based on. */
  const base = useRef(start)
  const field = useRef<HTMLTextAreaElement>(null)
  const [isChanged, setChanged] = useState(drafts.has(url))
  const [isSaving, setSaving] = useState(false)
  // An ordinary effect runs after the next paint, and would overwrite anything typed until then.
  useLayoutEffect(() => {
    field.current!.value = start.text
    field.current!.setSelectionRange(0, 0)
    field.current!.focus()
  }, [])
  useEffect(() => {
    return () => {
      if (drafts.has(url)) notify(`Your changes to “${name}” are not saved. Open the file again to continue editing.`)
    }
  }, [])

  const remember = (text: string | undefined): void => {
    if (text === undefined) drafts.delete(url)
    else drafts.set(url, { ...base.current, text })
    setChanged(text !== undefined)
  }
  const leave = (): void => {
    remember(undefined)
    onClose()
  }
  const write = async (text: string): Promise<void> => {
    const content = new Blob([encode({ text, format: base.current.format })])
    const put = (to: string, condition: Record<string, string>): Promise<Response> => ask('PUT', to, content, condition)
    let answer: Response
    try {
      answer = await put(url, { 'if-match': base.current.etag })
    } catch (error) {
      if (!hasStatus(error, 412)) throw error
      const problem = `“${name}” was changed or deleted while you were editing it.`
      const choice = await choose('The file has changed', problem, [AS_COPY, OVERWRITE])
      if (choice === AS_COPY) {
        const copy = await underFreeName(placeOf(url), (place) => put(urlOf(place), { 'if-none-match': '*' }), true)
        notify(`Saved your version as “${nameOf(copy)}”.`)
        return leave()
      }
      if (!choice || !(await mayLose('Replace'))) return
      answer = await put(url, {})
    }
    base.current = { ...base.current, text, etag: etagIn(answer), hasMixedNewlines: false }
    // The user may have typed, or closed the editor, while the request was running.
    const latest = drafts.get(url)?.text
    remember(latest === text ? undefined : latest)
    notify(`Saved “${name}”.`)
  }
  const save = (): void => {
    if (isSaving || !isChanged) return
    setSaving(true)
    attempt(() => write(field.current!.value).finally(() => setSaving(false)))
  }
  const close = (): void =>
    attempt(async () => {
      const question = `Your changes to “${name}” are not saved.`
      if (!isChanged || (await choose('Discard your changes?', question, ['Discard changes']))) leave()
    })
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    save()
  }
  const { format, hasMixedNewlines } = base.current
  return (
    <div class="document editor" onKeyDown={onKeyDown}>
      <p class="actions">
        <span class="quiet">
          {isChanged ? 'Not saved' : 'Saved'} · {ENCODING_NAMES[format.encoding]}
          {hasMixedNewlines && ' · Saving will normalize its line endings.'}
        </span>
        <button type="button" onClick={close}>
          {isChanged ? 'Cancel' : 'Done'}
        </button>
        <button type="button" class="primary" disabled={!isChanged || isSaving} onClick={save}>
          Save
        </button>
      </p>
      <textarea
        ref={field}
        class="preview text"
        aria-label={`Contents of ${name}`}
        spellcheck={false}
        autocapitalize="off"
        onInput={(event) => remember(event.currentTarget.value)}
      />
    </div>
  )
}
