/** Searches below a folder for names that contain all the typed words. */
import type { JSX } from 'preact'
import { useEffect, useMemo, useRef } from 'preact/hooks'
import { addressOf, ask, errorOf, lines } from './api.js'
import { number, plural } from './format.js'
import { Icon } from './icons.js'
import { isInMaking, itemOf, type Item } from './listing.js'
import { useLoad, type Load } from './loader.js'
import { pathArg } from './places.js'
import type { Entry } from './types.js'

/** The most that the server returns. */
const MAX_FOUND = 1000
const TYPING_MS = 200
/** Results are shown in batches of this size. */
const BATCH = 20

export interface Found {
  items: Item[]
  /** 'cut': there are more matches than `items`. */
  state: 'searching' | 'all' | 'cut'
  error?: Error | undefined
  reload(): void
}

/** Undefined while `words` is empty. The search runs again when the drive changes. */
export function useFound(place: string, words: string): Found | undefined {
  const wanted = words.trim()
  const url = addressOf(`/find?${new URLSearchParams({ words: wanted, limit: String(MAX_FOUND), ...pathArg(place) })}`)
  const load: Load<Pick<Found, 'items' | 'state'>> = async (signal, show) => {
    await new Promise((resolve) => setTimeout(resolve, TYPING_MS))
    const items: Item[] = []
    for await (const line of lines((await ask('GET', url, undefined, {}, signal)).body!)) {
      const one = JSON.parse(line) as (Entry & { path: string }) | { isAll: boolean }
      if ('isAll' in one) return { items, state: one.isAll ? 'all' : 'cut' }
      if (!one.path.split('/').some(isInMaking)) items.push(itemOf(one))
      if (items.length % BATCH === 1) show({ items: [...items], state: 'searching' })
    }
    throw errorOf(0)
  }
  const { value, error, isPrevious, reload } = useLoad(wanted ? url : undefined, load, {
    followsDrive: true,
    keepsValue: true,
  })
  return useMemo(() => {
    const state = value && !isPrevious ? value.state : 'searching'
    return wanted ? { items: value?.items ?? [], state, error: value ? undefined : error, reload } : undefined
  }, [wanted, value, error, isPrevious])
}

export function SearchBox({ words, onWords }: { words: string; onWords(words: string): void }): JSX.Element {
  const field = useRef<HTMLInputElement>(null)
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      if (event.key !== '/' || (event.target as Element).closest('input, textarea, select, dialog')) return
      event.preventDefault()
      field.current!.focus()
    }
    window.addEventListener('keydown', onKey)
    return () => window.removeEventListener('keydown', onKey)
  }, [])
  return (
    <div class="search">
      <Icon name="search" />
      <input
        ref={field}
        type="search"
        placeholder="Search by name"
        aria-label="Search by name"
        maxLength={200}
        value={words}
        onInput={(event) => onWords(event.currentTarget.value)}
        onKeyDown={(event) => event.key === 'Escape' && onWords('')}
      />
    </div>
  )
}

export function FoundCount({ found: { items, state }, folder }: { found: Found; folder: string }): JSX.Element {
  const where = `in “${folder}” and its subfolders`
  return (
    <p class="quiet found" role="status">
      {state === 'searching' && `Searching ${where}…`}
      {state === 'all' && `${plural(items.length, 'item')} found ${where}`}
      {state === 'cut' &&
        `Showing the first ${number(items.length)} items ${where}. Add more words to narrow the search.`}
    </p>
  )
}
