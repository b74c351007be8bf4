/**
 * A sequencer puts the calls of all devices into one order. It is this device's interface to a quorum.
 *
 * Each call is stored once, under a unique name. Every device receives every call, in the same order, together with its
 * place.
 */
import type { Era } from './era.js'

/** Messages that explain why a device does not follow a cluster. */
export const PUT_BACK =
  'it was replaced or restored from a backup. Run `dfs quorum move` to make the drive use it again'
export const MOVED =
  'the drive is being moved to another cluster. This device will follow once it connects to the device on ' +
  'which `dfs quorum move` was run; if that command was interrupted, run it again'

/** All calls before the seal of the era were applied. */
export class Sealed extends Error {
  constructor() {
    super(MOVED)
  }
}

/** A call as it is put. */
export interface Named {
  name: string
  value: Buffer
}

/** A call that has its place. */
export interface Decided extends Named {
  /** Greater than the place of the previous call. */
  place: number
}

/** `isUp`: a majority has answered recently. `why`: a human-readable description of the problem. */
export type QuorumState = { isUp: true } | { isUp: false; why: string }

/** Receives the calls in order. */
export interface Follower {
  /** The place of the follower's last call. Read each time following begins. */
  readonly place: number
  /** Whether the quorum is known to have that call. Entries from other devices may belong to another history. */
  readonly isConfirmed: boolean
  /**
   * Called when following begins. The quorum is assumed to have the call at `place`. If `place` is undefined, `take`
   * has to deliver the follower's last call again.
   */
  confirm(place: number | undefined): void
  /**
   * Delivers calls in order, and is called again only after it has resolved. No call is missing up to `upTo`. Rejects
   * if the calls go past the follower's last call without including it, or if the follower cannot go past a call yet.
   * Rejects with Sealed at the seal of the era.
   */
  take(calls: Decided[], upTo: number): Promise<void>
  /**
   * Announces a call of this device that is in flight, with the place that it gets if no other call comes first. The
   * follower can prepare its entry meanwhile.
   */
  expect(call: Decided): void
  /** Called when the sequencer's state may have changed. */
  changed(): void
}

export interface MoveRequest {
  /** See Era.order. */
  order: string
  isForced: boolean
  /** The drive was restored. It takes nothing from its former cluster, and leaves that to the earlier devices. */
  isRestored: boolean
  /** The call that ends an era after the follower's last call. */
  seal(): Named
  /** The era that would begin after the follower's last call. */
  next(): Omit<Era, 'cluster'>
  /** Makes `era` the current era of this device. */
  begin(era: Era): Promise<void>
}

export interface Sequencer {
  readonly state: QuorumState
  /**
   * Claims the quorum for a new drive, and returns the place after which its calls begin. Throws EEXIST if another
   * drive is there already, and EIO if the quorum does not answer.
   */
  claim(): Promise<number>
  /** Starts delivering calls, until `close`. Call this only once. */
  follow(follower: Follower): void
  /**
   * Resolves when the call has its place. Rejects if the result is unknown. The call may then be put again, and is
   * stored only once.
   */
  put(name: string, value: Buffer): Promise<void>
  /**
   * Reports that this device (`device`, in hex) has durably stored all calls up to `place`. Once two devices have a
   * call, or the drive's only device does, the quorum need not keep it: offline devices get it from the others. A
   * retired device does not count.
   */
  have(device: string, place: number, isRetired: (device: string) => boolean): Promise<void>
  /** Resolves when the follower has all calls that were decided so far. Rejects if the quorum does not answer. */
  caughtUp(): Promise<void>
  /** Begins a new era (move.ts). Returns false if there was no need. */
  move(request: MoveRequest): Promise<boolean>
  /** Sends a heartbeat for a session. Resolves when a majority has it. */
  beat(session: string): Promise<void>
  /** The last heartbeat of each session that has sent one, as a number that changes with each heartbeat. */
  beats(): Promise<Map<string, number>>
  /** Deletes the heartbeat of a session that has ended. */
  silence(session: string): Promise<void>
  /** May be called twice. */
  close(): Promise<void>
}
