/** Keeps a button or a form from running its action twice. */

let latest: Event | undefined

function controlOf({ type, target }: Event): Element | null {
  return (target as Element).closest(type === 'submit' ? 'form' : 'button:not([data-repeats])')
}

for (const type of ['click', 'submit'])
  window.addEventListener(
    type,
    (event) => {
      const control = controlOf(event)
      // The second half of a double click may also hit the button that has moved into the place of the first.
      if (control && (control.hasAttribute('aria-busy') || (event as UIEvent).detail > 1)) {
        event.preventDefault()
        event.stopPropagation()
      } else latest = event
    },
    { capture: true },
  )

/** The button or form whose event is being handled ignores further events until `action` has ended. */
export async function onceAtATime(action: () => Promise<unknown>): Promise<void> {
  const control = latest && latest.eventPhase !== Event.NONE ? controlOf(latest) : null
  control?.setAttribute('aria-busy', 'true')
  try {
    await action()
  } finally {
    control?.removeAttribute('aria-busy')
  }
}
