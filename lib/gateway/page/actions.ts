/** The page's file actions, with undo. */
import { addressOf, ask, call, hasStatus } from './api.js'
import { plural } from './format.js'
import type { Item } from './listing.js'
import { mayLose } from './losing.js'
import { notify } from './notices.js'
import { below, movedTo, nameOf, parentOf, pathArg, urlOf, withSuffix } from './places.js'
import { undoable } from './undoable.js'

/** The server refuses longer headers. */
const MAX_URL_CHARS = 60_000

export async function remove(items: readonly Item[]): Promise<void> {
  if (!(await mayLose('Delete'))) return
  const undo = await undoable(
    items.map(({ place }) => place),
    async () => {
      for (const { url } of items) await ask('DELETE', `${url}?recursive=true`)
    },
  )
  notify(items.length === 1 ? `Deleted “${items[0].name}”.` : `Deleted ${plural(items.length, 'item')}.`, undo)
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
    .map(({ place }) => ({ from: place, to: movedTo(folder, place) }))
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
    if (hasStatus(error, 412)) throw new Error(`“${nameOf(to)}” already exists. Choose another name.`, { cause: error })
    throw error
  }
}

export async function makeFolder(folder: string, name: string): Promise<void> {
  await call('mkdir', pathArg(below(folder, name)))
}

export async function copyInto(items: readonly { place: string }[], folder: string): Promise<void> {
  for (const { place } of items) {
    const copy = (to: string): Promise<Response> =>
      ask('COPY', urlOf(place), undefined, { destination: urlOf(to), overwrite: 'F' })
    await underFreeName(movedTo(folder, place), copy)
  }
  notify(`Copied ${plural(items.length, 'item')} to “${nameOf(folder) || 'All files'}”.`)
}

/**
 * Calls `create` with 'a.txt', 'a (copy).txt', 'a (copy 2).txt' and so on, for as long as it fails with `takenStatus`.
 * Returns the place that was free.
 */
export async function underFreeName(
  wanted: string,
  create: (place: string) => Promise<unknown>,
  isTaken = false,
  takenStatus = 412,
): Promise<string> {
  for (let n = isTaken ? 1 : 0; ; n++) {
    const place = n === 0 ? wanted : withSuffix(wanted, n === 1 ? 'copy' : `copy ${n}`)
    try {
      await create(place)
      return place
    } catch (error) {
      if (!hasStatus(error, takenStatus)) throw error
    }
  }
}

/** Downloads a single file, or an archive. `isAll`: the items are a whole folder. `base` is the address of a share link. */
export function download(items: readonly Item[], isAll: boolean, base = addressOf('')): void {
  const isFile = items.length === 1 && items[0].type === 'file'
  const places = isAll && items.length > 1 ? [parentOf(items[0].place)] : items.map(({ place }) => place)
  const url = isFile ? items[0].url : `${base}/archive?${places.map((place) => `path=/${place}`).join('&')}`
  if (url.length > MAX_URL_CHARS) throw new Error('Too many items for one download. Download the whole folder instead.')
  const link = document.createElement('a')
  link.href = url
  link.download = isFile ? items[0].name : ''
  link.click()
}

/** Whether a symlink leads to a folder. Throws a message for the user if it leads nowhere. */
export async function leadsToFolder({ name, url }: Item): Promise<boolean> {
  try {
    return !(await ask('HEAD', url)).headers.has('content-disposition')
  } catch (error) {
    if (hasStatus(error, 0)) throw error
    throw new Error(
      `The symbolic link “${name}” points to something that is not in the drive, or that you cannot open.`,
      { cause: error },
    )
  }
}
