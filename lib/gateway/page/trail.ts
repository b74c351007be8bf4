/** Finds a file or folder again after it, or a folder above it, was renamed (lib/gateway/trail.ts). */
import { addressOf, get } from './api.js'
import { pathArg, placeOfPath } from './places.js'

export interface Trail {
  place: string
  /** Absent before the first `followed`. */
  ids?: string[]
  isThere?: boolean
}

export async function followed({ place, ids = [] }: Trail, signal?: AbortSignal): Promise<Trail> {
  const query = new URLSearchParams({ ...pathArg(place), trail: ids.join() })
  const now = await get<{ path: string; pathBase64?: string; trail: string[]; isThere: boolean }>(
    addressOf(`/trail?${query}`),
    signal,
  )
  return { place: placeOfPath(now), ids: now.trail, isThere: now.isThere }
}
