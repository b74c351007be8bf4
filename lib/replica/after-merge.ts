/**
 * The one way to work after a merge. A part that tidies up, or that has to learn something before entries become final,
 * is a `MergeFollower` in the list of lib/assembly/upkeep.ts. It asks `tidyingOf` before it writes an op.
 */
import type { Arrived } from '../order/engine.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Signal } from '../util/signal.js'
import type { Replica } from './replica.js'

export interface MergeFollower {
  /** The drive has been opened. The last session may have left work. */
  start?(): void
  /** Entries of other devices have been applied. */
  received?(changes: ChangeSet, arrived: readonly Arrived[]): void
  /** A resync has reapplied this device's changes. */
  resynced?(): void
  /** Asked right before entries become final, after which their ops and the versions that they replaced are unknown. */
  mayBeFinal?(): boolean
  /** Does the outstanding work now, as far as possible. Returns false if there was none. */
  flush?(): Promise<boolean>
}

/** When a device may write ops that no program has asked for. 'never' lasts until the drive is opened again. */
export type Tidying = 'now' | 'later' | 'never'

export interface TidyingHost {
  readonly keys: { readonly canWrite: boolean }
  readonly membership: { readonly isRemoved: boolean }
  readonly replica: Pick<Replica, 'journal' | 'localLog' | 'isEnded' | 'isGivenUp'>
}

/**
 * The log is held after a start until the device knows that it has lost no entries, and after a resync until it has
 * reapplied its changes. A full disk is no obstacle here, because much of the tidying frees space. Work that adds files
 * asks `Space`, as programs do.
 */
export function tidyingOf({ keys, membership, replica }: TidyingHost): Tidying {
  const isReplaced = replica.isEnded || replica.isGivenUp
  if (!keys.canWrite || membership.isRemoved || replica.journal.stopped || isReplaced) return 'never'
  return replica.localLog.isHeld ? 'later' : 'now'
}

export interface AfterMergeHost {
  readonly inbox: { readonly applied: Signal<[arrived: Arrived[], changes: ChangeSet]> }
  readonly replica: Pick<Replica, 'reapplied'>
}

/** Calls its followers in their order. */
export class AfterMerge {
  readonly #followers: readonly MergeFollower[]

  constructor({ inbox, replica }: AfterMergeHost, followers: readonly MergeFollower[]) {
    this.#followers = followers
    inbox.applied.on((arrived, changes) => followers.forEach((follower) => follower.received?.(changes, arrived)))
    replica.reapplied.on(() => followers.forEach((follower) => follower.resynced?.()))
  }

  start(): void {
    for (const follower of this.#followers) follower.start?.()
  }

  mayBeFinal(): boolean {
    return this.#followers.every((follower) => follower.mayBeFinal?.() ?? true)
  }

  /** Returns false if no follower had outstanding work. */
  async flush(): Promise<boolean> {
    let hadWork = false
    for (const follower of this.#followers) if (await follower.flush?.()) hadWork = true
    return hadWork
  }
}
