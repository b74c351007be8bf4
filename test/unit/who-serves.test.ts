/**
 * Enumerates groups of two and three connected devices, and plays each until no snapshot can be sent. A device may then
 * still wait only for an absent device, or because of a veto (docs/internals/membership.md, "Who serves a snapshot").
 */
import test from 'brittle'
import type { KeyKind } from '../../lib/keys/capability.js'
import { isWriter, reasonFor, TURN_MS, whoServes } from '../../lib/swarm/snapshots/who-serves.js'
import type { OwnFacts, PeerFacts, Reason, Verdict } from '../../lib/swarm/snapshots/who-serves.js'
import { IS_LONG } from '../helpers/long.js'

/** This device is connected only while the resyncs begin. It also stands for a clone's former key. */
const ABSENT = 3
const RANKS = 4
const MAX_TRANSFERS = 8
const GAP = { log: { incarnation: Buffer.alloc(16), device: Buffer.alloc(32) }, seq: 1 }
const SIDES = [0, 1, 2, ABSENT].map((n) => ({ writers: 1, first: Buffer.from([n]), ended: [] }))

const CONDITIONS = ['sound', 'clone', 'rejoining', 'rejected', 'unfit'] as const
/** 'crossed' is a fork of which the other device knows that it goes first. 'ended' and 'aside' both end the log. */
const CAUSES = ['forked', 'crossed', 'lacking', 'ended', 'aside', 'repair'] as const
type Cause = (typeof CAUSES)[number]

/** A device at the start. Its position in the group is its key, and names its history. */
interface Start {
  role: KeyKind
  condition: (typeof CONDITIONS)[number]
  cause?: Cause
  /** The history that is the cause. */
  by?: number
}

interface Device extends Start {
  key: number
  history: number
  reason?: Reason | undefined
  resyncs: number
  /** The devices that it has accepted or served during this resync, and how often they had resynced by then. */
  partners: Map<Device, number>
}

const has = (d: Device, other: Device, ...causes: Cause[]): boolean =>
  d.by === other.history && causes.includes(d.cause!)

class Group {
  readonly devices: Device[]
  #connected: Device[]

  constructor(starts: Start[]) {
    const device = (start: Start, key: number): Device => {
      const { role, condition, cause, by } = start
      return { role, condition, cause, by, key, history: key, reason: undefined, resyncs: 0, partners: new Map() }
    }
    this.devices = starts.map(device)
    const absent = starts.some(({ by }) => by === ABSENT) ? [device({ role: 'full', condition: 'sound' }, ABSENT)] : []
    this.#connected = [...this.devices, ...absent]
    this.#beginResyncs()
    this.#connected = this.devices
  }

  peersOf(d: Device): Device[] {
    return this.#connected.filter((other) => other !== d)
  }

  verdict(d: Device, peer: Device, waitedMs = 0): Verdict {
    const peers = this.peersOf(d).map((other) => this.#facts(d, other, waitedMs))
    return whoServes(this.#own(d), this.#facts(d, peer, waitedMs), peers)
  }

  /** The first transfer that becomes possible as the devices wait. */
  next(): { from: Device; to: Device; waitedMs: number } | undefined {
    const requests: { from: Device; to: Device }[] = []
    for (const to of this.devices.filter((d) => d.reason)) {
      for (const from of this.peersOf(to).filter((peer) => this.verdict(to, peer).accepts)) {
        if (!to.partners.has(from)) to.partners.set(from, from.resyncs)
        requests.push({ from, to })
      }
    }
    for (let waitedMs = 0; waitedMs <= RANKS * TURN_MS; waitedMs += TURN_MS) {
      const granted = requests.find(({ from, to }) => this.verdict(from, to, waitedMs).serves)
      if (granted) return { ...granted, waitedMs }
    }
    return undefined
  }

  /** The receiver gets the sender's history, including its forks and gaps. Its former history is gone. */
  transfer(from: Device, to: Device): void {
    if (from.reason) from.partners.set(to, to.resyncs)
    const isInherited = from.cause === 'forked' || from.cause === 'crossed' || from.cause === 'lacking'
    to.cause = isInherited ? from.cause : undefined
    to.by = isInherited ? from.by : undefined
    to.history = from.history
    to.condition = from.condition === 'rejected' ? 'rejected' : 'sound'
    to.reason = undefined
    to.partners = new Map()
    to.resyncs++
    this.#beginResyncs()
  }

  /** As AnewWatch, once its delays have passed. */
  #beginResyncs(): void {
    for (const d of this.devices.filter(({ role, reason }) => role !== 'storage' && !reason)) {
      const [own, peers] = [this.#own(d), this.peersOf(d).map((peer) => this.#facts(d, peer, 0))]
      const hasGap = peers.some((peer) => peer.isPastGap && isWriter(own, peer))
      const reason = reasonFor(own, peers, hasGap ? GAP : undefined)
      if (reason.kind !== 'other' || own.isUnfit || peers.some((peer) => whoServes(own, peer, peers).keepsWithoutUs))
        d.reason = reason
    }
  }

  repairSource(d: Device): Device | undefined {
    if (d.cause !== 'repair') return undefined
    return this.#connected.find((peer) => peer.key === d.by && peer.role === 'full' && believes(d, peer))
  }

  #own(d: Device): OwnFacts {
    return {
      id: String(d.key),
      role: d.role,
      side: SIDES[d.history],
      reason: d.reason,
      repairSource: this.repairSource(d)?.key.toString(),
      isClone: d.condition === 'clone' || d.condition === 'rejoining',
      isRejoining: d.condition === 'rejoining',
      hasRejected: d.condition === 'rejected',
      isEnded: false,
      isUnfit: d.condition === 'unfit',
    }
  }

  #facts(d: Device, peer: Device, waitedMs: number): PeerFacts {
    const hasSide = peer.condition !== 'rejoining' && peer.role !== 'read-only'
    // A clone does not tell its peers which entries it has.
    const showsLogs = hasSide && peer.condition !== 'clone'
    return {
      id: String(peer.key),
      role: peer.role,
      isKeeper: peer.role === 'storage',
      side: hasSide ? SIDES[peer.history] : undefined,
      hasRejected: peer.condition === 'rejected',
      hasEndedUs: hasSide && has(d, peer, 'ended', 'aside'),
      isAway: has(peer, d, 'aside'),
      isEnded: has(peer, d, 'ended', 'aside'),
      winsFork: showsLogs && has(d, peer, 'forked', 'crossed'),
      losesFirstFork: has(peer, d, 'crossed') && has(d, peer, 'forked'),
      isPastGap: showsLogs && has(d, peer, 'lacking'),
      needsKept: d.role === 'storage' && has(peer, d, 'ended', 'aside'),
      isBack: peer.resyncs > (d.partners.get(peer) ?? Infinity),
      waitedMs,
    }
  }
}

function believes(d: Device, peer: Device): boolean {
  return peer.condition !== 'rejected' || d.condition === 'rejected'
}

/** Whether a resyncing device must not break a wait with its snapshot. */
function isVetoed({ condition, reason }: Device): boolean {
  return condition === 'rejoining' || condition === 'unfit' || reason?.kind === 'rejected' || reason?.kind === 'repair'
}

/** Whether a resyncing device could do with the snapshot of a peer. This restates the manual, not the code. */
function couldUse(group: Group, d: Device, peer: Device): boolean {
  if (peer.role === 'storage')
    return d.reason!.kind === 'clone' || (d.role === 'full' && has(d, peer, 'ended', 'aside') && !has(peer, d, 'aside'))
  if (peer.role !== 'full' || !believes(d, peer)) return false
  const { kind } = d.reason!
  if (kind === 'rejected') return peer.condition !== 'rejected'
  if (kind === 'repair') return (group.repairSource(d) ?? peer) === peer
  if (kind === 'clone' || kind === 'other' || d.by === peer.history) return true
  const hasSource = group.peersOf(d).some((other) => other.history === d.by && group.verdict(d, other).accepts)
  return !hasSource && (d.partners.has(peer) || d.by === peer.key)
}

/** Plays a group to its end. Returns what went wrong, if anything. */
function play(group: Group, counts = new Map<string, number>()): string | undefined {
  for (let transfers = 0, next = group.next(); next; next = group.next()) {
    const { from, to, waitedMs } = next
    if (++transfers > MAX_TRANSFERS) return 'the resyncs never end'
    if (from.role === 'read-only' || from.condition === 'rejoining' || !believes(to, from)) return 'a wrong sender'
    if (!couldUse(group, to, from)) return 'a snapshot that the reason does not allow'
    if (waitedMs > 0) {
      if (isVetoed(from)) return 'a veto was ignored'
      if (group.verdict(from, to).accepts && group.verdict(to, from, waitedMs).serves) return 'two devices swap'
      counts.set(from.reason!.kind, (counts.get(from.reason!.kind) ?? 0) + 1)
    }
    group.transfer(from, to)
  }
  const isStuck = (d: Device): boolean => group.peersOf(d).some((peer) => couldUse(group, d, peer) && !isVetoed(peer))
  return group.devices.some((d) => d.reason && isStuck(d)) ? 'a device waits for a connected one' : undefined
}

function startsOf(key: number, size: number): Start[] {
  const others = [0, 1, 2].filter((other) => other < size && other !== key).concat(ABSENT)
  const causes = [{}, ...CAUSES.flatMap((cause) => others.map((by) => ({ cause, by })))]
  return [
    ...CONDITIONS.flatMap((condition) => causes.map((cause): Start => ({ role: 'full', condition, ...cause }))),
    ...causes.map((cause): Start => ({ role: 'read-only', condition: 'sound', ...cause })),
    { role: 'storage', condition: 'sound' },
  ]
}

const isSpecial = ({ role, condition }: Start): boolean => role !== 'full' || condition !== 'sound'

/** `maxSpecial` limits the number of devices that are not sound full devices. */
function* groupsOf(size: number, maxSpecial = size, chosen: Start[] = []): Generator<Start[]> {
  if (chosen.filter(isSpecial).length > maxSpecial) return
  if (chosen.length === size) yield chosen
  else for (const start of startsOf(chosen.length, size)) yield* groupsOf(size, maxSpecial, [...chosen, start])
}

for (const size of [2, 3]) {
  test(`${size} connected devices never wait for each other`, (t) => {
    const turns = new Map<string, number>()
    const faults = new Map<string, string>()
    for (const starts of groupsOf(size, size === 2 || IS_LONG ? size : 1)) {
      const fault = play(new Group(starts), turns)
      if (fault && !faults.has(fault)) faults.set(fault, JSON.stringify(starts))
    }
    t.alike([...faults], [])
    t.alike(
      [...turns.keys()].sort(),
      ['clone', 'ended', 'forked', 'lacking'],
      'the reasons of devices that took a turn',
    )
  })
}
