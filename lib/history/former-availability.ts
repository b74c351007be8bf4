/**
 * Checks that content from the automatic history can still be had. A device keeps only the former content that it had,
 * so the history here may refer to chunks that every device has dropped. Restoring them would create a lost file.
 * The same goes for current content while a device is set aside, because that device may drop it without asking.
 */
import { knob } from '../knobs.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'

const ANSWER_MS = 10_000
const BATCH_CHUNKS = knob('former-availability.BATCH_CHUNKS', 1000)

export interface FormerAvailabilityHost {
  readonly chunks: ChunkTable
  readonly replica: { readonly roster: { readonly hasSetAside: boolean } }
  /** See swarm/receipts.ts. A device that says it has a chunk keeps it for a while. */
  readonly receipts: {
    readonly peers: string[]
    poll(peers: string[], ids: Buffer[], waitMs: number): Promise<{ held: Set<string> }>
  }
}

export class FormerAvailability {
  readonly #host: FormerAvailabilityHost

  constructor(host: FormerAvailabilityHost) {
    this.#host = host
  }

  /** Returns those chunks that may have been dropped, and that neither this nor any connected device has. */
  async unavailable(
    nums: readonly number[],
    { isAllDoubtful = this.#host.replica.roster.hasSetAside } = {},
  ): Promise<Set<number>> {
    const { chunks, receipts } = this.#host
    const doubtful = nums.flatMap((num) => {
      const isAbsent = chunks.placeOf(num)?.seg === ELSEWHERE || chunks.bad.has(num)
      const known = isAbsent && chunks.identity(num)
      return known && (!known.isNeeded || isAllDoubtful) ? { num, id: known.id } : []
    })
    const missing = new Set<number>()
    for (let from = 0; from < doubtful.length; from += BATCH_CHUNKS.value) {
      const batch = doubtful.slice(from, from + BATCH_CHUNKS.value)
      const ids = batch.map(({ id }) => id)
      const { held } = await receipts.poll(receipts.peers, ids, ANSWER_MS)
      for (const { num, id } of batch) if (!held.has(id.toString('latin1'))) missing.add(num)
    }
    return missing
  }
}
