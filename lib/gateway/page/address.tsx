/** Shows an address or a secret so that the user can take it to another device. */
import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { Icon } from './icons.js'
import { attempt, notify } from './notices.js'
import type { Share } from './types.js'

export function urlOfShare({ url, address }: Share): string {
  return url ?? `${location.origin}${address}`
}

export function Address({ url, label = 'Address' }: { url: string; label?: string }): JSX.Element {
  const field = useRef<HTMLTextAreaElement>(null)
  const copy = (): void =>
    attempt(async () => {
      field.current!.select()
      // Browsers offer the Clipboard API only over HTTPS and on localhost.
      if (isSecureContext) await navigator.clipboard.writeText(url)
      else if (!document.execCommand('copy'))
        throw new Error('This browser does not let the page copy. Copy the selected text yourself.')
      notify('Copied.')
    })
  return (
    <p class="address">
      <span data-text={url}>
        <textarea
          ref={field}
          readOnly
          rows={1}
          value={url}
          aria-label={label}
          onFocus={(event) => event.currentTarget.select()}
        />
      </span>
      <button type="button" onClick={copy}>
        <Icon name="copy" />
        Copy
      </button>
    </p>
  )
}

export function Qr({ text, label }: { text: string; label: string }): JSX.Element {
  const [image, set] = useState('')
  useEffect(() => {
    attempt(async () => {
      const { renderSVG } = await import('uqr')
      set(`data:image/svg+xml,${encodeURIComponent(renderSVG(text, { border: 2 }))}`)
    })
  }, [text])
  return image ? <img class="qr" src={image} alt={label} /> : <span class="qr" />
}

export function OpenNetwork(): JSX.Element {
  return (
    <div class="hint">
      <Icon name="info" />
      <div>
        <p>
          dfs accepts connections only from this computer, so this address does not work on other devices. To allow
          access from your network, run:
        </p>
        <pre>dfs http on 0.0.0.0:{location.port || '80'}</pre>
        <p>Browsers will ask once whether to trust the certificate.</p>
      </div>
    </div>
  )
}
