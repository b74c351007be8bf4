/** What the checksums of the index have found. */
export interface IndexDamage {
  /** Pages that cannot be read. */
  damagedPages: number
  /** Pages in which a flipped bit was corrected in the last week. */
  correctedPages: number
  /** In the last week, the write-ahead log had commits behind a bad frame. */
  hasLostCommits: boolean
  /** In the last week, the index was rebuilt from its intact pages. */
  wasRebuilt: boolean
  /** What that may have cost: previous versions, settings of this device, or changes that had not synced. */
  losses: ('history' | 'settings' | 'changes')[]
  /** In the last week, a flipped bit in the key file was corrected. */
  wasKeyFileCorrected?: true
  /**
   * The rebuilt index lacks rows, and waits for `repairIndex`. `files` counts the affected files, and is absent if that
   * is unknown. `lacksOrder` says that the drive's ordering mode is lost.
   */
  unrepaired?: { files?: number; hasPeers: boolean; lacksOrder?: true }
}
