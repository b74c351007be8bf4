/** The live listing of a folder. It is loaded in pages, and reloaded whenever the folder changes. */
import { useEffect, useMemo } from 'preact/hooks'
import { ApiError, ask, queryOf } from './api.js'
import { watchFolder } from './changes.js'
import { useLoad, useLoaded, type Load } from './loader.js'
import { homePlace, nameOf, parentOf, pathArg, placeOf, placeOfPath, urlOf } from './places.js'
import { replaceWith, type Route } from './route.js'
import type { Entry, Listing, VersionLog } from './types.js'

/** The view Trash shows its contents. */
const DESKTOP_TRASH = /^\.Trash-\d+$/

export interface Item extends Entry {
  place: string
  /** The sort key of the name. */
  key: string
  /** The time of deletion, for a deleted item that can still be restored. */
  deletedMs?: number
}
export type Order = { by: 'name' | 'size' | 'mtimeMs'; isDown: boolean }

/** The first page is small, so that the window fills quickly. Most folders fit into it. */
const FIRST_ENTRIES = 1000
const PAGE_ENTRIES = 10_000
const DIGITS = 12
/** The names of the orders in the address. */
const SORTS = { name: 'name', size: 'size', mtimeMs: 'time' }
/** Names of unfinished uploads and copies. */
const IN_MAKING = /^\.dfs-(uploads$|copy-)/
/** The most history events that are requested for a folder. */
const MAX_EVENTS = 1000

export interface Folder {
  items: Item[]
  isWhole: boolean
  error: Error | undefined
  reload: () => void
}

type Page = Pick<Folder, 'items' | 'isWhole'>

const LOADING: Page = { items: [], isWhole: false }

export interface FolderOptions {
  /** The address of the link, for a folder that is shared by a link. */
  base?: string
  /** Each entry says whether its content is on other devices. */
  withPlaces?: boolean
  /** Lists the folder as it was at this time. */
  atMs?: number | undefined
  /** Reloads the listing when the folder changes. */
  isLive?: boolean
}

export function itemOf(entry: Entry): Item {
  return { ...entry, place: placeOf(entry.url), key: keyOf(entry.name) }
}

/** Share links serve neither symlinks nor special files. */
export function isShareable({ type }: Item): boolean {
  return type === 'file' || type === 'directory'
}

export function isInMaking(name: string): boolean {
  return IN_MAKING.test(name)
}

/** Yields the items so far after each page. Throws an ApiError with the code ENOTDIR if the place is a file. */
export async function* pagesOf(
  place: string,
  { base, withPlaces, atMs }: FolderOptions = {},
  signal?: AbortSignal,
): AsyncGenerator<Page> {
  const options = atMs === undefined ? (withPlaces ? '&locality=true' : '') : `&atMs=${atMs}`
  let items: Item[] = []
  for (let after: number | null = 0; after !== null;) {
    const url = `${urlOf(place, base)}?limit=${after === 0 ? FIRST_ENTRIES : PAGE_ENTRIES}&after=${after}${options}`
    const answer = await ask('GET', url, undefined, {}, signal)
    if (answer.headers.has('content-disposition')) {
      await answer.body?.cancel()
      throw new ApiError(400, 'ENOTDIR', `“${nameOf(place)}” is not a folder.`)
    }
    const page = (await answer.json()) as Listing
    items = [...items, ...page.entries.filter(({ name }) => !isInMaking(name) && !DESKTOP_TRASH.test(name)).map(itemOf)]
    after = page.next
    yield { items, isWhole: after === null }
  }
}

export function useFolder(place: string, options: FolderOptions = {}): Folder {
  const { base, withPlaces, atMs, isLive } = options
  const load: Load<Page> = async (signal, show) => {
    let last = LOADING
    for await (last of pagesOf(place, options, signal)) show(last)
    return last
  }
  const { value, error, reload } = useLoad(`${base} ${place} ${atMs}`, load, { dependsOn: withPlaces })
  useEffect(() => (isLive ? watchFolder(place, reload) : undefined), [place, isLive])
  return { ...(value ?? LOADING), error: value ? undefined : error, reload }
}

/** Like `useFolder`, for the folder in the address. If that turns out to be a file, it is opened in the viewer. */
export function useRoutedFolder(place: string, options: FolderOptions): Folder {
  const folder = useFolder(place, options)
  const isFile = place !== '' && folder.error instanceof ApiError && folder.error.code === 'ENOTDIR'
  useEffect(() => {
    if (isFile) replaceWith({ place: parentOf(place), view: place, atMs: options.atMs })
  }, [isFile, place])
  return isFile ? { ...folder, error: undefined } : folder
}

/** The items that were deleted from a folder and can be restored. */
export function useDeleted(place: string, { items, isWhole }: Folder, isWanted: boolean): Item[] {
  const query = queryOf('versions', { ...pathArg(place), limit: String(MAX_EVENTS) })
  const url = isWanted && isWhole && homePlace() === '' ? query : undefined
  const { value: log } = useLoaded<VersionLog>(url, { dependsOn: items })
  return useMemo(() => {
    if (!log) return []
    const there = new Set(items.map((item) => item.place))
    const gone = new Map<string, Item>()
    const seen = new Set<string>()
    for (const event of log.events) {
      const at = placeOfPath(event)
      if (parentOf(at) !== place || at === place || seen.has(at)) continue
      seen.add(at)
      if (event.what === 'deleted' && !there.has(at) && !isInMaking(nameOf(at)))
        gone.set(at, {
          name: nameOf(at),
          type: event.type,
          size: event.size ?? 0,
          mtimeMs: event.timeMs,
          url: urlOf(at),
          place: at,
          key: keyOf(nameOf(at)),
          deletedMs: event.timeMs,
        })
    }
    return [...gone.values()]
  }, [log, items, place])
}

/**
 * A key for natural sort order: 9 comes before 10, and case and accents are ignored. Comparing with Intl takes ten
 * times as long, and a folder may have 100,000 entries.
 */
function keyOf(name: string): string {
  return name
    .normalize('NFKD')
    .replace(/\p{M}/gu, '')
    .toLowerCase()
    .replace(/\d+/g, (digits) => digits.padStart(DIGITS, '0'))
}

/** The order in the address, and a function that changes it. */
export function useOrder(route: Route): [Order, (order: Order) => void] {
  const { sort = '' } = route
  const order = useMemo((): Order => {
    const by = (['size', 'mtimeMs'] as const).find((one) => sort.endsWith(SORTS[one])) ?? 'name'
    return { by, isDown: sort.startsWith('-') }
  }, [sort])
  const change = ({ by, isDown }: Order): void =>
    replaceWith({ ...route, sort: by === 'name' && !isDown ? undefined : `${isDown ? '-' : ''}${SORTS[by]}` })
  return [order, change]
}

/** Folders first. */
export function sorted(items: readonly Item[], { by, isDown }: Order): Item[] {
  const sign = isDown ? -1 : 1
  const byName = (a: Item, b: Item): number => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0)
  const compare =
    by === 'name'
      ? (a: Item, b: Item) => sign * byName(a, b)
      : (a: Item, b: Item) => sign * (a[by] - b[by]) || byName(a, b)
  return [...items].sort((a, b) => Number(b.type === 'directory') - Number(a.type === 'directory') || compare(a, b))
}
