/** Shows the result of merging two versions of a text, before it is saved. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { get, queryOf } from './api.js'
import { Differences, type Part } from './compare.js'
import { Dialog } from './dialog.js'
import { pathArg, placeOfPath } from './places.js'
import type { MergePreview, Side } from './types.js'

const DIFF_MS = 2000

interface Props {
  name: string
  copy: Side
  onClose(): void
  onSave(token: string): void
}

export function Merge({ name, copy, onClose, onSave }: Props): JSX.Element {
  const [shown, show] = useState<{ parts: Part[]; token: string } | string>('Merging…')
  const load = async (): Promise<void> => {
    const { base, merged, obstacle, token } = await get<MergePreview>(
      queryOf('previewMerge', pathArg(placeOfPath(copy))),
    )
    if (base === null || merged === null) return show(`These versions cannot be merged, because ${obstacle}.`)
    const { diffLines } = await import('diff')
    show({ parts: diffLines(base, merged, { timeout: DIFF_MS }) ?? [{ value: merged, added: true }], token })
  }
  useEffect(() => void load().catch((error: Error) => show(`${error.message.replace(/; [^;]*$/, '')}.`)), [copy.path])
  return (
    <Dialog title={`Merge “${name}”`} onClose={onClose} wide={typeof shown !== 'string'}>
      {typeof shown === 'string' ? (
        <p role="status">{shown}</p>
      ) : (
        <Differences parts={shown.parts} removed="Removed on either device" added="Added on either device" />
      )}
      <footer>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        {typeof shown !== 'string' && (
          <button type="button" class="primary" onClick={() => onSave(shown.token)}>
            Save merged version
          </button>
        )}
      </footer>
    </Dialog>
  )
}
