/** The port through which the replica asks the upkeep layer before changes become final. */
export interface Finality {
  /** Whether to tell other devices soon what this one has, because they hold much removed content until then. */
  statesSoon(): boolean
  /** Whether to wait with that, because content has to be fetched before its removal is final. */
  statesLater(): boolean
  /** Asked right before entries become final, after which the versions that they replaced are no longer known. */
  mayBeFinal(): boolean
}

export const ALWAYS_FINAL: Finality = { statesSoon: () => false, statesLater: () => false, mayBeFinal: () => true }
