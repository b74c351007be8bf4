/**
 * Remembers the chunks that this device has freed lately, so that a storage device need not ask about all of its chunks
 * (docs/internals/protocol.md, "Unused chunks"). The list is only a hint: the storage device still asks about each of them.
 */
import { randomBytes } from 'node:crypto'
import { knob } from '../knobs.js'
import type { ChunkTable } from '../store/chunk-table.js'

const ID_BYTES = 32
export const SESSION_BYTES = 8
/** A storage device that has missed more than this many asks about everything. */
const KEPT_IDS = knob('freed-chunks.KEPT_IDS', 65_536)
/** Unused chunks that garbage collection has not dropped yet are added at each question, up to this many. */
const MAX_UNDROPPED = knob('freed-chunks.MAX_UNDROPPED', 4096)

/** A place in the list. Each opening of the store begins another session. */
export interface FreedCursor {
  session: Buffer
  position: number
}

/** The cursor is behind `ids`. If the list does not reach back to the question's cursor, it is at the end of the list. */
export interface FreedPage extends FreedCursor {
  ids: Buffer[]
  hasGap: boolean
  hasMore: boolean
}

export class FreedChunks {
  readonly #chunks: ChunkTable
  readonly #session = randomBytes(SESSION_BYTES)
  readonly #capacity = KEPT_IDS.value
  /** Allocated at the first question, because most drives have no storage device. */
  #ring: Buffer | undefined
  #end = 0
  #undropped = new Set<number>()

  constructor(chunks: ChunkTable) {
    this.#chunks = chunks
  }

  /** The caller has to write the pending references first. */
  after({ session, position }: FreedCursor, limit: number): FreedPage {
    const ring = (this.#ring ??= this.#begin())
    const undropped = this.#chunks.dead(0, MAX_UNDROPPED.value)
    for (const { num, id } of undropped) if (!this.#undropped.has(num)) this.#add(id)
    this.#undropped = new Set(undropped.map(({ num }) => num))
    const hasGap = !session.equals(this.#session) || position > this.#end || position < this.#end - this.#capacity
    const count = hasGap ? 0 : Math.min(limit, this.#end - position)
    const ids = Array.from({ length: count }, (_, i) => {
      const offset = ((position + i) % this.#capacity) * ID_BYTES
      return Buffer.from(ring.subarray(offset, offset + ID_BYTES))
    })
    const next = hasGap ? this.#end : position + count
    return { session: this.#session, position: next, ids, hasGap, hasMore: next < this.#end }
  }

  #begin(): Buffer {
    this.#chunks.removing.on((num) => {
      const id = this.#chunks.identity(num)?.id
      if (id) this.#add(id)
    })
    return Buffer.allocUnsafeSlow(this.#capacity * ID_BYTES)
  }

  #add(id: Buffer): void {
    id.copy(this.#ring!, (this.#end++ % this.#capacity) * ID_BYTES)
  }
}
