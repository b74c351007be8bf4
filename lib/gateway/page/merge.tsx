/** Shows the result of merging two versions of a text, before it is saved. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { get, queryOf } from './api.js'
import { Differences, type Part } from './compare.js'
import { Dialog } from './dialog.js'
import { pathArg, placeOfPath } from './places.js'
import type { MergePreview, Side } from './types.js'

const MARK = /^(<{7} mine|>{7} theirs)$/m
const DIFF_MS = 2000

interface Props {
  name: string
  copy: Side
  onClose(): void
  onSave(how: { token: string; text?: string }): void
}

export function Merge({ name, copy, onClose, onSave }: Props): JSX.Element {
  const [shown, show] = useState<{ parts?: Part[]; token: string; isCrlf?: boolean } | string>('Merging…')
  const [edited, edit] = useState<string>()
  const load = async (): Promise<void> => {
    const { base, merged, obstacle, token, draft } = await get<MergePreview>(
      queryOf('previewMerge', pathArg(placeOfPath(copy))),
    )
    if (draft !== undefined) {
      // A text area has plain line ends.
      edit(draft.replaceAll('\r\n', '\n'))
      return show({ token, isCrlf: draft.includes('\r\n') })
    }
    if (base === null || merged === null) return show(`These versions cannot be merged, because ${obstacle}.`)
    const { diffLines } = await import('diff')
    show({ parts: diffLines(base, merged, { timeout: DIFF_MS }) ?? [{ value: merged, added: true }], token })
  }
  useEffect(() => void load().catch((error: Error) => show(`${error.message.replace(/; [^;]*$/, '')}.`)), [copy.path])
  return (
    <Dialog title={`Merge “${name}”`} onClose={onClose} wide={typeof shown !== 'string'}>
      {typeof shown === 'string' ? (
        <p role="status">{shown}</p>
      ) : !shown.parts ? (
        <>
          <p>Both versions change the same lines. Edit each marked place, and remove its marks.</p>
          <textarea
            class="text draft"
            aria-label="Merged text"
            spellcheck={false}
            value={edited}
            onInput={(event) => edit(event.currentTarget.value)}
          />
        </>
      ) : (
        <Differences parts={shown.parts} removed="Removed on either device" added="Added on either device" />
      )}
      <footer>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        {typeof shown !== 'string' && (
          <button
            type="button"
            class="primary"
            disabled={MARK.test(edited ?? '')}
            onClick={() =>
              onSave({
                token: shown.token,
                ...(edited !== undefined && { text: shown.isCrlf ? edited.replaceAll('\n', '\r\n') : edited }),
              })
            }
          >
            Save merged version
          </button>
        )}
      </footer>
    </Dialog>
  )
}
