/**
 * Finds the objects that a back end has lost or truncated. It lists each back end, then tries to read every object that
 * is not listed with the expected length.
 */
import type { SegmentObject } from '../object-table.js'
import { faultOf, type Backend } from './backend.js'
import type { Providers } from './providers.js'

/** Rejects if a back end cannot be used. */
export async function missingObjects(
  providers: Providers,
  objects: readonly SegmentObject[],
): Promise<SegmentObject[]> {
  const found = new Map<string, number>()
  const places = new Map(objects.map((o) => [`${o.backend} ${prefixOf(o)}`, o]))
  for (const place of places.values()) {
    await providers.call(place.backend, 'list', async (backend, signal) => {
      for await (const { name, bytes } of backend.list(prefixOf(place), signal))
        found.set(`${place.backend} ${name}`, bytes)
    })
  }
  const missing: SegmentObject[] = []
  for (const object of objects)
    if (found.get(`${object.backend} ${object.name}`) !== object.bytes && (await isMissing(providers, object)))
      missing.push(object)
  return missing
}

/** The names of those `objects` that a back end holds at their full length. */
export async function namesAt(
  backend: Backend,
  objects: readonly SegmentObject[],
  signal: AbortSignal,
): Promise<Set<string>> {
  const lengths = new Map(objects.map(({ name, bytes }) => [name, bytes]))
  const found = new Set<string>()
  for (const prefix of new Set(objects.map(prefixOf))) {
    for await (const { name, bytes } of backend.list(prefix, signal)) if (lengths.get(name) === bytes) found.add(name)
  }
  return found
}

function prefixOf({ name }: SegmentObject): string {
  return name.slice(0, name.indexOf('/') + 1)
}

/** Checks by reading the last byte, because a listing may be out of date. `precheck` runs as part of the request. */
export async function isMissing(
  providers: Providers,
  { backend: id, name, bytes }: SegmentObject,
  precheck?: (signal: AbortSignal) => Promise<void>,
): Promise<boolean> {
  try {
    await providers.call(id, 'read', async (backend, signal) => {
      await precheck?.(signal)
      await backend.read(name, bytes - 1, 1, signal)
    })
    return false
  } catch (error) {
    if (faultOf(error) === 'missing') return true
    throw error
  }
}
