/** The live listing of a folder. It is loaded in pages, and reloaded whenever the folder changes. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import {
  addressOf,
  get,
  homePlace,
  nameOf,
  parentOf,
  pathArg,
  placeOf,
  placeOfPath,
  urlOf,
  type Entry,
  type Listing,
  type VersionLog,
} from './api.js'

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
/** Names of unfinished uploads and copies. */
const IN_MAKING = /^\.dfs-(uploads$|copy-)/
/** The most history events that are requested for a folder. */
const MAX_EVENTS = 1000

export interface Folder {
  items: Item[]
  isWhole: boolean
  error: unknown
  reload: () => void
}

/**
 * `base` is the address of the link, for a folder that is shared by a link. Set `withPlaces` if some content may be on
 * other devices: each entry then says whether its content is.
 */
export function useFolder(place: string, { base = '', withPlaces = false } = {}): Folder {
  const [state, set] = useState<{ place: string; items: Item[]; isWhole: boolean; error: unknown }>({
    place,
    items: [],
    isWhole: false,
    error: undefined,
  })
  const [turn, setTurn] = useState(0)
  const shown = useRef('')
  useEffect(() => {
    const leaving = new AbortController()
    const load = async (): Promise<void> => {
      let items: Item[] = []
      for (let after: number | null = 0; after !== null && !leaving.signal.aborted;) {
        const page: Listing = await get(
          `${urlOf(place, base || undefined)}?limit=${after === 0 ? FIRST_ENTRIES : PAGE_ENTRIES}&after=${after}${withPlaces ? '&locality=true' : ''}`,
        )
        items = [
          ...items,
          ...page.entries
            .filter(({ name }) => !IN_MAKING.test(name))
            .map((entry) => ({ ...entry, place: placeOf(entry.url), key: keyOf(entry.name) })),
        ]
        after = page.next
        // On a reload, keep the old listing until the new one is complete.
        if (!leaving.signal.aborted && (after === null || shown.current !== place))
          set({ place, items, isWhole: after === null, error: undefined })
      }
      shown.current = place
    }
    load().catch((error: unknown) => {
      if (!leaving.signal.aborted) set({ place, items: [], isWhole: true, error })
    })
    return () => leaving.abort()
  }, [place, turn, base, withPlaces])
  useEffect(() => {
    if (base) return undefined
    const changes = new EventSource(addressOf(`/changes?${new URLSearchParams(pathArg(place))}`))
    changes.addEventListener('changed', () => setTurn((n) => n + 1))
    // Reload after a reconnect, because changes may have been missed.
    let wasLost = false
    changes.addEventListener('error', () => {
      wasLost = true
    })
    changes.addEventListener('open', () => {
      if (wasLost) setTurn((n) => n + 1)
    })
    return () => changes.close()
  }, [place, base])
  const isStale = state.place !== place
  return {
    items: isStale ? [] : state.items,
    isWhole: !isStale && state.isWhole,
    error: isStale ? undefined : state.error,
    reload: () => setTurn((n) => n + 1),
  }
}

/** The items that were deleted from a folder and can be restored. */
export function useDeleted(place: string, { items, isWhole }: Pick<Folder, 'items' | 'isWhole'>): Item[] {
  const [log, set] = useState<{ place: string; events: VersionLog['events'] }>({ place, events: [] })
  useEffect(() => {
    if (!isWhole || homePlace() !== '') return undefined
    let isOver = false
    get<VersionLog>(addressOf(`/api/versions?${new URLSearchParams(pathArg(place))}&limit=${MAX_EVENTS}`)).then(
      ({ events }) => {
        if (!isOver) set({ place, events })
      },
      () => {
        /* no history is available */
      },
    )
    return () => {
      isOver = true
    }
  }, [place, items, isWhole])
  return useMemo(() => {
    if (log.place !== place) return []
    const there = new Set(items.map((item) => item.place))
    const gone = new Map<string, Item>()
    const seen = new Set<string>()
    for (const event of log.events) {
      const at = placeOfPath(event)
      if (parentOf(at) !== place || at === place || seen.has(at)) continue
      seen.add(at)
      if (event.what === 'deleted' && !there.has(at) && !IN_MAKING.test(nameOf(at)))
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
export function keyOf(name: string): string {
  return name
    .normalize('NFKD')
    .replace(/\p{M}/gu, '')
    .toLowerCase()
    .replace(/\d+/g, (digits) => digits.padStart(DIGITS, '0'))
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
