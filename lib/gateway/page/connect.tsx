/** How other devices get here: a phone by its browser, a computer as a member of the drive. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { addressOf, ask, type Session } from './api.js'
import { time } from './format.js'
import { Icon } from './icons.js'
import { attempt } from './notices.js'
import { Address, OpenNetwork, Qr } from './share.js'

export function Connect({ session }: { session: Session }): JSX.Element {
  const [invitation, set] = useState<{ urls: string[]; expiresMs: number }>()
  const invite = (): void =>
    attempt(async () =>
      set(
        (await (await ask('POST', addressOf('/session/invitation'))).json()) as { urls: string[]; expiresMs: number },
      ),
    )
  const [url] = invitation?.urls ?? []
  return (
    <main class="sheet">
      <h1>Connect a device</h1>
      <section class="card">
        <h2>
          <Icon name="phone" />A phone, or any browser
        </h2>
        <p>It opens this page, and may do what you may.</p>
        {!invitation &&
          (session.mayWrite ? (
            <p class="actions">
              <button type="button" class="primary" onClick={invite}>
                Show the address
              </button>
            </p>
          ) : (
            <p class="quiet">
              Log in first: <code>dfs web</code>
            </p>
          ))}
        {invitation && !url && <OpenNetwork />}
        {url && (
          <>
            <Qr text={url} />
            <Address url={url} />
            <p class="quiet">It works once, until {time(invitation!.expiresMs)}.</p>
          </>
        )}
      </section>
      <section class="card">
        <h2>
          <Icon name="here" />A computer, with the drive as a folder
        </h2>
        <p>It keeps its own copy, works without a network, and makes everything safer. On this computer, type:</p>
        <pre>dfs key</pre>
        <p>Install dfs on the other one, and type there, with that key:</p>
        <pre>dfs join KEY{'\n'}dfs mount ~/dfs</pre>
      </section>
    </main>
  )
}
