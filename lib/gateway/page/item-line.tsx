/** One item of a change, with a link to it if it still exists. */
import type { JSX } from 'preact'
import { parentOf, placeOfPath, textOf } from './places.js'
import { verbOf } from './recent-text.js'
import { hashOf } from './route.js'
import type { ChangedItem } from './types.js'

export function ItemLine({ item }: { item: ChangedItem }): JSX.Element {
  return (
    <li>
      {verbOf(item)} <ItemPath item={item} />
      {item.from && <span class="quiet"> from /{textOf(placeOfPath(item.from))}</span>}
    </li>
  )
}

function ItemPath({ item }: { item: Pick<ChangedItem, 'path' | 'exists' | 'isFolder'> }): JSX.Element {
  const place = placeOfPath(item)
  if (!item.exists) return <bdi>/{textOf(place)}</bdi>
  return (
    <a class="link" href={hashOf(item.isFolder ? { place } : { place: parentOf(place), details: place })}>
      <bdi>/{textOf(place)}</bdi>
    </a>
  )
}
