/** What the network offers for recovering the files of a removed device (late-entries.ts). */
import type { Op } from '../../log/ops.js'

/** What the connected storage devices have of one removed device. */
export interface LateChanges {
  device: Buffer
  name: string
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
