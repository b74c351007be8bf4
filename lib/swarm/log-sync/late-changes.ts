/** What the network offers for recovering the files of a device that was removed or set aside (late-entries.ts). */
import type { Op } from '../../log/ops.js'

/** What the connected storage devices have of one such device. */
export interface LateChanges {
  device: Buffer
  name: string
  /** Otherwise it was removed. */
  isAside?: boolean
  /** Grows with every further entry. */
  position: number
  /** Whether a device has copied their files up to this position. */
  isRecovered: boolean
  /** Whether some of them are known to write a file. Most late entries are mere acknowledgments. */
  hasFiles: boolean
  /** Whether the storage device has dropped the first of them, or `ops` has ended at an invalid one. */
  hasGap(): boolean
  /** Throws EIO if the storage device does not send them. */
  ops(): AsyncIterable<Op>
}

export interface LateSource {
  list(): LateChanges[]
  /** Returns those of the chunks that a connected device has, by `keyOf`. Throws EIO if one does not answer. */
  held(ids: readonly Buffer[]): Promise<Set<string>>
  /** Starts the download of the chunks that recovered files refer to. */
  fetchMissing(): void
}

export function writesFile(op: Op): boolean {
  return op.type === 'content' ? op.size > 0 : op.type === 'create' && op.target !== undefined
}
