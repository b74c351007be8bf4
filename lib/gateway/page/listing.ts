/** What a folder holds, as it is now: comes in pages, and again whenever somebody changes it. */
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
  /** Its place in the order of names. */
  key: string
  /** When it was deleted; it can still come back. */
  deletedMs?: number
}
export type Order = { by: 'name' | 'size' | 'mtimeMs'; isDown: boolean }

/** The first answer is small, for it fills the window; most folders are whole with it. */
const FIRST_ENTRIES = 1000
const PAGE_ENTRIES = 10_000
const DIGITS = 12
/** What dfs has not finished. */
const IN_MAKING = /^\.dfs-(uploads$|copy-)/
/** Of what is told of a folder's past. */
const MAX_EVENTS = 1000

export interface Folder {
  items: Item[]
  isWhole: boolean
  error: unknown
  reload: () => void
}

/** `base`: the address of a link, for what is shared by a link. `withPlaces`: some content may be elsewhere, and each file says whether. */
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
        // What is shown already stays until all of the new is here.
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
    // Whatever happened while it was away.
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

/** What was deleted from a folder and can come back. */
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
        /* nothing is kept */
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

/** As people order names: 9 before 10, whatever the case and accents. A comparison by Intl takes ten times as long, and a folder may have 100,000. */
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
