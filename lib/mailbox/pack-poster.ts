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
import type { Demand, Due } from './demand.js'
import { newName } from './formats.js'
import type { MailboxHost } from './host.js'
import { spareOwnPacks } from './pack-guard.js'
import { Shares } from './shares.js'

/** The parts of the limit up to which each kind is posted, so that large files leave room for later small ones. */
export const FILL = { large: 0.75, small: 0.9, entries: 0.95 }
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
  isFull = false
  /** The disk or the bucket has refused a pack. */
  isOutOfSpace = false
  /** A pack that would have been removed may hold a last copy. */
  hasKeptSome = false
  /** The chunks that are in the mailbox. */
  readonly #posted = new Set<number>()
  /** The chunks in each of this device's packs that somebody needs, oldest pack first. */
  readonly #own = new Map<StoredObject, number[]>()
  /** Small packs whose chunks are posted again. */
  #replaced: StoredObject[] = []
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
    await this.#remove([...own].filter((pack) => !useful.has(pack)))
    const small = [...own].filter(
      (pack) => pack.bytes < PACK_BYTES / 16 && (useful.get(pack)?.length ?? Infinity) < PACK_CHUNKS.value / 2,
    )
    const hasRoom = sizeOf(contents.of(device.publicKey)) + sizeOf(small) < limitBytes * FILL.large
    if (small.length > MAX_SMALL_OBJECTS.value && hasRoom) this.#replaced = await this.#spare(small)
    for (const pack of this.#replaced) useful.delete(pack)
    for (const [pack, nums] of useful) {
      for (const num of nums) this.#posted.add(num)
      if (!own.has(pack)) continue
      this.#own.set(pack, nums)
      this.#ownChunks += nums.length
    }
  }

  /** Call it once the chunks of the small packs have been posted again. */
  removeReplaced(): Promise<void> {
    return this.#remove(this.#replaced)
  }

  async #remove(packs: readonly StoredObject[]): Promise<void> {
    await this.#contents.remove(this.#target, await this.#spare(packs))
  }

  async #spare(packs: readonly StoredObject[]): Promise<StoredObject[]> {
    const spare = await spareOwnPacks(this.#host, this.#contents, packs)
    this.hasKeptSome ||= spare.length < packs.length
    return spare
  }

  /** Returns the chunks to post. If they do not all fit, it makes room for each recipient's share, which is `claimed`. */
  async plan(demand: Demand, limitBytes: number): Promise<{ claimed: Due; rest: Due }> {
    const { lacks } = demand
    const { small, large } = await demand.due(this.#posted)
    const due = [...small, ...large]
    const storedBytes = sizeOf(this.#contents.of(this.#host.device.publicKey))
    const freeBytes = limitBytes * FILL.large - storedBytes
    if (lacks.length < 2 || (await this.#fits(due, freeBytes)))
      return { claimed: { small: [], large: [] }, rest: { small, large } }

    const total = { bytes: freeBytes + sizeOf([...this.#own.keys()]), chunks: MAX_CHUNKS }
    const shares = await Shares.of(total, lacks, this.#own)
    const claims = await shares.claim(due, (num) => this.#bytesOf(num))
    // Without claims, packs give way only to entries.
    const room = {
      bytes: limitBytes * (claims.size > 0 ? FILL.small : FILL.entries) - storedBytes,
      chunks: MAX_CHUNKS - this.#ownChunks,
    }
    const displaced = await shares.displace(room, async (pack) => (await this.#spare([pack])).length > 0)
    // A recipient that has lost a pack may now be below its share.
    if (displaced.length > 0) return this.#withdraw(displaced).then(() => this.plan(demand, limitBytes))

    // A backlog must not take the room for new small files, or each of them would displace a pack.
    const fresh = new Set(small.filter((num) => !claims.has(num) && lacks.every((lacked) => lacked.has(num))))
    return {
      claimed: { small: small.filter((num) => claims.has(num)), large: large.filter((num) => claims.has(num)) },
      rest: { small: [...fresh], large: due.filter((num) => !claims.has(num) && !fresh.has(num)) },
    }
  }

  async #withdraw(spare: readonly StoredObject[]): Promise<void> {
    await this.#contents.remove(this.#target, spare)
    for (const pack of spare) {
      const nums = this.#own.get(pack)!
      for (const num of nums) this.#posted.delete(num)
      this.#ownChunks -= nums.length
      this.#own.delete(pack)
    }
  }

  async #fits(nums: readonly number[], roomBytes: number): Promise<boolean> {
    if (this.#ownChunks + nums.length > MAX_CHUNKS) return false
    const pause = slicer()
    for (let i = 0; i < nums.length && roomBytes >= 0; i++) {
      roomBytes -= this.#bytesOf(nums[i])
      await pause()
    }
    return roomBytes >= 0
  }

  #bytesOf(num: number): number {
    return sealedLength(this.#host.chunks.placeOf(num)?.len ?? 0) + CHUNK_OVERHEAD_BYTES
  }

  /** Posts chunks while this device's objects stay within `limitBytes`. Returns false if `forMs` was not enough. */
  async post(
    nums: readonly number[],
    { limitBytes, forMs = Infinity }: { limitBytes: number; forMs?: number },
    onProgress?: OnProgress,
  ): Promise<boolean> {
    if (nums.length === 0) return true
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
      this.isOutOfSpace = true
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
