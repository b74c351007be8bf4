/** Finds the records in the file of the intent ring, corrects a flipped bit, and finds the records behind worse damage. */
import { LENGTH_BYTES, openIntent, RECORD_OVERHEAD_BYTES } from '../../seal/intents.js'
import { flipUntil, MAX_CORRECTED_BYTES } from '../../util/flip-until.js'
import type { RingFile } from './ring-file.js'
import { MAX_RECORD_BYTES, RING_START, type Place, type Run } from './ring.js'

/** So many zeros at the end of a record are not a tag with one bad bit. */
const BLANK = Buffer.alloc(8)

export interface FoundRecord {
  readonly place: Place
  readonly plain: Buffer
  /** The place of the next record. */
  readonly next: Place
}

export class RingScan {
  readonly #file: RingFile
  readonly #runs: readonly Run[]
  readonly #end: Place | undefined

  /** `end` is the place after the last acknowledged record, if that is known. */
  constructor(file: RingFile, runs: readonly Run[], end?: Place) {
    this.#file = file
    this.#runs = runs
    this.#end = end
  }

  /** The records from `tail` on, up to the first one that is missing or cannot be corrected. */
  *from(tail: Place): Generator<FoundRecord> {
    for (let place = tail; ;) {
      const found = this.#intact(place) ?? this.#corrected(place)
      if (!found) return
      yield found
      place = found.next
    }
  }

  /** The records after the damaged one at `gap` that lead to the acknowledged end without a further gap. */
  behind(gap: Place): FoundRecord[] {
    if (!this.#end) return []
    const start = gap.at < this.#end.at ? gap.at : RING_START
    const bytes = this.#file.read(start, this.#end.at - start)
    const found: FoundRecord[] = []
    let next = this.#end
    for (let at = bytes.length - LENGTH_BYTES; at >= 0 && next.number > gap.number + 1; at--) {
      const plainBytes = bytes.readUInt32LE(at)
      if (start + at + plainBytes + RECORD_OVERHEAD_BYTES !== next.at) continue
      const record = this.#open({ number: next.number - 1, at: start + at }, plainBytes)
      if (!record) continue
      found.push(record)
      next = record.place
    }
    return found.reverse()
  }

  #intact({ number, at }: Place): FoundRecord | undefined {
    const open = (at: number): FoundRecord | undefined => this.#open({ number, at }, this.#length(at).readUInt32LE())
    return open(at) ?? open(RING_START)
  }

  #corrected({ number, at }: Place): FoundRecord | undefined {
    if (number >= (this.#end?.number ?? 0)) return undefined
    for (const start of new Set([at, RING_START])) {
      const found = this.#withOtherLength({ number, at: start }) ?? this.#withOtherBody({ number, at: start })
      if (found) return found
    }
    return undefined
  }

  #withOtherLength(place: Place): FoundRecord | undefined {
    const length = this.#length(place.at)
    const open = (): FoundRecord | undefined => this.#open(place, length.readUInt32LE())
    return flipUntil(length, () => open() !== undefined) ? open() : undefined
  }

  /** The search is slow, so the length must lead to the next record or the end. */
  #withOtherBody(place: Place): FoundRecord | undefined {
    const plainBytes = this.#length(place.at).readUInt32LE()
    const sealed = plainBytes <= MAX_CORRECTED_BYTES ? this.#sealed(place.at, plainBytes) : undefined
    if (!sealed || sealed.subarray(-BLANK.length).equals(BLANK)) return undefined
    const next = placeAfter(place, plainBytes)
    if (next.number === this.#end!.number ? next.at !== this.#end!.at : !this.#intact(next)) return undefined
    const open = (): FoundRecord | undefined => this.#open(place, plainBytes, sealed)
    return flipUntil(sealed, () => open() !== undefined) ? open() : undefined
  }

  #length(at: number): Buffer {
    return Buffer.concat([this.#file.read(at, LENGTH_BYTES)], LENGTH_BYTES)
  }

  /** The record at `at` without its length. Undefined if no record there can have that length. */
  #sealed(at: number, plainBytes: number): Buffer | undefined {
    const bytes = plainBytes + RECORD_OVERHEAD_BYTES
    if (plainBytes === 0 || plainBytes > MAX_RECORD_BYTES || at + bytes > this.#file.size) return undefined
    return this.#file.read(at + LENGTH_BYTES, bytes - LENGTH_BYTES)
  }

  #open(place: Place, plainBytes: number, sealed = this.#sealed(place.at, plainBytes)): FoundRecord | undefined {
    const run = this.#runs.findLast(({ first }) => first <= place.number)
    const plain = run && sealed && openIntent(run.cipher, run.key, place.number, sealed)
    return plain && { place, plain, next: placeAfter(place, plainBytes) }
  }
}

function placeAfter({ number, at }: Place, plainBytes: number): Place {
  return { number: number + 1, at: at + plainBytes + RECORD_OVERHEAD_BYTES }
}
