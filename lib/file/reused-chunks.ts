/**
 * A write reuses the chunks that the store already has. If one had unnoticed damage, the new file would be unreadable
 * from the start. These checks mark such chunks, so that the write replaces them. They download nothing from a back end.
 */
import { chunkId, sealedLength } from '../seal/chunk.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { SegmentStore } from '../store/segments/segments.js'

interface ReuseHost {
  readonly chunks: ChunkTable
  readonly store: SegmentStore
}

type Place = NonNullable<ReturnType<ChunkTable['placeOf']>>

/** Checks the chunks with these content hashes. Returns undefined if none has to be read. */
export function checkReused(host: ReuseHost, cuts: readonly { h: Buffer }[]): Promise<unknown> | undefined {
  const checks = [...new Set(cuts.map(({ h }) => host.chunks.findByHash(h)))].flatMap((num) => {
    const place = placeOnDisk(host, num)
    if (!place) return []
    const reading = host.store.read(place.seg, place.off, sealedLength(place.len)).catch(() => undefined)
    return reading.then((sealed) => judge(host, num, place, sealed))
  })
  return checks.length > 0 ? Promise.all(checks) : undefined
}

/** The same for one small chunk, without yielding. */
export function checkReusedNow(host: ReuseHost, num: number): void {
  const place = placeOnDisk(host, num)
  if (!place) return
  let sealed: Buffer | undefined = Buffer.allocUnsafe(sealedLength(place.len))
  try {
    host.store.readSync(place.seg, place.off, sealed.length, sealed)
  } catch {
    sealed = undefined
  }
  judge(host, num, place, sealed)
}

function placeOnDisk({ chunks, store }: ReuseHost, num: number): Place | undefined {
  const place = num > 0 && chunks.isThere(num, store) ? chunks.placeOf(num) : undefined
  return place && place.seg > 0 && store.isHere(place.seg) ? { ...place } : undefined
}

function judge({ chunks }: ReuseHost, num: number, { seg, off }: Place, sealed: Buffer | undefined): void {
  const now = chunks.placeOf(num)
  // Garbage collection may have moved or removed it during the read.
  if (now?.seg !== seg || now.off !== off) return
  if (!sealed || !chunkId(sealed).equals(chunks.identity(num)!.id)) chunks.bad.add(num)
}
