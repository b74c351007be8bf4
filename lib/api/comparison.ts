/** The results of comparing the trees of two devices (docs/reference/recovery.md#comparing-devices). */

/** Another device that has a different tree, although both have applied the same changes. */
export interface TreeDifference {
  device: string
  name: string
  /** The paths that differ, or that only one of the devices has. */
  paths: string[]
  /** More paths differ than are listed. */
  hasMore: boolean
  /** In the status: that device has offered its tree for a repair, which `acceptRepair` begins. */
  isRepairOffered?: true
}

export interface TreeComparison extends TreeDifference {
  result: 'same' | 'different' | 'repaired' | 'skipped'
  /** Why the device was skipped, or could not be repaired. */
  reason?: string
}

export interface FsckOptions {
  /** Also reads and verifies every chunk. */
  data?: boolean
  /** Repairs what can be repaired. With `compare`, it also offers this device's tree to the devices that differ. */
  repair?: boolean
  /** Also compares the tree with those of the connected devices. */
  compare?: boolean
}
