/** The view that visitors of a share link see. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { ask, get, placeOf, type FileType } from './api.js'
import { typed } from './dialog.js'
import { Crumbs } from './files.js'
import { bytes, exactly, plural } from './format.js'
import { Icon } from './icons.js'
import { sorted, useFolder, type Item, type Order } from './listing.js'
import { Preview } from './preview.js'
import { Rows } from './rows.js'
import { Viewer } from './viewer.js'

interface About {
  isLocked: boolean
  name: string
  type: FileType
  size: number
  expiresMs: number | null
}

export function Shared({ base, place }: { base: string; place: string }): JSX.Element {
  const [about, set] = useState<About>()
  const [why, setWhy] = useState('')
  const load = (): void => {
    get<About>(`${base}/about`).then(
      (found) => {
        set(found)
        setWhy('')
        document.title = `${found.name ?? 'Shared'} – dfs`
      },
      (error: Error) => setWhy(error.message),
    )
  }
  useEffect(load, [base])
  const unlock = (event: SubmitEvent): void => {
    ask('POST', base, { password: typed(event, 'password') }).then(load, (error: Error) => setWhy(error.message))
  }
  if (about?.isLocked) {
    return (
      <main class="gate">
        <form onSubmit={unlock}>
          <Icon name="link" size={40} />
          <h1>This link requires a password</h1>
          <label>
            Password
            <input name="password" type="password" required autoFocus />
          </label>
          <p class="wrong" role="alert">
            {why}
          </p>
          <button class="primary">Open</button>
        </form>
      </main>
    )
  }
  if (why)
    return (
      <main class="gate">
        <div>
          <Icon name="alert" size={40} />
          <h1>This link is not available</h1>
          <p>{why}</p>
        </div>
      </main>
    )
  if (!about)
    return (
      <main class="gate">
        <p class="quiet">Loading…</p>
      </main>
    )
  const until = about.expiresMs === null ? '' : `· expires on ${exactly(about.expiresMs)}`
  if (about.type === 'directory') return <Folder about={about} base={base} place={place} until={until} />
  const file = { name: about.name, size: about.size, url: `${base}/files` }
  return (
    <main class="shared">
      <header class="bar">
        <h1>{about.name}</h1>
        <span class="quiet">
          {bytes(about.size)} {until}
        </span>
        <a class="button primary" href={file.url} download={about.name}>
          <Icon name="download" />
          <span>Download</span>
        </a>
      </header>
      <div class="alone">
        <Preview file={file} />
      </div>
    </main>
  )
}

function Folder({
  about,
  base,
  place,
  until,
}: {
  about: About
  base: string
  place: string
  until: string
}): JSX.Element {
  const { items: all, isWhole } = useFolder(place, { base })
  const [order, setOrder] = useState<Order>({ by: 'name', isDown: false })
  const [selected, select] = useState<ReadonlySet<string>>(new Set())
  const [viewed, view] = useState<string>()
  const items = sorted(all, order)
  const files = items.filter((item) => item.type === 'file')
  const at = files.findIndex((file) => file.place === viewed)
  const open = (item: Item): void => {
    if (item.type === 'directory') location.hash = `#/${placeOf(item.url)}`
    else view(item.place)
  }
  return (
    <main class="files">
      <div class="bar">
        <Crumbs place={place} name={about.name || 'Shared files'} />
        <a class="button primary" href={`${base}/archive?path=/${place}`}>
          <Icon name="download" />
          <span>Download all</span>
        </a>
      </div>
      <div class="tools">
        <span class="quiet">
          {isWhole ? plural(items.length, 'item') : 'Loading…'} {until}
        </span>
      </div>
      <div class="content">
        <Rows
          items={items}
          isGrid={false}
          order={order}
          selected={selected}
          label={about.name || 'Shared files'}
          onOrder={setOrder}
          onSelect={select}
          onOpen={open}
        />
      </div>
      {at >= 0 && (
        <Viewer files={files} at={at} onAt={(next) => view(files[next].place)} onClose={() => view(undefined)} />
      )}
    </main>
  )
}
