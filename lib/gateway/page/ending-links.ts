/** A share link ends for good when its item, or a folder above it, is renamed, moved or deleted. */
import { addressOf, get } from './api.js'
import { plural } from './format.js'
import { placeOfPath, textOf } from './places.js'
import { choose } from './questions.js'
import type { Share } from './types.js'

const MAX_NAMED = 5

/** The places of the working links to these items and to their contents. */
export async function linksAt(places: readonly string[]): Promise<string[]> {
  const tops = new Set(places)
  const isAffected = (place: string): boolean =>
    tops.has('') || [...place.matchAll(/\/|$/g)].some(({ index }) => tops.has(place.slice(0, index)))
  const shares = await get<Share[]>(addressOf('/shares'))
  return shares.flatMap((share) => (share.endedMs === null ? placeOfPath(share) : [])).filter(isAffected)
}

/** Resolves to whether the action may proceed. `action` is the label of the button, such as 'Rename'. */
export async function mayEndLinks(places: readonly string[], action: string, isCertain = true): Promise<boolean> {
  const links = places.length > 0 ? (await linksAt(places)).filter((place) => place !== '') : []
  if (links.length === 0) return true
  const paths = [...new Set(links)].map((place) => `/${textOf(place)}`)
  const named = paths.slice(0, MAX_NAMED).join(', ') + (paths.length > MAX_NAMED ? ', …' : '')
  const title = `This ${isCertain ? 'ends' : 'may end'} ${plural(links.length, 'share link')}`
  const text = `A link stops working when its item is renamed, moved or deleted, and Undo does not bring it back. Shared: ${named}`
  return (await choose(title, text, [`${action} anyway`])) !== undefined
}
