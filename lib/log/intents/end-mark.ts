/**
 * Says where the acknowledged records of the intent ring end, so that a damaged record is not taken for the end. It is
 * written after each record. It has the form of a record, because only those can be written to the mapping. Its nonce
 * repeats, so the seal is only a checksum, under a key of its own that ties it to a run.
 */
import { createHash } from 'node:crypto'
import { intentSealer, LENGTH_BYTES, openIntent, RECORD_OVERHEAD_BYTES, type IntentSealer } from '../../seal/intents.js'
import { bootId } from '../../util/boot-id.js'
import type { Note } from './note.js'
import type { RingFile } from './ring-file.js'
import { RING_START, type Place, type Run } from './ring.js'

const FIELD_BYTES = 6
const BOOT_AT = 3 * FIELD_BYTES
const PLAIN_BYTES = BOOT_AT + FIELD_BYTES
const MARK_BYTES = PLAIN_BYTES + RECORD_OVERHEAD_BYTES
export const END_MARK_AT = RING_START - 64

export interface AcknowledgedEnd {
  /** The place after the last acknowledged record. */
  next: Place
  /** Whether the machine has run since, so that the ring cannot have lost a write to a power cut. */
  isSameBoot: boolean
}

export class EndMark {
  readonly #file: RingFile
  readonly #sealer: IntentSealer
  readonly #plain = Buffer.alloc(PLAIN_BYTES)
  readonly #sealed = Buffer.alloc(MARK_BYTES)

  constructor(file: RingFile, runKey: Buffer) {
    this.#file = file
    this.#sealer = intentSealer(keyOf(runKey), file.addon)
    bootHash().copy(this.#plain, BOOT_AT)
  }

  /** `next` is the place after the last record, and `commit` the number of the last commit before that record. */
  write(next: Place, commit: number): void {
    const { mapping } = this.#file
    this.#plain.writeUIntLE(next.number, 0, FIELD_BYTES)
    this.#plain.writeUIntLE(next.at, FIELD_BYTES, FIELD_BYTES)
    this.#plain.writeUIntLE(commit, 2 * FIELD_BYTES, FIELD_BYTES)
    if (mapping && this.#sealer.intoMapping) return this.#sealer.intoMapping(mapping, END_MARK_AT, 0, this.#plain)
    this.#sealer.intoBuffer(this.#sealed, 0, 0, this.#plain)
    this.#file.write(END_MARK_AT, this.#sealed)
  }
}

/** Undefined if the mark is torn or missing, or if a power cut has left it older or newer than the index. */
export function acknowledgedEnd(file: RingFile, note: Note, runs: readonly Run[]): AcknowledgedEnd | undefined {
  const sealed = file.read(END_MARK_AT + LENGTH_BYTES, MARK_BYTES - LENGTH_BYTES)
  for (const [i, { cipher, key }] of runs.entries()) {
    const plain = openIntent(cipher, keyOf(key), 0, sealed)
    if (!plain) continue
    const [number, at, commit] = [0, 1, 2].map((field) => plain.readUIntLE(field * FIELD_BYTES, FIELD_BYTES))
    if (commit <= note.commit && number > note.last && number <= (runs[i + 1]?.first ?? Infinity))
      return { next: { number, at }, isSameBoot: plain.subarray(BOOT_AT).equals(bootHash()) }
  }
  return undefined
}

function keyOf(runKey: Buffer): Buffer {
  return createHash('sha256').update('dfs intent end').update(runKey).digest()
}

function bootHash(): Buffer {
  return createHash('sha256').update(bootId()).digest().subarray(0, FIELD_BYTES)
}
