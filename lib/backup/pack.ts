/**
 * A pack holds sealed chunks as the store has them. Integers are little-endian.
 *
 *   (length u32 || sealed chunk)... || 0 u32 || sealed list || length of the sealed list u32
 *
 * The list has the id (32 bytes) and the length (u32) of each chunk. Since an id is the hash of its chunk, a pack whose
 * list is damaged can still be read from the front.
 */
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import { chunkId } from '../seal/chunk.js'
import { RANDOM_NONCE_OVERHEAD_BYTES } from '../seal/random-nonce.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Target } from './target.js'

/** Large enough to make the cost of a request negligible, and small enough to keep a few in memory. */
export const PACK_BYTES = 16 << 20
const MAX_PACK_CHUNKS = 16_384
/** The number of chunks after which this device begins the next pack. */
export const PACK_CHUNKS = knob('pack.PACK_CHUNKS', MAX_PACK_CHUNKS)
const LENGTH_BYTES = 4
const ID_BYTES = 32
const ENTRY_BYTES = ID_BYTES + LENGTH_BYTES
const MAX_TRAILER_BYTES = MAX_PACK_CHUNKS * ENTRY_BYTES + RANDOM_NONCE_OVERHEAD_BYTES + 1 + 2 * LENGTH_BYTES
/** Enough for the list of a pack of large chunks, so that one request reads it. */
const TAIL_BYTES = 8192
const MAX_UPLOADS = 2

/** `offset` and `length` are those of the sealed chunk in its pack. */
export interface PackEntry {
  id: Buffer
  offset: number
  length: number
}

/** Collects chunks into packs, and uploads the full ones in the background. */
export class PackWriter {
  /** The packs that are stored. */
  readonly written: StoredObject[] = []
  readonly #target: Target
  readonly #newName: () => string
  readonly #list = Buffer.allocUnsafeSlow(MAX_PACK_CHUNKS * ENTRY_BYTES)
  /** Each resolves to its buffer, which can then be used again. */
  readonly #uploads: Promise<Buffer>[] = []
  readonly #spare: Buffer[] = []
  #pack: Buffer | undefined
  #bytes = 0
  #count = 0

  constructor(target: Target, newName: () => string) {
    this.#target = target
    this.#newName = newName
  }

  async add(id: Buffer, sealed: Buffer): Promise<void> {
    if (this.#count === PACK_CHUNKS.value || this.#bytes + LENGTH_BYTES + sealed.length > PACK_BYTES) {
      this.#upload()
      if (this.#uploads.length > MAX_UPLOADS) this.#spare.push(await this.#uploads.shift()!)
    }
    const pack = (this.#pack ??= this.#spare.pop() ?? Buffer.allocUnsafeSlow(PACK_BYTES + MAX_TRAILER_BYTES))
    this.#bytes = pack.writeUInt32LE(sealed.length, this.#bytes)
    this.#bytes += sealed.copy(pack, this.#bytes)
    const at = this.#count++ * ENTRY_BYTES
    this.#list.writeUInt32LE(sealed.length, at + id.copy(this.#list, at))
  }

  /** Resolves when all chunks that were added are stored. */
  async flush(): Promise<void> {
    this.#upload()
    while (this.#uploads.length > 0) await this.#uploads.shift()
    this.#spare.length = 0
  }

  /** Waits until no upload is running, and ignores failures. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#uploads)
  }

  #upload(): void {
    const pack = this.#pack
    if (!pack) return
    const name = this.#newName()
    const list = this.#target.seal(name, this.#list.subarray(0, this.#count * ENTRY_BYTES))
    const listAt = pack.writeUInt32LE(0, this.#bytes)
    const end = pack.writeUInt32LE(list.length, listAt + list.copy(pack, listAt))
    this.#pack = undefined
    this.#bytes = this.#count = 0
    const upload = this.#target.put(name, pack.subarray(0, end)).then((stored) => {
      this.written.push(stored)
      return pack
    })
    // `add` or `flush` throws the failure.
    upload.catch(() => {})
    this.#uploads.push(upload)
  }
}

/** Reads only the list of a pack. Undefined if the pack is missing, or its list is damaged. */
export async function readList(target: Target, pack: StoredObject): Promise<PackEntry[] | undefined> {
  let tail = await target.read(pack, Math.max(0, pack.bytes - TAIL_BYTES))
  const listBytes = tail && trailerBytes(tail)
  if (tail && listBytes && listBytes > tail.length && listBytes <= Math.min(pack.bytes, MAX_TRAILER_BYTES)) {
    tail = await target.read(pack, pack.bytes - listBytes)
  }
  return tail && listIn(target, pack, tail)
}

function trailerBytes(tail: Buffer): number {
  return tail.length < LENGTH_BYTES ? Infinity : tail.readUInt32LE(tail.length - LENGTH_BYTES) + LENGTH_BYTES
}

/** `tail`: the last bytes of the pack, or all of them. Undefined if the list is damaged. */
export function listIn(target: Target, pack: StoredObject, tail: Buffer): PackEntry[] | undefined {
  const listAt = tail.length - trailerBytes(tail)
  const list = listAt < 0 ? undefined : target.open(pack.name, tail.subarray(listAt, -LENGTH_BYTES))
  if (!list || list.length > MAX_PACK_CHUNKS * ENTRY_BYTES) return undefined
  const entries: PackEntry[] = []
  let offset = LENGTH_BYTES
  for (let at = 0; at + ENTRY_BYTES <= list.length; at += ENTRY_BYTES) {
    const length = list.readUInt32LE(at + ID_BYTES)
    entries.push({ id: list.subarray(at, at + ID_BYTES), offset, length })
    offset += length + LENGTH_BYTES
  }
  return offset + trailerBytes(tail) === pack.bytes ? entries : undefined
}

/** The sealed chunks of a whole pack, not yet verified. Without a list, the lengths between them are followed. */
export function* chunksIn(bytes: Buffer, list: readonly PackEntry[] | undefined): Generator<Buffer> {
  if (list) {
    for (const { offset, length } of list) yield bytes.subarray(offset, offset + length)
    return
  }
  for (let at = LENGTH_BYTES, count = 0; at < bytes.length && count < MAX_PACK_CHUNKS; count++) {
    const length = bytes.readUInt32LE(at - LENGTH_BYTES)
    if (length === 0) return
    yield bytes.subarray(at, at + length)
    at += length + LENGTH_BYTES
  }
}

/** Verifies a whole pack that `target` has read, and releases it. `ids` are the hashes of the chunks as they are. */
export async function examinePack(
  target: Target,
  pack: StoredObject,
  bytes: Buffer | undefined,
): Promise<{ isIntact: boolean; ids: Buffer[] }> {
  const ids: Buffer[] = []
  if (!bytes) return { isIntact: false, ids }
  const pause = slicer()
  const list = listIn(target, pack, bytes)
  for (const sealed of chunksIn(bytes, list)) {
    ids.push(chunkId(sealed))
    await pause()
  }
  const isIntact = list !== undefined && hasIntactLengths(bytes, list) && list.every(({ id }, i) => id.equals(ids[i]))
  target.release(bytes)
  return { isIntact, ids }
}

/** Whether the lengths between the chunks of a whole pack agree with its list. */
function hasIntactLengths(bytes: Buffer, list: readonly PackEntry[]): boolean {
  const endAt = bytes.length - trailerBytes(bytes) - LENGTH_BYTES
  return (
    bytes.readUInt32LE(endAt) === 0 &&
    list.every(({ offset, length }) => bytes.readUInt32LE(offset - LENGTH_BYTES) === length)
  )
}
