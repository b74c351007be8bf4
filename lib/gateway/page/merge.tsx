/** Shows the result of merging two versions of a text, before it is saved. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { get, isPassing, queryOf } from './api.js'
import { Differences, type Part } from './compare.js'
import { useConfirmedClose } from './confirm-close.js'
import { Dialog } from './dialog.js'
import { sentence } from './format.js'
import { useLoad } from './loader.js'
import { codeFrom, Pending } from './loading.js'
import { attempt } from './notices.js'
import { pathArg, placeOfPath } from './places.js'
import type { MergePreview, Side } from './types.js'

const DIFF_MS = 2000
const DISCARD = { title: 'Discard your changes?', text: 'The merged text is not saved.', action: 'Discard changes' }

/** Edited texts by the token of their preview. They outlast the dialog, which the Back button closes without asking. */
const edits = new Map<string, string>()

interface Props {
  name: string
  copy: Side
  onClose(): void
  onSave(how: { token: string; text?: string }): void
}

async function previewOf(copy: Side, signal: AbortSignal): Promise<MergePreview & { parts?: Part[] }> {
  const preview = await get<MergePreview>(queryOf('previewMerge', pathArg(placeOfPath(copy))), signal)
  const { base, merged, draft, obstacle } = preview
  if (draft !== undefined) return preview
  if (base === null || merged === null) throw new Error(`These versions cannot be merged, because ${obstacle}.`)
  const { diffLines } = await codeFrom(import('diff'))
  return { ...preview, parts: diffLines(base, merged, { timeout: DIFF_MS }) ?? [{ value: merged, added: true }] }
}

/** Whether a line is left of the marks in `draft`. The text itself may have such lines, as the underline of a heading. */
function hasMarks(text: string, draft: string): boolean {
  const count = (within: string, mark: RegExp): number => within.match(mark)?.length ?? 0
  const conflicts = count(draft, /^<{7} mine$/gm)
  return [/<{7}/g, /^={7}[ \t]*$/gm, />{7}/g].some((mark) => count(text, mark) > count(draft, mark) - conflicts)
}

export function Merge({ name, copy, onClose, onSave }: Props): JSX.Element {
  const { value: preview, error } = useLoad(copy.path, (signal) => previewOf(copy, signal))
  const [, redraw] = useState(0)
  const token = preview?.token ?? ''
  // A text area has plain line ends.
  const draft = preview?.draft?.replace(/\r\n?/g, '\n')
  const edited = edits.get(token) ?? draft
  const close = useConfirmedClose(edited !== draft && DISCARD, () => {
    edits.delete(token)
    onClose()
  })
  const save = (): void =>
    attempt(async () => {
      const raw = preview?.draft
      if (raw === undefined || edited === undefined) return onSave({ token })
      const { withEndingsOf } = await codeFrom(import('./text/line-endings.js'))
      onSave({ token, text: withEndingsOf(raw, edited, raw.includes('\r\n') ? '\r\n' : '\n') })
    })
  return (
    <Dialog title={`Merge “${name}”`} onClose={close} wide={preview !== undefined}>
      {!preview ? (
        error && !isPassing(error) ? (
          <p role="status">{sentence(error.message)}</p>
        ) : (
          <Pending error={error} />
        )
      ) : preview.parts ? (
        <Differences parts={preview.parts} removed="Removed on either device" added="Added on either device" />
      ) : (
        <>
          <p>Both versions change the same lines. Edit each marked place, and remove its marks.</p>
          <textarea
            class="text draft"
            aria-label="Merged text"
            spellcheck={false}
            value={edited}
            onInput={(event) => {
              edits.set(token, event.currentTarget.value)
              redraw((n) => n + 1)
            }}
          />
        </>
      )}
      <footer>
        <button type="button" onClick={close}>
          Cancel
        </button>
        {preview && (
          <button
            type="button"
            class="primary"
            disabled={draft !== undefined && hasMarks(edited!, draft)}
            onClick={save}
          >
            Save merged version
          </button>
        )}
      </footer>
    </Dialog>
  )
}
