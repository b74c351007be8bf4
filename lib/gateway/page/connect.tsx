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
          <Icon name="phone" />
          Phone or other browser
        </h2>
        <p>Open this page on another device, with the same permissions that you have.</p>
        {!invitation &&
          (session.mayWrite ? (
            <p class="actions">
              <button type="button" class="primary" onClick={invite}>
                Show login link
              </button>
            </p>
          ) : (
            <p class="quiet">
              You need write access for this. Run <code>dfs web</code> to log in.
            </p>
          ))}
        {invitation && !url && <OpenNetwork />}
        {url && (
          <>
            <Qr text={url} />
            <Address url={url} />
            <p class="quiet">The link can be used once, and expires at {time(invitation!.expiresMs)}.</p>
          </>
        )}
      </section>
      <section class="card">
        <h2>
          <Icon name="here" />
          Another computer
        </h2>
        <p>
          A computer that joins the drive mounts it as a folder, keeps its own copy of your files, and works offline. On
          the computer that serves this page, create an invitation:
        </p>
        <pre>dfs invite</pre>
        <p>Then install dfs on the other computer, and run these commands there with its four words:</p>
        <pre>dfs join WORDS{'\n'}dfs mount ~/drive</pre>
      </section>
    </main>
  )
}
