/** Keeps this device's packs in line with what the recipients lack, for one round. */
import type { OnProgress } from '../api.js'
import { ChunkReader, type ChunkPlace } from '../backup/chunk-reader.js'
import { PACK_BYTES, PACK_CHUNKS, PackWriter } from '../backup/pack.js'
import { prefetch } from '../backup/prefetch.js'
import type { Target } from '../backup/target.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import { sealedLength } from '../seal/chunk.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Contents } from './contents.js'
import type { Demand } from './demand.js'
import { newName } from './formats.js'
import type { MailboxHost } from './host.js'

/** Each round adds small objects. More than this many of a kind are combined, so that the listing stays short. */
export const MAX_SMALL_OBJECTS = knob('pack-poster.MAX_SMALL_OBJECTS', 64, 2)
/** Every device keeps the ids of the chunks in transit in memory. */
const MAX_CHUNKS = 1 << 18
/** A chunk's length field, and its entry in the list of the pack. */
const CHUNK_OVERHEAD_BYTES = 40
const READ_BYTES = 2 << 20
const READ_CHUNKS = 256
const NO_FETCHING = new Set<number>()

export const sizeOf = (objects: readonly StoredObject[]): number => objects.reduce((sum, { bytes }) => sum + bytes, 0)

export class PackPoster {
  /** The chunks that are in the mailbox. */
  readonly posted = new Set<number>()
  /** Small packs whose chunks are posted again. Remove them afterwards. */
  replaced: StoredObject[] = []
  isFull = false
  readonly #host: MailboxHost
  readonly #contents: Contents
  readonly #target: Target
  #ownChunks = 0

  constructor(host: MailboxHost, contents: Contents, target: Target) {
    this.#host = host
    this.#contents = contents
    this.#target = target
  }

  /** Removes the packs that are damaged or that nobody needs, and notes what the others contain. */
  async review(demand: Demand, limitBytes: number): Promise<void> {
    const { chunks, device } = this.#host
    const contents = this.#contents
    await contents.indexPacks(this.#target)
    const [own, { unusable }, pause] = [new Set(contents.of(device.publicKey, 'pack')), contents, slicer()]
    const useful = new Map<StoredObject, number[]>()
    for (const pack of contents.listedPacks.filter(({ name }) => !unusable.has(name))) {
      const nums: number[] = []
      for (const id of contents.packs.get(pack.name)!.keys()) {
        nums.push(chunks.findById(Buffer.from(id, 'latin1')))
        await pause()
      }
      if (nums.some((num) => demand.has(num))) useful.set(pack, nums)
    }
    await contents.remove(
      this.#target,
      [...own].filter((pack) => !useful.has(pack)),
    )
    const small = [...own].filter(
      (pack) => pack.bytes < PACK_BYTES / 16 && (useful.get(pack)?.length ?? Infinity) < PACK_CHUNKS.value / 2,
    )
    const hasRoom = sizeOf(contents.of(device.publicKey)) + sizeOf(small) < limitBytes
    if (small.length > MAX_SMALL_OBJECTS.value && hasRoom) this.replaced = small
    for (const pack of this.replaced) useful.delete(pack)
    for (const [pack, nums] of useful) {
      for (const num of nums) this.posted.add(num)
      if (own.has(pack)) this.#ownChunks += nums.length
    }
  }

  /** Posts chunks while this device's objects stay within `limitBytes`. Returns false if `forMs` was not enough. */
  async post(
    nums: readonly number[],
    { limitBytes, forMs = Infinity }: { limitBytes: number; forMs?: number },
    onProgress?: OnProgress,
  ): Promise<boolean> {
    const { device, clock, timers } = this.#host
    const groups = await this.#groupsOf(nums, limitBytes - sizeOf(this.#contents.of(device.publicKey)))
    const bytesOf = (places: ChunkPlace[]): number => places.reduce((sum, { len }) => sum + len, 0)
    const progress = { phase: 'posting', done: 0, total: bytesOf(groups.flat()), unit: 'bytes' as const }
    const writer = new PackWriter(this.#target, () => newName(device.publicKey, 'pack', clock.nowMs()))
    const reader = new ChunkReader(this.#host, this.#target.signal)
    const untilMs = timers.nowMs() + forMs
    try {
      for await (const [places, found] of prefetch(groups, 2, (group) => reader.read(group, NO_FETCHING))) {
        for (const [i, sealed] of found.entries()) if (sealed) await writer.add(places[i].id, sealed)
        onProgress?.({ ...progress, done: (progress.done += bytesOf(places)) })
        if (timers.nowMs() > untilMs) break
      }
      await writer.flush()
      return progress.done === progress.total
    } catch (error) {
      if (!isDfsError(error, 'ENOSPC')) throw error
      await writer.close()
      // Without room for letters, nothing would ever be confirmed.
      await this.#contents.remove(this.#target, writer.written.length > 1 ? writer.written.splice(-1) : [])
      // Several packs are written at once, so a disk with little room may have taken none. Something has to travel.
      const storedBytes = sizeOf(this.#contents.of(device.publicKey))
      const lessBytes = Math.min(PACK_BYTES, progress.total / 2)
      if (writer.written.length === 0 && lessBytes > storedBytes) {
        this.isFull = false
        this.#ownChunks -= groups.flat().length
        await this.post(nums, { limitBytes: storedBytes + lessBytes }, onProgress)
      }
      return (this.isFull = true)
    } finally {
      reader.close()
      await writer.close()
      for (const pack of writer.written) this.#contents.objects.set(pack.name, pack)
    }
  }

  async #groupsOf(nums: readonly number[], roomBytes: number): Promise<ChunkPlace[][]> {
    const { chunks } = this.#host
    const [groups, pause] = [[] as ChunkPlace[][], slicer()]
    let groupBytes = Infinity
    for (const num of nums) {
      const place = chunks.placeOf(num)
      if (!place) continue
      roomBytes -= sealedLength(place.len) + CHUNK_OVERHEAD_BYTES
      if ((this.isFull ||= roomBytes < 0 || ++this.#ownChunks > MAX_CHUNKS)) break
      if (groupBytes >= READ_BYTES || groups.at(-1)!.length >= READ_CHUNKS) {
        groups.push([])
        groupBytes = 0
      }
      groups.at(-1)!.push({ ...place, num, id: chunks.identity(num)!.id })
      groupBytes += place.len
      await pause()
    }
    return groups
  }
}
