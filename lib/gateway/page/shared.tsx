/** The view that visitors of a share link see. */
import type { JSX } from 'preact'
import { useEffect, useMemo, useState } from 'preact/hooks'
import { ask, isPassing } from './api.js'
import { typed } from './dialog.js'
import { download } from './downloads.js'
import { Crumbs, Nothing, SelectionBar, ViewSwitch } from './folder-bars.js'
import { bytes, plural, sentence, when } from './format.js'
import { Icon } from './icons.js'
import { isShareable, sorted, useOrder, useRoutedFolder } from './listing.js'
import { useLoaded } from './loader.js'
import { lazy, Pending, Remedy } from './loading.js'
import { attempt } from './notices.js'
import { isAlbum } from './pictures.js'
import { Preview } from './preview.js'
import { goTo, hashOf, type Route } from './route.js'
import { Rows } from './rows.js'
import type { FileType } from './types.js'
import { Viewer } from './viewer.js'

const UploadLink = lazy(async () => (await import('./views.js')).UploadLink)

interface About {
  isLocked: boolean
  name: string
  type: FileType | 'upload'
  leftBytes: number
  size: number
  mtimeMs: number
  expiresMs: number | null
}

export function Shared({ base, route }: { base: string; route: Route }): JSX.Element {
  const { value: about, error, reload } = useLoaded<About>(`${base}/about`)
  const [why, setWhy] = useState('')
  useEffect(() => {
    document.title = `${about?.name ?? 'Shared'} – dfs`
  }, [about?.name])
  // With the manifest, a shortcut on the home screen would lead to the login instead of this link.
  useEffect(() => document.querySelector('link[rel=manifest]')?.remove(), [])
  const unlock = (event: SubmitEvent): void => {
    const password = typed(event, 'password')
    attempt(() => ask('POST', base, { password }).then(reload, ({ message }: Error) => setWhy(message)))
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
            {sentence(why)}
          </p>
          <button class="primary">Open</button>
        </form>
      </main>
    )
  }
  if (error && !isPassing(error))
    return (
      <main class="gate">
        <div>
          <Icon name="alert" size={40} />
          <h1>This link is not available</h1>
          <p>{sentence(error.message)}</p>
        </div>
      </main>
    )
  if (!about)
    return (
      <main class="gate">
        <Pending error={error} />
      </main>
    )
  const until = about.expiresMs === null ? '' : `· until ${when(about.expiresMs)}`
  if (about.type === 'upload') return <UploadLink base={base} leftBytes={about.leftBytes} until={until} />
  if (about.type === 'directory')
    return <Folder about={about} base={base} route={route} until={until} key={route.place} />
  const file = { name: about.name, size: about.size, mtimeMs: about.mtimeMs, url: `${base}/files` }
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
      <div class="shown">
        <Preview file={file} />
      </div>
    </main>
  )
}

function Folder({
  about,
  base,
  route,
  until,
}: {
  about: About
  base: string
  route: Route
  until: string
}): JSX.Element {
  const { place } = route
  const { items: all, isWhole, error } = useRoutedFolder(place, { base })
  const [order, setOrder] = useOrder(route)
  const [wantsGrid, setGrid] = useState<boolean>()
  const [selected, select] = useState<ReadonlySet<string>>(new Set())
  const items = useMemo(() => sorted(all.filter(isShareable), order), [all, order])
  const isGrid = useMemo(() => wantsGrid ?? isAlbum(all), [wantsGrid, all])
  const chosen = items.filter((item) => selected.has(item.place))
  const name = about.name || 'Shared files'
  return (
    <main class="files">
      <div class="bar unwrapped">
        <Crumbs place={place} name={name} />
        <a class="button primary" href={`${base}/archive?path=/${place}`} download>
          <Icon name="download" />
          <span>Download all</span>
        </a>
      </div>
      {chosen.length > 0 ? (
        <SelectionBar
          count={chosen.length}
          actions={[
            {
              icon: 'download',
              text: 'Download',
              run: () => attempt(async () => download(chosen, chosen.length === items.length, base)),
            },
          ]}
          onAll={() => select(new Set(items.map((item) => item.place)))}
          onNone={() => select(new Set())}
        />
      ) : (
        <div class="tools" role="toolbar" aria-label="Folder">
          <span class="quiet count">
            {isWhole ? plural(items.length, 'item') : !error && 'Loading…'} {until}
          </span>
          <ViewSwitch isGrid={isGrid} order={order} onGrid={setGrid} onOrder={setOrder} />
        </div>
      )}
      <div class="content">
        {error ? (
          <Nothing icon="alert" text={error.message}>
            <Remedy error={error} />
          </Nothing>
        ) : isWhole && items.length === 0 ? (
          <Nothing icon="folder" text="This folder is empty." />
        ) : (
          <Rows
            {...{ items, isGrid, order, selected }}
            label={name}
            address={hashOf({ place })}
            onOrder={setOrder}
            onSelect={select}
            onOpen={(item) => goTo(item.type === 'directory' ? { place: item.place } : { place, view: item.place })}
          />
        )}
      </div>
      <Viewer items={items} route={route} />
    </main>
  )
}
