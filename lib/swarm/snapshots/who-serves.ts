/**
 * Decides whose snapshot a device accepts, and to whom it sends its own (docs/internals/membership.md, "Who serves a
 * snapshot"). The functions are pure, so that test/unit/who-serves.test.ts can enumerate their states.
 */
import type { KeyKind } from '../../keys/capability.js'
import type { LogName } from '../../log/log.js'
import { isOfMore, type DeviceView } from '../../replica/members/fencing.js'
import type { Peer } from '../messages.js'

/** The time between two ranks. It exceeds the time after which a device gives up on a silent sender. */
export const TURN_MS = 20_000

/** The last entry that a device has of a log, if no peer has the next one. */
export interface Gap {
  log: LogName
  seq: number
}

/** The reason for a resync. `by` is the peer that has ended the log. */
export type Reason =
  | { kind: 'rejected' | 'clone' | 'repair' | 'forked' | 'other' }
  | { kind: 'ended'; by: Peer }
  | ({ kind: 'lacking' } & Gap)

export interface OwnFacts {
  id: Peer
  role: KeyKind
  side: DeviceView | undefined
  /** Set while this device resyncs. */
  reason: Reason | undefined
  /** The connected writer whose tree the user has chosen. */
  repairSource: Peer | undefined
  isClone: boolean
  /** It is leaving its isolation. */
  isRejoining: boolean
  /** It has entries of a removed device that do not count. */
  hasRejected: boolean
  /** Its own index says that its log has ended. */
  isEnded: boolean
  /** A device that took its snapshot would inherit the need to resync, or a tree that the user wants replaced. */
  isUnfit: boolean
}

export interface PeerFacts {
  id: Peer
  /** As its certificate says. */
  role: KeyKind | undefined
  /** It says that it has the storage key. */
  isKeeper: boolean
  /** A storage device repeats the side of its snapshot. */
  side: DeviceView | undefined
  hasRejected: boolean
  /** Its side has ended our log. For a read-only device: a log of the side whose entries we have. */
  hasEndedUs: boolean
  /** We have set it aside. For a storage device: the first device of its side. */
  isAway: boolean
  /** We have set it aside, or ended all its logs. */
  isEnded: boolean
  /** It has another history of a log, to which we yield. */
  winsFork: boolean
  /** As CrossedForks.goesFirst. */
  losesFirstFork: boolean
  /** It has the entry after our gap, or has had it. */
  isPastGap: boolean
  /** On a storage device: it has to resync from the snapshot that we keep. */
  needsKept: boolean
  /** Earlier in this resync, we accepted it or sent it our snapshot. It has since reconnected, and compared its logs. */
  isBack: boolean
  /** For how long it has been asking for our snapshot, while we have received none. */
  waitedMs: number
}

export interface Verdict {
  /** We accept its snapshot. */
  accepts: boolean
  /** It gets ours if it asks. */
  serves: boolean
  /** It is a writer that has ended our log, and does not have to resync for our side. */
  goesOnWithoutUs: boolean
  /** It is an enrolled storage device with the snapshot of such a writer. */
  keepsWithoutUs: boolean
  /** We yield to its history, and have not set it aside. Otherwise each would wait for the other. */
  prevails: boolean
}

/**
 * Whether a peer is a full device whose word counts. One that has rejected entries may be repeating what the removed
 * device has told it, so only devices like itself believe it.
 */
export function isWriter(own: Pick<OwnFacts, 'hasRejected'>, peer: Pick<PeerFacts, 'role' | 'hasRejected'>): boolean {
  return peer.role === 'full' && (!peer.hasRejected || own.hasRejected)
}

/** `peers` are all connected peers. They matter only if `peer.isBack`. */
export function whoServes(own: OwnFacts, peer: PeerFacts, peers: PeerFacts[]): Verdict {
  return {
    accepts: meetsReason(own, peer) || (isFallback(own, peer) && !peers.some((other) => meetsReason(own, other))),
    serves: serves(own, peer),
    goesOnWithoutUs: goesOnWithoutUs(own, peer),
    keepsWithoutUs: keepsWithoutUs(own, peer),
    prevails: prevails(own, peer),
  }
}

/**
 * The first reason that holds. The word of a storage device gives only 'other', so that a lie does not keep this device
 * from the writers.
 */
export function reasonFor(own: OwnFacts, peers: PeerFacts[], gap: Gap | undefined): Reason {
  if (own.hasRejected && peers.some(isCleanWriter)) return { kind: 'rejected' }
  if (own.isClone) return { kind: 'clone' }
  if (own.repairSource !== undefined) return { kind: 'repair' }
  if (peers.some((peer) => prevails(own, peer))) return { kind: 'forked' }
  const by = peers.find((peer) => goesOnWithoutUs(own, peer))
  if (by) return { kind: 'ended', by: by.id }
  return gap ? { kind: 'lacking', ...gap } : { kind: 'other' }
}

function isCleanWriter(peer: PeerFacts): boolean {
  return isWriter({ hasRejected: false }, peer)
}

/** Of two sides that have set each other aside, the one with fewer devices resyncs. */
function goesOnWithoutUs(own: OwnFacts, peer: PeerFacts): boolean {
  if (!isWriter(own, peer) || !peer.hasEndedUs) return false
  if (!own.side) return true
  const isLarger = isOfMore(peer.side!, own.side)
  return own.role === 'full' ? !peer.isEnded || (isLarger ?? peer.id < own.id) : isLarger === true
}

function keepsWithoutUs(own: OwnFacts, peer: PeerFacts): boolean {
  if (peer.role !== 'storage' || own.role !== 'full' || !peer.hasEndedUs) return false
  return !own.side || !peer.isAway || own.isEnded || isOfMore(own.side, peer.side!) !== true
}

function prevails(own: OwnFacts, peer: PeerFacts): boolean {
  return isWriter(own, peer) && peer.winsFork && (!peer.isAway || goesOnWithoutUs(own, peer))
}

function meetsReason(own: OwnFacts, peer: PeerFacts): boolean {
  if (own.role === 'storage') return peer.role === 'full' ? !peer.hasRejected && !peer.needsKept : peer.isKeeper
  if (!own.reason) return false
  if (keepsWithoutUs(own, peer) || (own.reason.kind === 'clone' && peer.isKeeper)) return true
  if (!isWriter(own, peer)) return false
  switch (own.reason.kind) {
    case 'rejected':
      return isCleanWriter(peer)
    case 'repair':
      return (own.repairSource ?? peer.id) === peer.id
    case 'forked':
      return peer.winsFork
    case 'ended':
      return goesOnWithoutUs(own, peer)
    case 'lacking':
      return peer.isPastGap
    case 'clone':
    case 'other':
      return true
  }
}

/** After its own resync, a peer may no longer show what made it acceptable. It has reapplied those changes instead. */
function isFallback(own: OwnFacts, peer: PeerFacts): boolean {
  const kind = own.reason?.kind
  const mayLapse = kind === 'forked' || kind === 'ended' || kind === 'lacking'
  return mayLapse && peer.isBack && isWriter(own, peer)
}

function serves(own: OwnFacts, peer: PeerFacts): boolean {
  if (own.isRejoining) return false
  // A clone would replace a snapshot from which it can resync by one from which it cannot.
  if (own.isClone && peer.isKeeper && peer.side) return false
  if (!own.reason) return true
  // In these two cases it is certain which device has to serve, so neither waits for its turn.
  if (own.isClone && !goesOnWithoutUs(own, peer) && (peer.isAway || own.id < peer.id)) return true
  if (!own.isClone && own.reason.kind === 'forked' && peer.losesFirstFork) return true

  if (own.role !== 'full' || (peer.role !== 'full' && peer.role !== 'read-only')) return false
  if (own.isUnfit || own.reason.kind === 'repair') return false
  if (own.reason.kind === 'rejected' || (own.hasRejected && !peer.hasRejected)) return false
  // The keys give two devices different ranks, even if they disagree about their sides.
  const rank = 1 + (goesOnWithoutUs(own, peer) ? 2 : 0) + (own.id < peer.id ? 0 : 1)
  return peer.waitedMs >= rank * TURN_MS
}
