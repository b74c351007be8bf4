/**
 * The fragment of the address says what the page shows: '#status' is a view, '#/photos' a folder, and
 * '#/photos?view=photos/a.jpg' an open file. Opening a file adds an entry to the browser's history, so Back closes it.
 */
import { useEffect, useState } from 'preact/hooks'
import { normalized } from './places.js'

export interface Route {
  /** The folder. */
  place: string
  /** The place of the file in the viewer. */
  view?: string | undefined
  /** The place of the item whose details are shown. */
  details?: string | undefined
  /** Set while the folder is shown as it was at this time. */
  atMs?: number | undefined
  /** The text of the search. Unless a route has this field, it keeps the search of the present one in the same folder. */
  search?: string | undefined
  /** Such as 'size' or '-size'. Unless a route has this field, it keeps the order of the present one. */
  sort?: string | undefined
}

export function parseRoute(hash: string): Route {
  if (!hash.startsWith('#/')) return { place: '' }
  const [path, query = ''] = hash.slice(1).split('?')
  const texts = new URLSearchParams(query)
  // URLSearchParams would decode the places as UTF-8.
  const field = (name: string): string | undefined => {
    const value = new RegExp(`(?:^|&)${name}=([^&]+)`).exec(query)?.[1]
    return value && normalized(value)
  }
  return {
    place: normalized(path),
    view: field('view'),
    details: field('details'),
    atMs: Number(field('at')) || undefined,
    search: texts.get('search') ?? undefined,
    sort: texts.get('sort') ?? undefined,
  }
}

export function hashOf(route: Route): string {
  const now = parseRoute(location.hash)
  const { place, view, details, atMs, search, sort } = {
    sort: now.sort,
    search: now.place === route.place ? now.search : undefined,
    ...route,
  }
  const texts = new URLSearchParams({ ...(search && { search }), ...(sort && { sort }) }).toString()
  const places = Object.entries({ at: atMs, details, view }).filter(([, value]) => value !== undefined)
  const query = [texts, ...places.map(([name, value]) => `${name}=${value}`)].filter(Boolean).join('&')
  return `#/${place}${query && '?'}${query}`
}

export function goTo(route: Route): void {
  history.pushState({ from: hashOf(parseRoute(location.hash)) }, '', hashOf(route))
  announce()
}

/** Changes the current entry of the browser's history. */
export function replaceWith(route: Route): void {
  history.replaceState(history.state, '', hashOf(route))
  announce()
}

/** Goes back if that leads to the route, so that closing a file leaves no entry in the browser's history. */
export function returnTo(route: Route): void {
  if ((history.state as { from?: string } | null)?.from === hashOf(route)) history.back()
  else replaceWith(route)
}

function announce(): void {
  window.dispatchEvent(new HashChangeEvent('hashchange'))
}

export function useHash(): string {
  const [hash, set] = useState(location.hash)
  useEffect(() => {
    const look = (): void => set(location.hash)
    look()
    window.addEventListener('hashchange', look)
    return () => window.removeEventListener('hashchange', look)
  }, [])
  return hash
}
