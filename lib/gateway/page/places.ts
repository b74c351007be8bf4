/**
 * A place is a path of the drive without its first slash; '' is the root. It is percent-encoded byte by byte, because
 * names need not be UTF-8. Every path has exactly one spelling, which is safe in any part of a URL.
 */
import { addressOf, routeOf } from './api.js'
import type { Session } from './types.js'

export const SNAPSHOTS = '.dfs/snapshots'

/** '/files/a%20b?atMs=1' gives 'a%20b'. */
export function placeOf(url: string): string {
  return normalized(routeOf(url).replace(/^(\/s\/[^/]+)?\/files|\?.*/g, ''))
}

/** Turns any percent-encoded path into a place. */
export function normalized(path: string): string {
  // A large folder has 100,000 places, of which most need no change.
  return /^(\/[\w.~-]+)+$/.test(path) ? path.slice(1) : placeOfBytes(bytesOf(path))
}

export function urlOf(place: string, base = addressOf('')): string {
  return `${base}/files/${place}`
}

let home = ''

/** The folder of the session's token; '' for the whole drive. History and settings belong to the whole drive. */
export function homePlace(): string {
  return home
}

export function setHome({ folder }: Session): void {
  home = placeOfPath({ path: folder })
}

export function below(place: string, name: string): string {
  return placeOfBytes([...bytesOf(`${place}/`), ...new TextEncoder().encode(name)])
}

/** Where an item would be if it were in another folder. */
export function movedTo(folder: string, place: string): string {
  return normalized(`${folder}/${place.slice(place.lastIndexOf('/') + 1)}`)
}

/** 'a/b.txt' and 'copy' give the place of 'a/b (copy).txt'. */
export function withSuffix(place: string, suffix: string): string {
  const dot = place.lastIndexOf('.')
  const end = dot > place.lastIndexOf('/') + 1 ? dot : place.length
  return normalized(`${place.slice(0, end)} (${suffix})${place.slice(end)}`)
}

export function parentOf(place: string): string {
  return place.includes('/') ? place.slice(0, place.lastIndexOf('/')) : ''
}

/** The folder of the snapshot that contains a place, if there is one. */
export function snapshotOf(place: string): string | undefined {
  return place.startsWith(`${SNAPSHOTS}/`) ? place.split('/', 3).join('/') : undefined
}

/** Decodes a place for display. */
export function textOf(place: string): string {
  return new TextDecoder().decode(Uint8Array.from(bytesOf(place)))
}

/** The folder of a place, for display. */
export function folderTextOf(place: string): string {
  return place.includes('/') ? `/${textOf(parentOf(place))}` : 'All files'
}

export function nameOf(place: string): string {
  return textOf(place.slice(place.lastIndexOf('/') + 1))
}

/** Encodes a place as the path argument of a call. */
export function pathArg(place: string): Record<string, string> {
  return { pathBase64: btoa(`/${String.fromCharCode(...bytesOf(place))}`) }
}

export function placeOfPath({ path, pathBase64 }: { path: string; pathBase64?: string }): string {
  return placeOfBytes(
    pathBase64 === undefined ? [...new TextEncoder().encode(path)] : [...atob(pathBase64)].map((c) => c.charCodeAt(0)),
  )
}

function placeOfBytes(bytes: readonly number[]): string {
  return bytes
    .map((byte) => {
      const char = String.fromCharCode(byte)
      return /[\w.~/-]/.test(char) ? char : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`
    })
    .join('')
    .split('/')
    .filter(Boolean)
    .join('/')
}

function bytesOf(path: string): number[] {
  return path
    .split(/%([0-9a-f]{2})/i)
    .flatMap((part, i) => (i % 2 === 1 ? parseInt(part, 16) : [...new TextEncoder().encode(part)]))
}
