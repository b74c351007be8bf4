/** A modal dialog that uses the browser's `<dialog>` element, which traps the focus and closes on Escape. */
import type { ComponentChildren, JSX, RefObject } from 'preact'
import { useId, useLayoutEffect, useRef } from 'preact/hooks'
import { Icon } from './icons.js'
import { Notices } from './notices.js'

/** A ref for a `<dialog>` that is open for as long as it is rendered. */
export function useModal(): RefObject<HTMLDialogElement | null> {
  const own = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const dialog = own.current!
    dialog.showModal()
    // Otherwise, the close button would get the focus, and Enter would dismiss the dialog.
    dialog.focus()
    // A browser may close it without asking, for example at the second press of Escape.
    const reopen = (): void => void (dialog.isConnected && !dialog.open && dialog.showModal())
    dialog.addEventListener('close', reopen)
    return () => {
      dialog.removeEventListener('close', reopen)
      dialog.close()
    }
  }, [])
  return own
}

export function Dialog({
  title,
  onClose,
  children,
  wide = false,
}: {
  title: string
  onClose: () => void
  children: ComponentChildren
  wide?: boolean
}): JSX.Element {
  const own = useModal()
  const id = useId()
  const isPressedOutside = useRef(false)
  return (
    <dialog
      ref={own}
      tabIndex={-1}
      class={wide ? 'wide' : ''}
      aria-labelledby={id}
      onCancel={(event) => {
        event.preventDefault()
        onClose()
      }}
      onPointerDown={(event) => (isPressedOutside.current = event.target === own.current)}
      onClick={(event) => {
        // A field may have typed text, or a secret that is shown only once.
        const hasField = event.currentTarget.querySelector('input, textarea') !== null
        if (event.target === own.current && isPressedOutside.current && !hasField) onClose()
      }}
    >
      <div class="dialog">
        <header>
          <h2 id={id}>{title}</h2>
          <button type="button" class="icon-only" aria-label="Close" onClick={onClose}>
            <Icon name="close" />
          </button>
        </header>
        {children}
      </div>
      <Notices />
    </dialog>
  )
}

/** Prevents the form's submission and returns the value of its field `name`. */
export function typed(event: SubmitEvent, name: string): string {
  event.preventDefault()
  const value = new FormData(event.currentTarget as HTMLFormElement).get(name)
  return typeof value === 'string' ? value : ''
}

/** Asks for a line of text. */
export function Prompt({
  title,
  label,
  value,
  action,
  onDone,
  onClose,
}: {
  title: string
  label: string
  value: string
  action: string
  onDone: (text: string) => void
  onClose: () => void
}): JSX.Element {
  const field = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    const { current } = field
    current!.focus()
    // Select the name without its extension, which usually stays the same.
    current!.setSelectionRange(0, value.lastIndexOf('.') > 0 ? value.lastIndexOf('.') : value.length)
  }, [])
  return (
    <Dialog title={title} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault()
          const text = field.current!.value === value ? value : field.current!.value.trim()
          if (text) onDone(text)
        }}
      >
        <label>
          {label}
          <input ref={field} defaultValue={value} required pattern="[^\/]+" title="A name without /" />
        </label>
        <footer>
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button class="primary">{action}</button>
        </footer>
      </form>
    </Dialog>
  )
}
