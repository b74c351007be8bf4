/** Shows photos and videos through the server's thumbnails. */
import type { JSX } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { ask } from './api.js'
import { Icon, iconOf } from './icons.js'
import { doubt, useLoad } from './loader.js'
import { Pending } from './loading.js'
import { useObserved } from './observable.js'

/** The files of which the server can make a thumbnail. */
const PHOTO = /\.(jpe?g|png|gif|webp|avif|tiff?|heic|heif|hif)$/i
const VIDEO = /\.(mp4|m4v|mov|3gp|webm|mkv|avi)$/i
/** The files that a browser can show as they are. */
const NATIVE = /\.(png|jpe?g|gif|webp|avif|bmp|ico)$/i
/** A smaller picture is shown as it is, which keeps its animation and its sharp edges. */
const SMALL_BYTES = 300e3
const MAX_SVG_BYTES = 10e6

export interface Shown {
  name: string
  size: number
  url: string
  mtimeMs: number
  /** The bytes of it that are only on other devices. */
  elsewhere?: number
}

export function isPicture(name: string): boolean {
  return PHOTO.test(name) || NATIVE.test(name)
}

export function hasThumbnail(name: string): boolean {
  return PHOTO.test(name) || VIDEO.test(name)
}

/** Whether a folder is best shown as a grid. */
export function isAlbum(items: readonly { name: string }[]): boolean {
  return 2 * items.filter(({ name }) => hasThumbnail(name)).length > items.length
}

/** The browser reuses pictures without asking the server, so each version needs its own address. */
function versionOf({ url, mtimeMs, size }: Shown): string {
  return `${url}${url.includes('?') ? '&' : '?'}v=${mtimeMs}-${size}`
}

export function thumbnailOf(file: Shown, size: 'small' | 'large'): string {
  // The small thumbnail gets better once the file is on this device.
  return `${versionOf(file)}${size === 'small' && file.elsewhere ? '-elsewhere' : ''}&thumbnail=${size}`
}

/** The addresses to try for a picture in the viewer, best first. */
export function sourcesOf(file: Shown): string[] {
  const original = versionOf(file)
  const isOriginalBetter = /\.(gif|bmp|ico)$/i.test(file.name) || (NATIVE.test(file.name) && file.size < SMALL_BYTES)
  if (isOriginalBetter) return [original]
  return [thumbnailOf(file, 'large'), ...(NATIVE.test(file.name) ? [original] : [])]
}

/** A small square picture of a file, or its icon if there is none. */
export function Thumbnail({ file, isLazy }: { file: Shown; isLazy?: boolean }): JSX.Element {
  const source = thumbnailOf(file, 'small')
  const [failed, fail] = useState('')
  const image = useRef<HTMLImageElement>(null)
  useLayoutEffect(() => {
    const { current } = image
    // Cancels the request of a tile that has scrolled away, so that the visible ones need not wait for it.
    return () => current?.removeAttribute('src')
  }, [])
  if (failed === source) return <Icon name={iconOf(file.name, 'file')} size={44} />
  return (
    <>
      <img
        ref={image}
        loading={isLazy ? 'lazy' : 'eager'}
        src={source}
        alt=""
        decoding="async"
        draggable={false}
        onError={() => fail(source)}
      />
      {VIDEO.test(file.name) && <Icon name="play" size={28} />}
    </>
  )
}

export function Picture({ file }: { file: Shown }): JSX.Element {
  const [failed, set] = useState<string[]>([])
  const isStale = useObserved(doubt) !== undefined
  // A picture that has failed may load once the server is back.
  useLayoutEffect(() => set([]), [isStale])
  const source = sourcesOf(file).find((one) => !failed.includes(one))
  if (!source) return <NoPreview name={file.name} />
  return <img class="preview" src={source} alt={file.name} onError={() => set([...failed, source])} />
}

/**
 * The server sends SVG only as a download. In an `img`, it can neither run scripts nor load anything. The address is a
 * data URL, because a blob URL has this page's origin, and the user may open it in a new tab.
 */
export function Svg({ file }: { file: Shown }): JSX.Element {
  const [failed, fail] = useState('')
  const isTooLarge = file.size > MAX_SVG_BYTES
  const { value: source, error } = useLoad(isTooLarge ? undefined : versionOf(file), async (signal) => {
    const answer = await ask('GET', file.url, undefined, { range: `bytes=0-${MAX_SVG_BYTES}` }, signal)
    const reader = new FileReader()
    reader.readAsDataURL(new Blob([await answer.blob()], { type: 'image/svg+xml' }))
    await new Promise((resolve) => reader.addEventListener('loadend', resolve))
    return reader.result as string
  })
  if (isTooLarge || file.size === 0 || source === failed) return <NoPreview name={file.name} />
  if (source === undefined) return <Pending error={error} />
  return <img class="preview drawing" src={source} alt={file.name} onError={() => fail(source)} />
}

export function NoPreview({ name }: { name: string }): JSX.Element {
  return (
    <p class="quiet nothing">
      <Icon name={iconOf(name, 'file')} size={44} />
      No preview is available for this file.
    </p>
  )
}
