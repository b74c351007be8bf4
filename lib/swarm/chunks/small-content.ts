/**
 * Lets the content of small files follow their names across a pause (docs/reference/bandwidth.md). Otherwise a device
 * would be left with the names of a commit or a document that it cannot read, which is worse than not having them.
 *
 * The chunks are requested like a program's read-ahead, which no pause holds back, up to an hourly allowance. A storage
 * device does not know the sizes of files, so the device that sends it the entries names the chunks.
 */
import { knob } from '../../knobs.js'
import type { ContentOp } from '../../log/ops.js'
import { BoundedMap } from '../../util/bounded-map.js'
import type { SwarmHost } from '../host.js'
import { keyOf, type Entries } from '../messages.js'
import type { WantedChunk } from './chunk-exchange.js'
import { SMALL_FILE_BYTES, SmallFirst } from './small-first.js'

/** Git's index and packs have to arrive with the refs, so they count as small up to this size. */
const SMALL_GIT_FILE_BYTES = 8 << 20
const MAX_RECENT = knob('small-content.MAX_RECENT', 8192)
const HOUR_MS = 3_600_000

export class SmallContent {
  readonly #drive: SwarmHost
  readonly #queue: SmallFirst
  /** By `keyOf`: small chunks that this device may not want yet, because their entries or pins are still to come. */
  readonly #recent = new BoundedMap<string, true>(MAX_RECENT.value)
  readonly #fetched: Allowance
  readonly #offered: Allowance

  constructor(drive: SwarmHost, isLacking: (id: Buffer) => boolean) {
    const allowance = (): Allowance => new Allowance(drive, () => drive.settings?.pauseAllowanceBytes ?? Infinity)
    this.#drive = drive
    this.#queue = new SmallFirst(isLacking)
    this.#fetched = allowance()
    this.#offered = allowance()
  }

  /** Whether an op writes to a file in a git directory that is small only by the rule for git. */
  isSmallForGit({ ino, size }: ContentOp): boolean {
    return size > SMALL_FILE_BYTES && size <= SMALL_GIT_FILE_BYTES && this.#drive.isInGitDirectory?.(ino) === true
  }

  /** An op has arrived while its author or this device is paused. */
  arrived(op: ContentOp): void {
    for (const { id, len } of this.#isSmall(op) ? op.chunks : []) {
      this.#recent.set(keyOf(id), true)
      this.wanted(id, len)
    }
  }

  /** The chunks to name to a storage device that is about to get these entries. */
  offer({ incarnation, from, entries }: Entries, isPaused: boolean): Buffer[] {
    const { log } = this.#drive
    const ops = entries.flatMap((_, i) => log.ops(log.find(incarnation), from + i))
    const chunks = ops.flatMap((op) => (op.type === 'content' && this.#isSmall(op) ? op.chunks : []))
    return chunks.filter(({ len }) => !isPaused || this.#offered.take(len)).map(({ id }) => id)
  }

  offered(ids: readonly Buffer[]): void {
    for (const id of ids) this.#recent.set(keyOf(id), true)
  }

  /** This device should have a chunk. `len` is 0 if it is not known. */
  wanted(id: Buffer, len: number): void {
    if (this.#recent.size > 0 && this.#recent.has(keyOf(id))) this.#queue.named(id, len, 0)
  }

  /** The chunks to request now. */
  next(): WantedChunk[] {
    return this.#queue.next(Infinity, (bytes) => this.#fetched.take(bytes))
  }

  /** As SmallFirst.ended. */
  ended(key: string): boolean {
    return this.#queue.ended(key)
  }

  #isSmall(op: ContentOp): boolean {
    return op.size <= SMALL_FILE_BYTES || this.isSmallForGit(op)
  }
}

/** A token bucket that holds the allowance of one hour. The last chunk may overdraw it. */
class Allowance {
  readonly #host: Pick<SwarmHost, 'timers'>
  readonly #hourlyBytes: () => number
  #usedBytes = 0
  #atMs = 0

  constructor(host: Pick<SwarmHost, 'timers'>, hourlyBytes: () => number) {
    this.#host = host
    this.#hourlyBytes = hourlyBytes
  }

  take(bytes: number): boolean {
    const [hourlyBytes, nowMs] = [this.#hourlyBytes(), this.#host.timers.nowMs()]
    if (hourlyBytes === Infinity) return true
    this.#usedBytes = Math.max(0, this.#usedBytes - (hourlyBytes * (nowMs - this.#atMs)) / HOUR_MS)
    this.#atMs = nowMs
    if (this.#usedBytes >= hourlyBytes) return false
    this.#usedBytes += bytes
    return true
  }
}
