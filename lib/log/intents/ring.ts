/**
 * A ring of numbered, sealed records in a file (docs/internals/formats.md, "Intent ring"). A record follows the one before
 * it, or starts again at the beginning. The file grows while records are needed, and shrinks at rest.
 */
import { knob } from '../../knobs.js'
import { RECORD_OVERHEAD_BYTES } from '../../seal/intents.js'
import type { IntentCipher, IntentSealer } from '../../seal/intents.js'
import { MAX_RING_BYTES, type RingFile } from './ring-file.js'

/** The bytes before the first record belong to trial.ts and end-mark.ts. */
export const RING_START = 4096
/** The size at rest. It keeps deleting fast on a full disk. */
const MIN_BYTES = knob('ring.MIN_BYTES', 256 << 10, 2 * RING_START)
const MAX_BYTES = knob('ring.MAX_BYTES', MAX_RING_BYTES, 16 * RING_START)
/** From this size on, a ring that needs less than ROOMY_SHARE of it wraps instead of growing. Each page costs disk writes. */
const ROOMY_BYTES = knob('ring.ROOMY_BYTES', 16 << 20, 8 * RING_START)
const ROOMY_SHARE = 0.4
/** The plaintext of a record is at most this long. A longer append would be split between two flushes. */
export const MAX_RECORD_BYTES = 4 << 20
/** The file grows only if the disk has this many times its new size free. */
const FREE_TIMES = 16
/** Records up to this size share a buffer on their way to a file that is not mapped. */
const SCRATCH_BYTES = 64 << 10

/** The record with this number is at this offset, or else at RING_START. */
export interface Place {
  readonly number: number
  readonly at: number
}

/** The records from number `first` on are sealed with this key, up to the next run. */
export interface Run {
  readonly first: number
  readonly cipher: IntentCipher
  readonly key: Buffer
}

export class Ring {
  readonly #file: RingFile
  readonly #freeBytes: () => number
  #scratch: Buffer | undefined
  /** The size up to which the file is expected to grow. */
  #limit = MAX_BYTES.value
  #tailAt: number
  #headAt: number
  #number: number
  /** Undefined while no key may be used. */
  sealer: IntentSealer | undefined

  constructor(file: RingFile, tail: Place, next: Place, freeBytes: () => number) {
    this.#file = file
    this.#freeBytes = freeBytes
    this.#tailAt = tail.at
    this.#headAt = next.at
    this.#number = next.number
    if (file.size < MIN_BYTES.value) file.resize(MIN_BYTES.value)
  }

  /** The place of the next record. */
  get next(): Place {
    return { number: this.#number, at: this.#headAt }
  }

  get lastNumber(): number {
    return this.#number - 1
  }

  get isEmpty(): boolean {
    return this.#tailAt === this.#headAt
  }

  get isGrown(): boolean {
    return this.#file.size > MIN_BYTES.value
  }

  /** The share of the ring that the records from offset `at` on take. By default, all that are needed. */
  shareFrom(at = this.#tailAt): number {
    const bytes = this.#headAt - at
    const { size } = this.#file
    // A ring that has wrapped cannot grow.
    return (bytes < 0 ? bytes + size : bytes) / (this.#headAt < this.#tailAt ? size : Math.max(this.#limit, size))
  }

  /** Returns false if the record could not be written. */
  append(head: Buffer, data?: Uint8Array): boolean {
    const { sealer } = this
    const plainBytes = head.length + (data?.length ?? 0)
    const length = plainBytes + RECORD_OVERHEAD_BYTES
    const at = sealer && plainBytes <= MAX_RECORD_BYTES ? this.#roomFor(length) : undefined
    if (!sealer || at === undefined) return false
    const { mapping } = this.#file
    if (mapping && sealer.intoMapping) sealer.intoMapping(mapping, at, this.#number, head, data)
    else {
      const out =
        length > SCRATCH_BYTES ? Buffer.allocUnsafeSlow(length) : (this.#scratch ??= Buffer.alloc(SCRATCH_BYTES))
      sealer.intoBuffer(out, 0, this.#number, head, data)
      if (!this.#file.write(at, out.subarray(0, length))) {
        // A part of it may be on the disk, so this key must not seal another record with the same number.
        this.sealer = undefined
        return false
      }
    }
    this.#number++
    this.#headAt = at + length
    return true
  }

  /** The head never reaches the tail, because that means an empty ring. */
  #roomFor(length: number): number | undefined {
    const end = this.#headAt + length
    if (this.#headAt < this.#tailAt) return end < this.#tailAt ? this.#headAt : undefined
    const { size } = this.#file
    if (end <= size) return this.#headAt
    const mayWrap = RING_START + length < this.#tailAt
    if (mayWrap && size >= ROOMY_BYTES.value && end - this.#tailAt < size * ROOMY_SHARE) return RING_START
    return this.#grow(end) ? this.#headAt : mayWrap ? RING_START : undefined
  }

  #grow(leastBytes: number): boolean {
    const bytes = Math.min(this.#limit, Math.max(this.#file.size * 2, 2 ** Math.ceil(Math.log2(leastBytes))))
    if (bytes < leastBytes) return false
    if (bytes * FREE_TIMES <= this.#freeBytes() && this.#file.resize(bytes)) return true
    this.#limit = Math.max(this.#file.size, bytes / 2)
    return false
  }

  /** Frees the records before `tail`, or all. An empty ring starts again on pages that are dirty already. */
  release(tail: Place | undefined): void {
    if (tail) this.#tailAt = tail.at
    else this.#tailAt = this.#headAt = RING_START
  }

  /** Returns the pages of an empty ring to the system, which then need not write them to the disk. */
  shrink(): void {
    if (!this.isEmpty || this.#headAt !== RING_START) return
    this.#limit = MAX_BYTES.value
    if (this.#file.size !== MIN_BYTES.value) this.#file.resize(MIN_BYTES.value)
  }
}
