/** Shows one file in the whole window. The arrow keys go to the previous and the next file. */
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { Icon } from './icons.js'
import { Preview, type Shown } from './preview.js'

export function Viewer<T extends Shown>({
  files,
  at,
  onAt,
  onClose,
  children,
}: {
  files: readonly T[]
  at: number
  onAt(at: number): void
  onClose(): void
  children?: ComponentChildren
}): JSX.Element {
  const own = useRef<HTMLDialogElement>(null)
  const file = files[at]
  useEffect(() => {
    own.current!.showModal()
    const { current } = own
    return () => current!.close()
  }, [])
  const onKeyDown = (event: KeyboardEvent): void => {
    const isTyping = (event.target as Element).closest('video, audio, .text, iframe') !== null
    if (event.key === 'ArrowRight' && !isTyping && at < files.length - 1) onAt(at + 1)
    if (event.key === 'ArrowLeft' && !isTyping && at > 0) onAt(at - 1)
  }
  return (
    <dialog
      ref={own}
      class="viewer"
      aria-label={file.name}
      onCancel={(event) => {
        event.preventDefault()
        onClose()
      }}
      onKeyDown={onKeyDown}
    >
      <header>
        <button type="button" class="icon-only" aria-label="Close" onClick={onClose}>
          <Icon name="close" />
        </button>
        <h2 title={file.name}>{file.name}</h2>
        {children}
        <a class="button" href={file.url} download={file.name}>
          <Icon name="download" />
          <span class="wide-only">Download</span>
        </a>
      </header>
      <div class="stage">
        <button
          type="button"
          class="icon-only"
          aria-label="Previous file"
          disabled={at === 0}
          onClick={() => onAt(at - 1)}
        >
          <Icon name="back" />
        </button>
        <Preview file={file} key={file.url} />
        <button
          type="button"
          class="icon-only"
          aria-label="Next file"
          disabled={at === files.length - 1}
          onClick={() => onAt(at + 1)}
        >
          <Icon name="next" />
        </button>
      </div>
    </dialog>
  )
}
