/** The page's file actions, with undo. */
import { addressOf, ask, below, call, homePlace, nameOf, parentOf, pathArg, urlOf } from './api.js'
import { plural } from './format.js'
import type { Item } from './listing.js'
import { mayLose } from './losing.js'
import { notify } from './notices.js'

export async function remove(items: readonly Item[]): Promise<void> {
  if (!(await mayLose('Delete'))) return
  const atMs = Date.now()
  for (const { url } of items) await ask('DELETE', `${url}?recursive=true`)
  notify(
    items.length === 1 ? `Deleted “${items[0].name}”.` : `Deleted ${plural(items.length, 'item')}.`,
    homePlace() === '' ? () => bringBack(items, atMs) : undefined,
  )
}

/** Restores the items to their state at `atMs`. */
export async function bringBack(items: readonly { place: string }[], atMs: number): Promise<void> {
  for (const { place } of items) await call('restore', { ...pathArg(place), atMs })
}

export async function rename(from: string, to: string): Promise<void> {
  await move(from, to)
  notify(`Renamed to “${nameOf(to)}”.`, () => move(to, from))
}

export async function moveInto(items: readonly { place: string }[], folder: string): Promise<void> {
  const moved = items
    .filter(({ place }) => parentOf(place) !== folder)
    .map(({ place }) => ({
      from: place,
      to: `${folder ? `${folder}/` : ''}${place.slice(place.lastIndexOf('/') + 1)}`,
    }))
  for (const { from, to } of moved) await move(from, to)
  if (moved.length > 0)
    notify(`Moved ${plural(moved.length, 'item')} to “${nameOf(folder) || 'All files'}”.`, async () => {
      for (const { from, to } of moved) await move(to, from)
    })
}

async function move(from: string, to: string): Promise<void> {
  try {
    await ask('MOVE', urlOf(from), undefined, { destination: urlOf(to), overwrite: 'F' })
  } catch (error) {
    if ((error as { status?: number }).status === 412)
      throw new Error(`“${nameOf(to)}” already exists. Choose another name.`)
    throw error
  }
}

export async function makeFolder(folder: string, name: string): Promise<void> {
  await call('mkdir', pathArg(below(folder, name)))
}

/** The download URL: a single file, or an archive of the items. */
export function downloadUrl(items: readonly Item[]): string {
  const [first] = items
  if (items.length === 1 && first.type === 'file') return first.url
  return addressOf(`/archive?${items.map(({ place }) => `path=/${place}`).join('&')}`)
}

export function download(url: string, name = ''): void {
  const link = document.createElement('a')
  link.href = url
  link.download = name
  link.click()
}
