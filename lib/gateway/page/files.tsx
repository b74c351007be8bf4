/** The file browser: shows one folder at a time, with the actions for the selected items. */
import type { JSX } from 'preact'
import { useEffect, useMemo, useState } from 'preact/hooks'
import { copyInto, leadsToFolder, makeFolder, moveInto, remove, rename } from './actions.js'
import { addressOf, isPassing } from './api.js'
import { Prompt } from './dialog.js'
import { download } from './downloads.js'
import { upload } from './drive-upload.js'
import { Crumbs, Nothing, SelectionBar, Tool, ViewSwitch } from './folder-bars.js'
import { FolderTools } from './folder-tools.js'
import { plural } from './format.js'
import { Icon } from './icons.js'
import { isShareable, sorted, useDeleted, useOrder, useRoutedFolder, type Item } from './listing.js'
import { useLoaded } from './loader.js'
import { lazy, Remedy } from './loading.js'
import { Menu, type Action, type Point } from './menu.js'
import { attempt } from './notices.js'
import { PastBanner, restoreFrom, TimeDialog } from './past.js'
import { PickFolder } from './pick-folder.js'
import { pickedFrom, type Picked } from './picking.js'
import { isAlbum } from './pictures.js'
import { below, homePlace, nameOf, parentOf, placeOfPath, snapshotOf } from './places.js'
import { goTo, hashOf, replaceWith, returnTo, type Route } from './route.js'
import { Rows } from './rows.js'
import { FoundCount, SearchBox, useFound } from './search.js'
import { ShareDialog } from './share-dialog.js'
import type { Session, Share } from './types.js'
import { Viewer } from './viewer.js'

const Details = lazy(async () => (await import('./views.js')).Details)

/** Interval between updates of the marks on shared files. Links also expire, and are created elsewhere. */
const LINKS_MS = 30_000

/** The open dialog or menu. */
type Asking =
  | { what: 'folder' | 'time' }
  | { what: 'share' | 'name'; item: Item }
  | { what: 'Move' | 'Copy'; items: readonly Item[] }
  | { what: 'menu'; items: readonly Item[]; at: Point }

export interface FilesProps {
  route: Route
  session: Session
  keepsAll: boolean
  isAllHere: boolean
}

export function Files(props: FilesProps): JSX.Element {
  // The key resets the selection.
  return <Folder {...props} key={`${props.route.place} ${props.route.atMs}`} />
}

function Folder({ route, session, keepsAll, isAllHere }: FilesProps): JSX.Element {
  const [order, onOrder] = useOrder(route)
  const { place, atMs } = route
  const snapshot = snapshotOf(place)
  const isPresent = atMs === undefined && snapshot === undefined
  const mayWrite = session.mayWrite && isPresent
  const title = nameOf(place) || session.drive || 'All files'
  const folder = useRoutedFolder(place, { withPlaces: !isAllHere, atMs, isLive: isPresent })
  const deleted = useDeleted(place, folder, isPresent)
  const links = useLoaded<Share[]>(isPresent ? addressOf('/shares') : undefined, { everyMs: LINKS_MS })
  const [showsDeleted, setShowsDeleted] = useState(false)
  const [view, setView] = useState(localStorage.getItem('view'))
  const isGrid = useMemo(() => (view === null ? isAlbum(folder.items) : view === 'grid'), [view, folder.items])
  const words = route.search ?? ''
  const setWords = (search: string): void => replaceWith({ ...route, search })
  const found = useFound(place, words)
  const [selected, select] = useState<ReadonlySet<string>>(new Set())
  const [asking, ask] = useState<Asking>()
  const all = found?.items ?? folder.items
  const items = useMemo(
    () => sorted(showsDeleted && !found ? [...all, ...deleted] : all, order),
    [all, deleted, showsDeleted, order, found],
  )
  const shared = useMemo(
    () => new Set(links.value?.filter(({ endedMs }) => endedMs === null).map(placeOfPath)),
    [links.value],
  )
  const chosen = items.filter((item) => selected.has(item.place))
  const viewed = items.find((item) => item.place === route.view)
  const detailed = items.find((item) => item.place === route.details)
  useEffect(() => {
    document.title = `${title} – dfs`
  }, [])

  const reload = (): void => {
    folder.reload()
    found?.reload()
    links.reload()
  }
  const change = (action: () => Promise<void>): void => {
    ask(undefined)
    select(new Set())
    attempt(() => action().finally(reload))
  }
  const add = (picked: Picked[]): void => attempt(() => upload(place, picked))
  const detail = (item: Item): void => (route.details ? replaceWith : goTo)({ place, details: item.place })
  const open = (item: Item): void =>
    attempt(async () => {
      if (item.deletedMs !== undefined) return detail(item)
      const isFolder = item.type === 'symlink' ? await leadsToFolder(item) : item.type === 'directory'
      goTo(isFolder ? { place: item.place, atMs } : { ...route, view: item.place })
    })
  const actionsFor = (those: readonly Item[]): Action[] => {
    const alive = those.filter((item) => item.deletedMs === undefined)
    const one = alive.length === 1 ? alive[0] : undefined
    const isAny = alive.length > 0
    const actions: (Action | false | undefined)[] = [
      // The server makes no archives of past folders.
      (atMs === undefined ? isAny : one?.type === 'file') && {
        icon: 'download',
        text: 'Download',
        run: () => attempt(async () => download(alive, !found && alive.length === folder.items.length)),
      },
      mayWrite &&
        one &&
        isShareable(one) && { icon: 'link', text: 'Share', run: () => ask({ what: 'share', item: one }) },
      mayWrite && one && { icon: 'rename', text: 'Rename', run: () => ask({ what: 'name', item: one }) },
      mayWrite && isAny && { icon: 'move', text: 'Move', run: () => ask({ what: 'Move', items: alive }) },
      session.mayWrite &&
        atMs === undefined &&
        isAny && { icon: 'copy', text: 'Copy', run: () => ask({ what: 'Copy', items: alive }) },
      mayWrite && isAny && { icon: 'trash', text: 'Delete', run: () => change(() => remove(alive)) },
      session.mayWrite &&
        atMs !== undefined && {
          icon: 'undo',
          text: 'Restore',
          run: () => attempt(() => restoreFrom(alive, atMs, place)),
        },
      isPresent && those.length === 1 && { icon: 'info', text: 'Details', run: () => detail(those[0]) },
      found &&
        one && {
          icon: 'folder',
          text: 'Open folder',
          run: () => goTo({ place: parentOf(one.place), search: undefined }),
        },
    ]
    return actions.filter((action) => action !== false && action !== undefined)
  }
  const onKey = (event: KeyboardEvent, item: Item | undefined): void => {
    const wanted = { Delete: 'Delete', F2: 'Rename' }[event.key]
    const action = actionsFor(chosen.length > 0 || !item ? chosen : [item]).find(({ text }) => text === wanted)
    // A key that is held down would go on with the next item.
    if (event.repeat) return
    if (event.key === 'Backspace' && place !== (snapshot ?? homePlace())) goTo({ place: parentOf(place), atMs })
    else if (action) action.run()
    else return
    event.preventDefault()
  }
  const onMenu = (item: Item, at: Point): void => {
    const those = selected.has(item.place) ? chosen : [item]
    if (actionsFor(those).length > 0) ask({ what: 'menu', items: those, at })
  }
  const onDrop = (to: string, event: DragEvent): void => {
    const dragged = event.dataTransfer!.getData('application/x-dfs')
    const those = (selected.has(dragged) ? chosen : items.filter((item) => item.place === dragged)).filter(
      (item) => item.deletedMs === undefined,
    )
    if (!dragged) attempt(async () => upload(to, await pickedFrom(event.dataTransfer!)))
    // A search hit that is dropped on the list itself has only slipped.
    else if (to !== place && !those.some((item) => item.place === to)) change(() => moveInto(those, to))
  }
  const close = (): void => ask((now) => (now === asking ? undefined : now))
  const error = found ? found.error : folder.error

  return (
    <main
      class={detailed ? 'files with-details' : 'files'}
      onDragOver={(event) => mayWrite && event.preventDefault()}
      onDrop={(event) => {
        event.preventDefault()
        if (mayWrite) onDrop(place, event)
      }}
    >
      <div class="bar">
        <Crumbs place={place} name={session.drive || 'All files'} top={snapshot ?? homePlace()} atMs={atMs} />
        {atMs === undefined && <SearchBox words={words} onWords={setWords} />}
      </div>
      {atMs !== undefined && <PastBanner place={place} atMs={atMs} mayWrite={session.mayWrite} />}
      {snapshot && (
        <div class="banner">
          <Icon name="archive" />
          <p>This is a snapshot, which cannot be changed. To restore files, copy them to the drive.</p>
        </div>
      )}
      {chosen.length > 0 ? (
        <SelectionBar
          count={chosen.length}
          actions={actionsFor(chosen)}
          onAll={() => select(new Set(items.map((item) => item.place)))}
          onNone={() => select(new Set())}
        />
      ) : (
        <FolderTools
          count={folder.isWhole ? plural(folder.items.length, 'item') : folder.error ? '' : 'Loading…'}
          onPicked={mayWrite && !folder.error ? add : undefined}
          onNewFolder={() => ask({ what: 'folder' })}
          onHistory={homePlace() === '' && !snapshot ? () => ask({ what: 'time' }) : undefined}
          deleted={{ count: deleted.length, isShown: showsDeleted, show: setShowsDeleted }}
        >
          <ViewSwitch
            isGrid={isGrid}
            order={order}
            onOrder={onOrder}
            onGrid={(grid) => {
              setView(grid ? 'grid' : 'list')
              localStorage.setItem('view', grid ? 'grid' : 'list')
            }}
          />
        </FolderTools>
      )}
      {found && !error && <FoundCount found={found} folder={title} />}
      <div class="content">
        {error ? (
          <Nothing icon="alert" text={error.message}>
            {isPassing(error) ? (
              <Remedy error={error} />
            ) : (
              <a class="button" href="#/">
                Back to all files
              </a>
            )}
          </Nothing>
        ) : items.length === 0 && found?.state === 'all' ? (
          <Nothing icon="search" text="No files or folders match your search." />
        ) : items.length === 0 && !found && folder.isWhole ? (
          <Nothing icon="folder" text="This folder is empty.">
            {mayWrite && <p class="quiet">Drop files here, or choose “Upload”.</p>}
          </Nothing>
        ) : (
          <Rows
            {...{ items, isGrid, order, selected, shared, atMs, onOrder, onKey, onMenu }}
            label={title}
            address={hashOf({ place, atMs })}
            detailed={route.details}
            showsFolders={found !== undefined}
            onSelect={select}
            onOpen={open}
            {...(mayWrite && { onDropOn: (item: Item, event: DragEvent) => onDrop(item.place, event) })}
          />
        )}
        {detailed && (
          <Details
            item={detailed}
            session={session}
            keepsAll={keepsAll}
            onClose={() => returnTo({ place })}
            onShare={() => ask({ what: 'share', item: detailed })}
            onView={() => goTo({ ...route, view: detailed.place })}
            onChanged={reload}
          />
        )}
      </div>
      <Viewer items={items} route={route} mayEdit={mayWrite}>
        {isPresent && <Tool icon="info" text="Details" run={() => returnTo({ place, details: route.view })} />}
        {mayWrite && viewed?.type === 'file' && (
          <Tool icon="link" text="Share" run={() => ask({ what: 'share', item: viewed })} />
        )}
      </Viewer>
      {asking?.what === 'menu' && (
        <Menu
          label={asking.items.length === 1 ? asking.items[0].name : plural(asking.items.length, 'item')}
          at={asking.at}
          actions={actionsFor(asking.items)}
          onClose={close}
        />
      )}
      {asking?.what === 'time' && <TimeDialog place={place} atMs={atMs} onClose={close} />}
      {asking?.what === 'share' && <ShareDialog item={asking.item} onCreated={links.reload} onClose={close} />}
      {asking?.what === 'folder' && (
        <Prompt
          title="New folder"
          label="Name"
          value=""
          action="Create"
          onClose={close}
          onDone={(name) => change(() => makeFolder(place, name))}
        />
      )}
      {asking?.what === 'name' && (
        <Prompt
          title="Rename"
          label="New name"
          value={asking.item.name}
          action="Rename"
          onClose={close}
          onDone={(name) =>
            name === asking.item.name
              ? close()
              : change(() => rename(asking.item.place, below(parentOf(asking.item.place), name)))
          }
        />
      )}
      {(asking?.what === 'Move' || asking?.what === 'Copy') && (
        <PickFolder
          verb={asking.what}
          without={asking.items}
          start={snapshot ? homePlace() : place}
          onClose={close}
          onDone={(to) => change(() => (asking.what === 'Move' ? moveInto : copyInto)(asking.items, to))}
        />
      )}
    </main>
  )
}
