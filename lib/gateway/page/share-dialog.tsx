/** The dialog that creates a share link for a file or folder. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { Address, OpenNetwork, Qr, urlOfShare } from './address.js'
import { persistently, post } from './api.js'
import { Dialog, typed } from './dialog.js'
import { bytes, exactly } from './format.js'
import { Icon } from './icons.js'
import type { Item } from './listing.js'
import { attempt } from './notices.js'
import { pathArg } from './places.js'
import { followed } from './trail.js'
import type { Share } from './types.js'

const DAY_MS = 86_400_000
const TIMES: [string, number | null][] = [
  ['1 day', DAY_MS],
  ['1 week', 7 * DAY_MS],
  ['1 month', 30 * DAY_MS],
  ['1 year', 365 * DAY_MS],
  ['Never', null],
]
const LIMITS = [100, 1024, 10 * 1024, 100 * 1024].map((mebibytes) => mebibytes * 2 ** 20)

export function ShareDialog({
  item,
  onCreated,
  onClose,
}: {
  item: Item
  onCreated(): void
  onClose(): void
}): JSX.Element {
  const [share, set] = useState<Share>()
  const [isUpload, setUpload] = useState(false)
  const [opened] = useState(() => persistently(() => followed({ place: item.place })).catch(() => undefined))
  const make = (event: SubmitEvent): void => {
    const lasts = TIMES[Number(typed(event, 'time'))][1]
    const password = typed(event, 'password')
    const request = {
      expiresMs: lasts === null ? null : Date.now() + lasts,
      ...(password && { password }),
      ...(isUpload && { upload: true, limitBytes: Number(typed(event, 'limit')) }),
    }
    attempt(async () => {
      const [before, now] = [await opened, await followed({ place: item.place })]
      if (String(before?.ids) !== String(now.ids))
        throw new Error(`“${item.name}” has been moved or replaced meanwhile. Check it, and share it again.`)
      set(await post<Share>('/shares', { ...pathArg(item.place), ...request }))
      onCreated()
    })
  }
  const kind = (upload: boolean, title: string, text: string): JSX.Element => (
    <label class="option">
      <input type="radio" name="kind" checked={isUpload === upload} onChange={() => setUpload(upload)} />
      <span>
        {title}
        <small>{text}</small>
      </span>
    </label>
  )
  return (
    <Dialog title={`Share “${item.name}”`} onClose={onClose}>
      {share ? (
        <Created share={share} />
      ) : (
        <form onSubmit={make}>
          {item.type === 'directory' ? (
            <fieldset>
              <legend>Anyone with the link can</legend>
              {kind(false, 'View and download', 'They cannot change anything.')}
              {kind(true, 'Upload files', 'They cannot see or replace the files in the folder.')}
            </fieldset>
          ) : (
            <p>Anyone with the link can view and download this file, but cannot change it.</p>
          )}
          {isUpload && (
            <label>
              Total size of all uploads
              <select name="limit">
                {LIMITS.map((limit, i) => (
                  <option value={limit} selected={i === 1} key={limit}>
                    Up to {bytes(limit)}
                  </option>
                ))}
              </select>
            </label>
          )}
          <label>
            Expires after
            <select name="time">
              {TIMES.map(([text], i) => (
                <option value={i} selected={i === 1} key={text}>
                  {text}
                </option>
              ))}
            </select>
          </label>
          <label>
            Password (optional)
            <input name="password" type="password" autocomplete="new-password" maxLength={200} />
          </label>
          <footer>
            <button type="button" onClick={onClose}>
              Cancel
            </button>
            <button class="primary">
              <Icon name="link" />
              Create link
            </button>
          </footer>
        </form>
      )}
    </Dialog>
  )
}

function Created({ share }: { share: Share }): JSX.Element {
  const url = urlOfShare(share)
  const isLocal = !share.url && /^(localhost|127\.|\[::1)/.test(location.host)
  return (
    <>
      <Address url={url} />
      {isLocal ? <OpenNetwork /> : <Qr text={url} label="QR code of the address" />}
      <p class="quiet">
        {share.expiresMs === null
          ? 'The link works until you revoke it under “Share links”.'
          : `The link expires on ${exactly(share.expiresMs)}.`}
      </p>
    </>
  )
}
