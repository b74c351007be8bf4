/** What log sync wants done, and what the host answers. */
import type { LogName } from '../../log/log.js'
import type { Peer, SignedEntry, SyncMessage } from '../messages.js'
import type { Priority } from '../net/link.js'

export type SyncEffect =
  /** Give it to the link. */
  | { type: 'send'; peer: Peer; message: SyncMessage; priority: Priority }
  /** Entries from, from + 1, ... that follow what this log had so far. Verify, keep, then call `verdict`; none follows before. */
  | { type: 'deliver'; peer: Peer; log: LogName; from: number; entries: SignedEntry[] }
  /** Verify and keep; call `certified` with those that were new. */
  | { type: 'certificates'; peer: Peer; certificates: Buffer[] }
  /**
   * A fork: the signed header of entry `seq`, the first that a peer has and we have otherwise, or two that differ from each other.
   * If they are proof (isForkProof: signatures alone are not), keep both and call `forked`; if not, call `lied`. `first`: the
   * oldest entry that the peer has. No entries are taken from it until it has our history, or we have its.
   */
  | { type: 'suspect'; peer: Peer; log: LogName; seq: number; headers: Buffer[]; first: number }
  /**
   * A peer says that it holds more of a log of this device than we do: it was lost here. Make no entries until the missing
   * ones have come by `deliver` (which proves it), then go on as a new incarnation and call `setOwn`.
   */
  | { type: 'ownAhead'; peer: Peer; log: LogName; seq: number }
  /** Nobody connected can serve entry `from`, this peer has dropped it after stability: take a snapshot, then call `durable`. */
  | { type: 'needSnapshot'; peer: Peer; log: LogName; from: number }
  /** A peer holds our own log durably up to `seq`. */
  | { type: 'receipt'; peer: Peer; log: LogName; seq: number }
  /** Proven wrong. Report it and close the link. */
  | { type: 'lying'; peer: Peer; log: LogName | undefined; why: string }

/**
 * What became of a batch. `accepted`: entries up to this seq are good (verified and in the open transaction).
 * `then` says why not the rest: 'invalid': forged or damaged, the peer lies; 'forked': they follow upon another entry than the one
 * that is here; 'later': it cannot be judged yet (no certificate of the device); 'apart': not from this peer, whose logs are not ours.
 */
export interface Verdict { accepted: number; then?: 'invalid' | 'forked' | 'later' | 'apart' }
