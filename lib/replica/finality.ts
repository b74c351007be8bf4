/** The port through which the replica asks the upkeep layer before changes become final. */
export interface Finality {
  /**
   * Whether to state soon which entries this device has, because other devices keep much removed content until then.
   */
  statesSoon(): boolean
  /** Whether to delay that statement, because content has to be fetched before its removal is final. */
  statesLater(): boolean
  /** Asked right before entries become final, after which the versions that they replaced are no longer known. */
  mayBeFinal(): boolean
  /** Whether the changes that wait to become final take so much room that an absent device should be set aside. */
  isWaitCostly(): boolean
  /** Does the background work that `mayBeFinal` would wait for, if it depends on nothing outside this device. */
  catchUp(): Promise<unknown>
}

export const ALWAYS_FINAL: Finality = {
  statesSoon: () => false,
  statesLater: () => false,
  mayBeFinal: () => true,
  isWaitCostly: () => false,
  catchUp: async () => {},
}
