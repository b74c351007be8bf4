/** The file browser: shows one folder at a time, with the actions for the selected items. */
import type { JSX } from 'preact'
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import {
  addressOf,
  below,
  homePlace,
  lines,
  nameOf,
  parentOf,
  pathArg,
  placeOf,
  textOf,
  type Entry,
  type Session,
} from './api.js'
import { download, downloadUrl, makeFolder, moveInto, remove, rename } from './actions.js'
import { Details } from './details.js'
import { Prompt } from './dialog.js'
import { plural } from './format.js'
import { Icon, type IconName } from './icons.js'
import { keyOf, sorted, useDeleted, useFolder, type Item, type Order } from './listing.js'
import { attempt, complain } from './notices.js'
import { PickFolder } from './pick-folder.js'
import { Rows } from './rows.js'
import { ShareDialog } from './share.js'
import { pickedBy, pickedFrom, upload } from './uploads.js'
import { Viewer } from './viewer.js'

type Asking = { what: 'name' | 'folder' | 'move' } | { what: 'share'; place: string }

export function Files({
  place,
  session,
  keepsAll,
  isAllHere,
}: {
  place: string
  session: Session
  keepsAll: boolean
  isAllHere: boolean
}): JSX.Element {
  const folder = useFolder(place, { withPlaces: !isAllHere })
  const deleted = useDeleted(place, folder)
  const [showsDeleted, setShowsDeleted] = useState(false)
  const [order, setOrder] = useState<Order>({ by: 'name', isDown: false })
  const [isGrid, setGrid] = useState(localStorage.getItem('view') === 'grid')
  const [words, setWords] = useState('')
  const found = useFound(place, words)
  const [selected, select] = useState<ReadonlySet<string>>(new Set())
  const [detailed, detail] = useState<string>()
  const [viewed, view] = useState<string>()
  const [asking, ask] = useState<Asking>()
  const search = useRef<HTMLInputElement>(null)
  const all = found?.items ?? folder.items
  const items = useMemo(
    () => sorted(showsDeleted && !found ? [...all, ...deleted] : all, order),
    [all, deleted, showsDeleted, order, found],
  )
  const chosen = items.filter((item) => selected.has(item.place))
  const alive = chosen.filter((item) => item.deletedMs === undefined)
  const files = useMemo(() => items.filter((item) => item.type === 'file' && item.deletedMs === undefined), [items])
  const viewedAt = files.findIndex((file) => file.place === viewed)
  const detailedItem = items.find((item) => item.place === detailed)
  const { mayWrite } = session

  useEffect(() => {
    select(new Set())
    detail(undefined)
    setWords('')
    document.title = `${nameOf(place) || session.drive || 'Files'} – dfs`
  }, [place])
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      if (event.key !== '/' || (event.target as Element).matches('input, textarea, select')) return
      event.preventDefault()
      search.current?.focus()
    }
    window.addEventListener('keydown', onKey)
    return () => window.removeEventListener('keydown', onKey)
  }, [])

  const open = (item: Item): void => {
    if (item.deletedMs !== undefined) return detail(item.place)
    if (item.type === 'directory') location.hash = `#/${item.place}`
    else view(item.place)
  }
  const removeThem = (those: readonly Item[]): void =>
    attempt(async () => {
      select(new Set())
      if (those.some((item) => item.place === detailed)) detail(undefined)
      await remove(those)
      folder.reload()
    })
  const onKey = (event: KeyboardEvent, item: Item | undefined): void => {
    const those = alive.length > 0 ? alive : item && item.deletedMs === undefined ? [item] : []
    if (event.key === 'Backspace' && place !== homePlace()) location.hash = `#/${parentOf(place)}`
    else if (!mayWrite || those.length === 0) return
    else if (event.key === 'Delete') removeThem(those)
    else if (event.key === 'F2') {
      select(new Set([those[0].place]))
      ask({ what: 'name' })
    } else return
    event.preventDefault()
  }
  const move = (those: readonly { place: string }[], to: string): void =>
    attempt(async () => {
      select(new Set())
      await moveInto(those, to)
      folder.reload()
    })
  const onDrop = (to: string, event: DragEvent): void => {
    const dragged = event.dataTransfer!.getData('application/x-dfs')
    if (dragged) return move(selected.has(dragged) ? alive : [{ place: dragged }], to)
    attempt(async () => upload(to, await pickedFrom(event.dataTransfer!)))
  }
  const setView = (grid: boolean): void => {
    setGrid(grid)
    localStorage.setItem('view', grid ? 'grid' : 'list')
  }

  return (
    <main
      class={detailedItem ? 'files with-details' : 'files'}
      onDragOver={(event) => {
        if (mayWrite) event.preventDefault()
      }}
      onDrop={(event) => {
        event.preventDefault()
        if (mayWrite) onDrop(place, event)
      }}
    >
      <div class="bar">
        <Crumbs place={place} name={session.drive || 'All files'} top={homePlace()} />
        <div class="search">
          <Icon name="search" />
          <input
            ref={search}
            type="search"
            placeholder="Search by name"
            aria-label="Search by name"
            value={words}
            onInput={(event) => setWords(event.currentTarget.value)}
            onKeyDown={(event) => {
              if (event.key === 'Escape') setWords('')
            }}
          />
        </div>
      </div>
      {chosen.length > 0 ? (
        <div class="tools selection" role="toolbar" aria-label="Selected files">
          <button type="button" class="icon-only" aria-label="Clear selection" onClick={() => select(new Set())}>
            <Icon name="close" />
          </button>
          <strong>{plural(chosen.length, 'item')}</strong>
          {alive.length > 0 && (
            <Tool
              icon="download"
              text="Download"
              onClick={() => {
                const url = downloadUrl(alive)
                if (url.length > 60_000)
                  complain(new Error('Too many items for one download. Download the whole folder instead.'))
                else download(url, alive.length === 1 ? alive[0].name : '')
              }}
            />
          )}
          {alive.length > 0 && mayWrite && (
            <>
              {alive.length === 1 && (
                <Tool icon="link" text="Share" onClick={() => ask({ what: 'share', place: alive[0].place })} />
              )}
              {alive.length === 1 && <Tool icon="rename" text="Rename" onClick={() => ask({ what: 'name' })} />}
              <Tool icon="move" text="Move" onClick={() => ask({ what: 'move' })} />
              <Tool icon="trash" text="Delete" onClick={() => removeThem(alive)} />
            </>
          )}
          {chosen.length === 1 && <Tool icon="info" text="Details" onClick={() => detail(chosen[0].place)} />}
        </div>
      ) : (
        <div class="tools" role="toolbar" aria-label="Folder">
          {mayWrite && <Upload folder={place} />}
          {mayWrite && <Tool icon="add" text="New folder" onClick={() => ask({ what: 'folder' })} />}
          <span class="quiet count">{folder.isWhole ? plural(folder.items.length, 'item') : 'Loading…'}</span>
          {deleted.length > 0 && (
            <button
              type="button"
              class="plain"
              aria-pressed={showsDeleted}
              onClick={() => setShowsDeleted(!showsDeleted)}
            >
              <Icon name="time" />
              <span>
                {showsDeleted ? 'Hide' : 'Show'} {deleted.length} deleted
              </span>
            </button>
          )}
          <span class="views" role="group" aria-label="View">
            <button
              type="button"
              class="icon-only"
              aria-label="List view"
              aria-pressed={!isGrid}
              onClick={() => setView(false)}
            >
              <Icon name="list" />
            </button>
            <button
              type="button"
              class="icon-only"
              aria-label="Grid view"
              aria-pressed={isGrid}
              onClick={() => setView(true)}
            >
              <Icon name="grid" />
            </button>
          </span>
        </div>
      )}
      {found && (
        <p class="quiet found" role="status">
          {found.isWhole ? `${plural(found.items.length, 'item')} found` : 'Searching…'} in “
          {nameOf(place) || 'all files'}” and its subfolders
        </p>
      )}
      <div class="content">
        {items.length === 0 && (found ? found.isWhole : folder.isWhole) ? (
          <Nothing error={found ? undefined : folder.error} isSearch={found !== undefined} mayWrite={mayWrite} />
        ) : (
          <Rows
            items={items}
            isGrid={isGrid}
            order={order}
            selected={selected}
            label={nameOf(place) || 'All files'}
            onOrder={setOrder}
            onSelect={select}
            onOpen={open}
            onKey={onKey}
            {...(mayWrite && { onDropOn: (item: Item, event: DragEvent) => onDrop(item.place, event) })}
          />
        )}
        {detailedItem && (
          <Details
            item={detailedItem}
            session={session}
            keepsAll={keepsAll}
            onClose={() => detail(undefined)}
            onShare={() => ask({ what: 'share', place: detailedItem.place })}
            onView={() => view(detailedItem.place)}
            onChanged={folder.reload}
          />
        )}
      </div>
      {viewedAt >= 0 && (
        <Viewer files={files} at={viewedAt} onAt={(at) => view(files[at].place)} onClose={() => view(undefined)}>
          <button
            type="button"
            onClick={() => {
              detail(viewed)
              view(undefined)
            }}
          >
            <Icon name="time" />
            <span class="wide-only">Versions</span>
          </button>
          {mayWrite && (
            <button
              type="button"
              onClick={() => {
                ask({ what: 'share', place: viewed! })
                view(undefined)
              }}
            >
              <Icon name="link" />
              <span class="wide-only">Share</span>
            </button>
          )}
        </Viewer>
      )}
      {asking?.what === 'share' && <ShareDialog place={asking.place} onClose={() => ask(undefined)} />}
      {asking?.what === 'folder' && (
        <Prompt
          title="New folder"
          label="Name"
          value=""
          action="Create"
          onClose={() => ask(undefined)}
          onDone={(name) => {
            ask(undefined)
            attempt(async () => {
              await makeFolder(place, name)
              folder.reload()
            })
          }}
        />
      )}
      {asking?.what === 'name' && alive[0] && (
        <Prompt
          title="Rename"
          label="New name"
          value={alive[0].name}
          action="Rename"
          onClose={() => ask(undefined)}
          onDone={(name) => {
            const from = alive[0].place
            ask(undefined)
            select(new Set())
            attempt(async () => {
              await rename(from, below(parentOf(from), name))
              folder.reload()
            })
          }}
        />
      )}
      {asking?.what === 'move' && (
        <PickFolder
          without={alive}
          start={place}
          onClose={() => ask(undefined)}
          onDone={(to) => {
            ask(undefined)
            move(alive, to)
          }}
        />
      )}
    </main>
  )
}

export function Tool({ icon, text, onClick }: { icon: IconName; text: string; onClick(): void }): JSX.Element {
  return (
    <button type="button" onClick={onClick}>
      <Icon name={icon} />
      <span>{text}</span>
    </button>
  )
}

function Upload({ folder }: { folder: string }): JSX.Element {
  const files = useRef<HTMLInputElement>(null)
  const whole = useRef<HTMLInputElement>(null)
  const take = (event: { currentTarget: HTMLInputElement }): void => {
    upload(folder, pickedBy(event.currentTarget))
    event.currentTarget.value = ''
  }
  return (
    <>
      <button type="button" class="primary" onClick={() => files.current!.click()}>
        <Icon name="upload" />
        <span>Upload</span>
      </button>
      <button type="button" class="wide-only" onClick={() => whole.current!.click()}>
        <Icon name="folder" />
        <span>Upload folder</span>
      </button>
      <input
        ref={files}
        class="unseen"
        type="file"
        multiple
        tabIndex={-1}
        aria-label="Files to upload"
        onChange={take}
      />
      <input
        ref={(input) => {
          whole.current = input
          input?.setAttribute('webkitdirectory', '')
        }}
        class="unseen"
        type="file"
        tabIndex={-1}
        aria-label="Folder to upload"
        onChange={take}
      />
    </>
  )
}

export function Crumbs({
  place,
  name,
  top = '',
  href = (to) => `#/${to}`,
}: {
  place: string
  name: string
  top?: string
  href?: (place: string) => string
}): JSX.Element {
  const parts = place
    .split('/')
    .filter(Boolean)
    .map((_, i, all) => all.slice(0, i + 1).join('/'))
  return (
    <nav class="crumbs" aria-label="Folder">
      <ol>
        {['', ...parts]
          .filter((part) => part.length >= top.length)
          .map((part) => {
            const text = part === '' ? name : nameOf(part)
            return (
              <li key={part}>
                {part === place ? (
                  <h1 aria-current="page" title={textOf(part)}>
                    {text}
                  </h1>
                ) : (
                  <a href={href(part)}>{text}</a>
                )}
              </li>
            )
          })}
      </ol>
    </nav>
  )
}

function Nothing({ error, isSearch, mayWrite }: { error: unknown; isSearch: boolean; mayWrite: boolean }): JSX.Element {
  if (error)
    return (
      <div class="nothing">
        <Icon name="alert" size={44} />
        <p>{(error as Error).message}</p>
        <a class="button" href="#/">
          Back to all files
        </a>
      </div>
    )
  if (isSearch)
    return (
      <div class="nothing">
        <Icon name="search" size={44} />
        <p>No files or folders match your search.</p>
      </div>
    )
  return (
    <div class="nothing">
      <Icon name="folder" size={44} />
      <p>This folder is empty.</p>
      {mayWrite && <p class="quiet">Drop files here, or choose “Upload”.</p>}
    </div>
  )
}

/** Searches below a folder for files whose names contain all the words. Undefined while `words` is empty. */
function useFound(place: string, words: string): { items: Item[]; isWhole: boolean } | undefined {
  const [found, set] = useState<{ items: Item[]; isWhole: boolean }>()
  const wanted = words.trim()
  useEffect(() => {
    if (!wanted) return set(undefined)
    const leaving = new AbortController()
    const timer = setTimeout(() => {
      const run = async (): Promise<void> => {
        const answer = await fetch(
          addressOf(`/find?words=${encodeURIComponent(wanted)}&${new URLSearchParams(pathArg(place))}`),
          { signal: leaving.signal },
        )
        const items: Item[] = []
        for await (const line of lines(answer.body!)) {
          const one = JSON.parse(line) as Entry | { searched: number }
          if ('searched' in one) set({ items, isWhole: true })
          else items.push({ ...one, place: placeOf(one.url), key: keyOf(one.name) })
          if (items.length % 20 === 1) set({ items: [...items], isWhole: false })
        }
      }
      run().catch((error: unknown) => {
        if (!leaving.signal.aborted) complain(error)
      })
    }, 200)
    return () => {
      clearTimeout(timer)
      leaving.abort()
    }
  }, [place, wanted])
  return found
}
