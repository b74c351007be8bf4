/** Starts downloads, and says why one has failed, which the browser does not. */
import { addressOf, ask } from './api.js'
import type { Item } from './listing.js'
import { complain } from './notices.js'
import { parentOf } from './places.js'

/** The server refuses longer headers. */
const MAX_URL_CHARS = 60_000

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
  check(url)
}

/** Requests the start of a download a second time, because a page cannot see the response to the first. */
function check(url: string): void {
  ask('GET', url).then(
    (answer) => answer.body?.cancel(),
    (error: Error) => complain(new Error(`The download has failed: ${error.message}`)),
  )
}

window.addEventListener('click', ({ target }) => {
  const link = (target as Element).closest<HTMLAnchorElement>('a[download]')
  if (link) check(link.href)
})
