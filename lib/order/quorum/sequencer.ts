/**
 * What puts the calls of all devices into one order: a quorum, as this device reaches it.
 *
 * A call is put under a name of its own, once. Every device gets every call, in the same order, with the place that it
 * has there.
 */

/** A call that has its place. */
export interface Decided {
  name: string
  /** As it was put. */
  value: Buffer
  /** Greater than that of the call before. */
  place: number
}

/** `isUp`: a majority has answered a moment ago. `why`: what is wrong, for people. */
export type QuorumState = { isUp: true } | { isUp: false; why: string }

/** Who follows the order. */
export interface Follower {
  /** The place of the last call that it has; asked each time when following begins. */
  readonly place: number
  /** Whether a program here waits for a call of another device, such as one that frees a lock. */
  readonly awaitsOthers: boolean
  /** The calls behind that one. The next come when this has resolved. `upTo`: none is missing up to this place. */
  take(calls: Decided[], upTo: number): Promise<void>
  /** A call of this device is on its way. If no other comes before it, this is its place: all that hangs on that can be made meanwhile. */
  expect(call: Decided): void
  /** The state may have changed. */
  changed(): void
}

export interface Sequencer {
  readonly state: QuorumState
  /**
   * For a new drive, whose calls come after the place that it gives. EEXIST: there is another already. EIO: nobody
   * answers.
   */
  claim(): Promise<number>
  /** Once. Ends with `close`. */
  follow(follower: Follower): void
  /**
   * Resolves when the call has its place. Rejects when it is not known whether it has: then it may be put again, and is
   * there once.
   */
  put(name: string, value: Buffer): Promise<void>
  /**
   * This device, `device` in hex, has all calls up to `place` for good. What two devices have, or the only one, need
   * not be kept for those who are away: they get it from others.
   */
  have(device: string, place: number): Promise<void>
  /** A sign that a session goes on. Resolves when a majority has it. */
  beat(session: string): Promise<void>
  /** The last sign of each session that has given one: another number each time. */
  beats(): Promise<Map<string, number>>
  /** The session is over: its signs go. */
  silence(session: string): Promise<void>
  /** May be called twice. */
  close(): Promise<void>
}
