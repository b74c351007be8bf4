/**
 * What puts the calls of all devices into one order: a quorum, as this device reaches it.
 *
 * A call is put under a name of its own, once. Every device gets every call, in the same order, with the place that it
 * has there.
 */
import type { Era } from './era.js'

/** Reasons for which a device does not follow a cluster, for people. */
export const PUT_BACK = 'it was replaced, or put back to a backup. `dfs quorum move` makes the drive use it again'
export const MOVED =
  'the drive is being moved to another cluster. This device follows when it is connected to the one on ' +
  'which `dfs quorum move` ran; if that was interrupted, run it again'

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
  /** Whether the quorum is known to have that call. Entries that other devices gave may be of another history. */
  readonly isConfirmed: boolean
  /** Following begins. `place`: the quorum counts as having this call; undefined: `take` has to bring the last one again. */
  confirm(place: number | undefined): void
  /**
   * Calls in their order. The next come when this has resolved. `upTo`: none is missing up to this place. Rejects if they
   * pass the follower's last call without having it.
   */
  take(calls: Decided[], upTo: number): Promise<void>
  /** A call of this device is on its way. If no other comes before it, this is its place: all that hangs on that can be made meanwhile. */
  expect(call: Decided): void
  /** The state may have changed. */
  changed(): void
}

export interface MoveRequest {
  /** As Era.order. */
  order: string
  isForced: boolean
  /** The era that would begin after the follower's last call. */
  next(): Omit<Era, 'cluster'>
  /** Makes it this device's present one. */
  begin(era: Era): Promise<void>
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
   * not be kept for those who are away: they get it from others. A retired device does not count.
   */
  have(device: string, place: number, isRetired: (device: string) => boolean): Promise<void>
  /** Resolves when the follower has all calls that had their places before. Rejects if the quorum does not answer. */
  caughtUp(): Promise<void>
  /** Begins another era (move.ts). False: there was no need. */
  move(request: MoveRequest): Promise<boolean>
  /** A sign that a session goes on. Resolves when a majority has it. */
  beat(session: string): Promise<void>
  /** The last sign of each session that has given one: another number each time. */
  beats(): Promise<Map<string, number>>
  /** The session is over: its signs go. */
  silence(session: string): Promise<void>
  /** May be called twice. */
  close(): Promise<void>
}
