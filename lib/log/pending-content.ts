/** The port through which the journal asks about bytes that programs have written and the tree does not have yet. */
export interface PendingContent {
  /** Whether more data is expected: a program has written to the file since `sinceMs`, or it is being flushed. */
  isBeingWritten(ino: number, sinceMs: number): boolean
  /** Adds the file's unflushed writes to the open batch, if that is possible without waiting. */
  flush(ino: number): void
  /** Flushes the writes of all files into the tree. */
  flushAll(): Promise<void>
  /** Whether the open batch gives a name to a file whose content is not submitted yet. */
  readonly isOwed: boolean
  /** Whether the redo file has appends that must reach other devices no later than the open batch. */
  readonly hasSyncedAppends: boolean
  /** Submits both. */
  submitOwed(): void
  /**
   * With strong order: submits everything that programs have written so far. Undefined if nothing is left to submit.
   */
  submitWritten(): Promise<void> | undefined
}

export const NO_PENDING_CONTENT: PendingContent = {
  isBeingWritten: () => false,
  flush: () => {},
  flushAll: async () => {},
  isOwed: false,
  hasSyncedAppends: false,
  submitOwed: () => {},
  submitWritten: () => undefined,
}
