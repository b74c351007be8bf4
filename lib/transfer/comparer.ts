/** Compares local files with files in the drive. Content that the store lacks is first taken from the local files. */
import type { DriveApi, Locality, OfferedPart, Path } from '../api.js'
import { fail, ifThere } from '../errors.js'
import { ContentHasher, digestFiles, type Digest, type DigestsFiles } from './digest.js'
import type { HostFiles } from './host.js'
import { skipFor, type Pair } from './pairs.js'
import { forEachAtOnce, Group, Slots } from './slots.js'
import { dataBlocksOf } from './sparse.js'

/** These keep a call within the limits of client/protocol.ts, even if each byte of a path has to be escaped. */
const CALL = { bytes: 256 << 10, pathBytes: 4096, paths: 128 }
/** The daemon answers an offer when its chunks are on the disk, and stores those of many offers together. */
const OFFERS_AT_ONCE = 32
const SMALL_BYTES = 64 << 10

export interface ComparerParts {
  host: HostFiles
  drive: DriveApi & Partial<DigestsFiles>
  signal: AbortSignal
  acceptsOffers: boolean
  /** False if the store is known to lack no content. */
  mayLackContent: boolean
  /** False if the store is known to have found no damage. */
  mayBeDamaged: boolean
}

export class Comparer {
  readonly #p: ComparerParts
  /** For the sources that the user has named. */
  readonly #hasDamage = new WeakMap<Pair, boolean>()

  constructor(parts: ComparerParts) {
    this.#p = parts
  }

  /** Reads both sides of each pair, and returns the pairs that are equal. Those that cannot be read are given up. */
  async equal(pairs: readonly Pair[]): Promise<Set<Pair>> {
    const { drive, signal } = this.#p
    const equal = new Set<Pair>()
    for (const group of inCalls(pairs)) {
      const paths = group.map(({ to }) => to)
      const [copies, sources] = await Promise.all([
        drive.digestFiles?.(paths, signal) ?? digestFiles(drive, paths, signal),
        // The call has to be sent before this process begins to read.
        new Promise(setImmediate).then(() => this.#digestSources(group)),
      ])
      this.#check()
      for (const [i, pair] of group.entries()) {
        if (sources[i] === null) pair.skip ??= { reason: 'error', text: 'it cannot be read' }
        else if (copies[i] === null)
          pair.skip = { reason: 'error', text: 'the copy cannot be read; connect to a device that has it' }
        else if (copies[i] === sources[i]) equal.add(pair)
      }
    }
    return equal
  }

  async #digestSources(pairs: readonly Pair[]): Promise<Digest[]> {
    const { host, signal } = this.#p
    const digests: Digest[] = []
    for (const pair of pairs) {
      const small = this.#readSmall(pair)
      digests.push(
        small ? new ContentHasher().add(0, small).digest() : (await digestFiles(host, [pair.source], signal))[0],
      )
    }
    return digests
  }

  #readSmall(pair: Pair): Buffer | undefined {
    try {
      return pair.stats.size > SMALL_BYTES ? undefined : this.#p.host.readNow(pair.source, pair.stats.size)
    } catch (error) {
      return void skipFor(pair, error)
    }
  }

  /** The pairs whose files in the drive are known to be damaged. */
  async damaged(pairs: readonly Pair[]): Promise<Set<Pair>> {
    if (!this.#p.mayBeDamaged) return new Set()
    const isDamaged = ({ bytesDamaged }: Locality): boolean => bytesDamaged !== undefined
    // One call clears a whole tree. A token for one folder has no other way to learn that nothing is damaged.
    for (const top of new Set(pairs.map(topOf)))
      if (!this.#hasDamage.has(top)) this.#hasDamage.set(top, (await this.#where([top], isDamaged)).size > 0)
    return this.#where(
      pairs.filter((pair) => this.#hasDamage.get(topOf(pair))),
      isDamaged,
    )
  }

  /** The pairs that can be compared without a download. */
  local(pairs: readonly Pair[]): Promise<Set<Pair>> {
    return this.#where(pairs, ({ bytesElsewhere }) => bytesElsewhere === 0)
  }

  async #where(pairs: readonly Pair[], test: (locality: Locality) => boolean): Promise<Set<Pair>> {
    const found = new Set<Pair>()
    await forEachAtOnce(pairs.values(), OFFERS_AT_ONCE, async (pair) => {
      this.#check()
      const locality = await ifThere(this.#p.drive.locality(pair.to))
      if (locality && test(locality)) found.add(pair)
    })
    return found
  }

  /** Offers the sources to the store, for content that is missing or damaged. Returns the pairs that turn out to differ. */
  async fill(pairs: readonly Pair[]): Promise<Set<Pair>> {
    const { acceptsOffers, mayLackContent } = this.#p
    if (!acceptsOffers) return new Set()
    const offered = mayLackContent ? pairs : [...(await this.damaged(pairs))]
    const differing = new Set<Pair>()
    const calls = new Group(new Slots(OFFERS_AT_ONCE))
    const next: { pair: Pair; part: OfferedPart; data: Buffer }[] = []
    const send = async (parts: typeof next): Promise<void> => {
      const data = Buffer.concat(parts.map((one) => one.data))
      for (const i of await this.#p.drive.offerContent(
        parts.map(({ part }) => part),
        data,
      ))
        differing.add(parts[i].pair)
    }
    for (const group of inCalls(offered)) {
      for (const pair of group) {
        for await (const { offset, data } of this.#piecesOf(pair)) {
          if (differing.has(pair)) break
          if (next.reduce((bytes, { part }) => bytes + part.length, data.length) > CALL.bytes)
            await calls.start(() => send(next.splice(0)))
          next.push({ pair, part: { path: pair.to, offset, length: data.length }, data })
        }
      }
      if (next.length > 0) await calls.start(() => send(next.splice(0)))
    }
    await calls.settled()
    calls.check()
    return differing
  }

  async *#piecesOf(pair: Pair): AsyncGenerator<{ offset: number; data: Buffer }> {
    const { host, drive } = this.#p
    const small = this.#readSmall(pair)
    if (small) return void (yield { offset: 0, data: small })
    try {
      const { bytesElsewhere, bytesDamaged = 0 } = await drive.locality(pair.to)
      if (bytesElsewhere + bytesDamaged === 0) return
      const file = await host.open(pair.source)
      try {
        for await (const { offset, block } of dataBlocksOf(file, pair.stats.size)) {
          this.#check()
          for (let at = 0; at < block.length; at += CALL.bytes)
            yield { offset: offset + at, data: block.subarray(at, at + CALL.bytes) }
        }
      } finally {
        await file.close()
      }
    } catch (error) {
      skipFor(pair, error)
    }
  }

  #check(): void {
    if (this.#p.signal.aborted) throw fail('EINTR', 'interrupted')
  }
}

function topOf(pair: Pair): Pair {
  return pair.parent ? topOf(pair.parent) : pair
}

export function* inCalls<T extends { to: Path }>(all: readonly T[]): Generator<T[]> {
  for (let start = 0, end = 0; start < all.length; start = end) {
    for (let bytes = 0; end < all.length && end - start < CALL.paths && bytes < CALL.pathBytes; end++)
      bytes += Buffer.byteLength(all[end].to)
    yield all.slice(start, end)
  }
}
