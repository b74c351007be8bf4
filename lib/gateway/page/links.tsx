/** The list of share links. */
import type { JSX } from 'preact'
import { Address, urlOfShare } from './address.js'
import { addressOf, ask } from './api.js'
import { Nothing } from './folder-bars.js'
import { ago, bytes } from './format.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { nameOf, placeOfPath } from './places.js'
import { hashOf } from './route.js'
import type { Session, Share } from './types.js'

const RELOAD_MS = 5000

export function Links({ session }: { session: Session }): JSX.Element {
  const { value: shares, error, reload } = useLoaded<Share[]>(addressOf('/shares'), { everyMs: RELOAD_MS })
  const end = (share: Share): void =>
    attempt(async () => {
      await ask('DELETE', addressOf(`/shares/${share.id}`))
      notify(`Revoked the link to “${nameOf(placeOfPath(share)) || 'all files'}”.`)
      reload()
    })
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Share links</h1>
      {!shares && <Pending error={error} />}
      {shares?.length === 0 && (
        <Nothing icon="link" text="No share links yet. Select a file or folder, then choose “Share”." />
      )}
      <ul class="cards">
        {shares?.map((share) => (
          <li class="wrapping" key={share.id}>
            <div>
              <strong>
                {share.endedMs === null ? <a href={hashOf({ place: placeOfPath(share) })}>{share.path}</a> : share.path}
              </strong>
              <span class="quiet">{factsOf(share).filter(Boolean).join(' · ')}</span>
            </div>
            {session.mayWrite && (
              <button type="button" onClick={() => end(share)}>
                {share.endedMs === null ? 'Revoke' : 'Remove'}
              </button>
            )}
            {share.address && share.endedMs === null && <Address url={urlOfShare(share)} />}
          </li>
        ))}
      </ul>
    </main>
  )
}

function factsOf({ upload, hasPassword, createdMs, endedMs, expiresMs }: Share): (string | false)[] {
  if (endedMs !== null) return [`Stopped working ${ago(endedMs)}, because the item was deleted or renamed`]
  return [
    upload ? `Upload link, ${bytes(upload.usedBytes)} of ${bytes(upload.limitBytes)} used` : 'View and download',
    hasPassword && 'with a password',
    `created ${ago(createdMs)}`,
    expiresMs === null ? 'never expires' : `expires ${ago(expiresMs)}`,
  ]
}
