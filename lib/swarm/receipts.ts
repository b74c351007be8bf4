/**
 * Waits until other devices have made something durable: the step machine (acks.ts)
 * with a clock, and with who waits. Belongs to the drive, so that a network that
 * starts anew loses no wait; the swarm tells it what peers say.
 */
import { Alarm } from '../util/alarm.js'
import type { AckGoal, AckSource } from '../vfs/replicated-sync.js'
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { DriveEngine } from '../order/engine.js'
import type { Members } from '../replica/members/members.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { Acks, MAX_WAIT_CHUNKS, type AckEffect, type Goal } from './acks.js'
import type { Peer } from './messages.js'
import { Signal } from '../util/signal.js'
import { pauseReason, type PausesHost } from '../traffic/paused-devices.js'
import { TemporaryHolders, type Search } from './temporary-holders.js'
import { Port } from '../util/port.js'

const TICK_MS = 200
/** What was not acknowledged in time is told so often at most. */
const NOTICE_MS = 60_000
/** A paused device sends no chunks, so it waits only for the others to say that they have them already. */
const PAUSED_WAIT_MS = 3000

export interface ReceiptsHost extends PausesHost {
  readonly timers: Timers
  readonly members: Pick<Members, 'get'>
  readonly chunks: Pick<ChunkTable, 'isUnused'>
  readonly engine: Pick<DriveEngine, 'ownLog'>
  /** `incarnation`: local index of the log that we write. */
  readonly journal: { readonly incarnation: number }
}

type Wish = Goal & Pick<AckGoal, 'isOptional'>

interface Waiting { goal: Wish; search: Search; resolve: (isDone: boolean) => void; reject: (e: Error) => void }

interface Poll { answer(peer: Peer, ids: readonly Buffer[], isHeld: boolean): void; end(): void }

/** The port through which receipts ask connected devices about chunks. */
export interface ChunkQueries {
  /** As AckHost.keeps. */
  keeps(peer: Peer, id: Buffer): boolean
  askWho(peer: Peer, ids: Buffer[]): void
  askToHold(peer: Peer, ids: Buffer[]): void
  /** A member that is not being discarded. */
  isStaying(peer: Peer): boolean
  isPaused(peer: Peer): boolean
  /** Links devices that are reached only through others. Absent without a network. See chunks/holder-search.ts. */
  readonly search?: {
    readonly mesh: { readonly dialable: Peer[]; reach(devices: readonly Peer[]): Promise<void> | undefined }
    likely(id: Buffer): Peer[]
    reachKeepers(ids: readonly Buffer[], count: number): Promise<void> | undefined
  }
}

export class Receipts implements AckSource {
  readonly #host: ReceiptsHost
  readonly #acks: Acks
  readonly #temporary: TemporaryHolders
  readonly #waiting = new Map<number, Waiting>()
  readonly #watchers = new Set<(ids: readonly Buffer[], isHeld: boolean) => void>()
  readonly #polls = new Set<Poll>()
  /** Connected, and has said what it keeps. */
  readonly #said = new Set<Peer>()
  readonly #keepingNothing = new Set<Peer>()
  #next = 1
  readonly #ticker: Alarm
  #noticeAtMs = 0
  #isClosed = false
  readonly network = new Port<ChunkQueries>({ keeps: () => false, askWho: () => {}, askToHold: () => {}, isStaying: () => false, isPaused: () => false })
  /** What a person should know. */
  readonly notices = new Signal<[text: string]>()

  constructor(host: ReceiptsHost) {
    this.#host = host
    this.#ticker = new Alarm(host.timers)
    this.#acks = new Acks({
      isMember: (peer) => host.members.get(Buffer.from(peer, 'hex')) !== undefined,
      keeps: (peer, id) => this.network.to.keeps(peer, id),
      isNeeded: (id) => !host.chunks.isUnused(id),
    })
    this.#temporary = new TemporaryHolders({
      timers: host.timers,
      available: () => [...this.#said].filter((peer) => this.network.to.isStaying(peer) && !this.network.to.isPaused(peer)),
      keeps: (peer, id) => this.network.to.keeps(peer, id),
      unlinkedHolders: (id) => {
        const { search } = this.network.to
        return search?.likely(id).filter((peer) => !this.#said.has(peer) && search.mesh.dialable.includes(peer)).length ?? 0
      },
      askToHold: (peer, ids) => this.network.to.askToHold(peer, ids),
    })
  }

  async wait({ log, seq, ids, acks: count, waitMs, signal, takesAnyHolder, isOptional }: AckGoal): Promise<boolean> {
    const wish = { count, waitMs, takesAnyHolder, isOptional }
    let part: Buffer[] = []
    let isFirst = true
    for (const id of ids) {
      if (this.#host.chunks.isUnused(id)) continue
      part.push(id)
      if (part.length < MAX_WAIT_CHUNKS.value) continue
      if (log !== this.#host.journal.incarnation || !(await this.#one({ seq: isFirst ? seq : 0, ids: part, ...wish }, signal))) return false
      part = []
      isFirst = false
    }
    return log === this.#host.journal.incarnation && this.#one({ seq: isFirst ? seq : 0, ids: part, ...wish }, signal)
  }

  #one(goal: Wish, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#isClosed) return Promise.reject(closed())
    if (signal?.aborted) return Promise.reject(interrupted())
    if (goal.ids.length > 0 && this.#host.trafficRules?.isPaused) goal = { ...goal, waitMs: Math.min(goal.waitMs, PAUSED_WAIT_MS) }
    const token = this.#next++
    void this.reachKeepers(goal.ids, goal.count)
    return new Promise<boolean>((resolve, reject) => {
      const abort = () => {
        this.#waiting.delete(token)
        this.#do(this.#acks.giveUp(this.#now(), token))
        reject(interrupted())
      }
      const over = () => signal?.removeEventListener('abort', abort)
      this.#waiting.set(token, { goal, search: { asksKeepers: !this.#host.engine.ownLog }, resolve: (is) => { over(); resolve(is) }, reject: (e) => { over(); reject(e) } })
      signal?.addEventListener('abort', abort, { once: true })
      this.#do(this.#acks.wait(this.#now(), token, goal))
      this.#findHolders(token)
      if (this.#acks.size > 0 && !this.#ticker.isSet) this.#ticker.every(TICK_MS, () => this.#tick())
    })
  }

  /** As AckSource.hasTaker. */
  get hasTaker(): boolean { return !this.#host.trafficRules?.isPaused && this.#temporary.candidates.length > 0 }

  #findHolders(token: number): void {
    const waiting = this.#waiting.get(token)
    if (!waiting?.goal.takesAnyHolder) return
    if (waiting.goal.isOptional && !this.hasTaker) {
      this.#waiting.delete(token)
      this.#do(this.#acks.giveUp(this.#now(), token))
      return waiting.reject(fail('EAGAIN', 'no connected device can take a copy'))
    }
    const shortfall = this.#acks.shortfall(this.#now(), token)
    if (shortfall) this.#temporary.ask(waiting.search, shortfall)
  }

  /** Devices that are connected, but for guests. */
  get members(): Peer[] { return this.#acks.members }

  /** Devices that are connected and have said what they keep, guests included, and those that can be linked when they are asked. */
  get peers(): Peer[] { return [...this.#said, ...this.network.to.search?.mesh.dialable ?? []] }

  /** As HolderSearch.reachKeepers. */
  reachKeepers(ids: readonly Buffer[], count: number): Promise<void> | undefined { return this.network.to.search?.reachKeepers(ids, count) }

  /** The last entry of our own log that one of the devices has. */
  get head(): number { return this.#acks.head }

  /** Whether a device that is connected has said what it keeps. A storage device does not know until it has a snapshot. */
  hasSaid(peer: Peer): boolean {
    return this.#said.has(peer) && !(this.#keepingNothing.has(peer) && this.#host.members.get(Buffer.from(peer, 'hex'))?.role === 'storage')
  }

  /** `heard` is told of chunks that a device holds for good, or says that it does not hold; of none: it has got entries. Gives what ends it. */
  watch(heard: (ids: readonly Buffer[], isHeld: boolean) => void): () => void {
    this.#watchers.add(heard)
    return () => { this.#watchers.delete(heard) }
  }

  /** Whether a connected device is meant to keep this chunk. */
  isKept(id: Buffer): boolean { return this.members.some((peer) => this.network.to.keeps(peer, id)) || this.reachKeepers([id], 1) !== undefined }

  /**
   * Asks connected devices which of these chunks they hold, be it only in a cache. Resolves to the ids (as latin1) that
   * one of them holds, and those that all of them lack. An id in neither set was not answered within `waitMs`.
   */
  async poll(peers: readonly Peer[], ids: Buffer[], waitMs: number): Promise<{ held: Set<string>; lacked: Set<string> }> {
    const { search } = this.network.to
    const dialable = new Set(search?.mesh.dialable)
    const found = await this.#poll(peers.filter((peer) => !dialable.has(peer)), ids, waitMs)
    // Devices are linked only for the chunks that are still in question, first those that probably have them.
    for (let rest = peers.filter((peer) => dialable.has(peer)); rest.length > 0 && found.lacked.size > 0;) {
      const open = ids.filter((id) => found.lacked.has(id.toString('latin1')))
      const likely = new Set(open.flatMap((id) => search!.likely(id)))
      const next = rest.some((peer) => likely.has(peer)) ? rest.filter((peer) => likely.has(peer)) : rest
      rest = rest.filter((peer) => !next.includes(peer))
      await search!.mesh.reach(next)
      const { held, lacked } = await this.#poll(next, open, waitMs)
      for (const key of held) found.held.add(key)
      found.lacked = lacked
    }
    return found
  }

  #poll(peers: readonly Peer[], ids: Buffer[], waitMs: number): Promise<{ held: Set<string>; lacked: Set<string> }> {
    const held = new Set<string>()
    const lacked = new Set<string>()
    const open = new Map(ids.map((id) => [id.toString('latin1'), new Set(peers)]))
    if (peers.length === 0 || ids.length === 0) return Promise.resolve({ held, lacked: new Set(open.keys()) })
    if (this.#isClosed) return Promise.resolve({ held, lacked })
    return new Promise((resolve) => {
      const end = (): void => {
        cancel()
        this.#polls.delete(poll)
        resolve({ held, lacked })
      }
      const answer = (peer: Peer, answered: readonly Buffer[], isHeld: boolean): void => {
        for (const id of answered) {
          const key = id.toString('latin1')
          const silent = open.get(key)
          if (!silent?.delete(peer) || (!isHeld && silent.size > 0)) continue
          open.delete(key)
          ;(isHeld ? held : lacked).add(key)
        }
        if (open.size === 0) end()
      }
      const poll = { answer, end }
      const cancel = this.#host.timers.after(waitMs, end)
      this.#polls.add(poll)
      for (const peer of peers) this.network.to.askWho(peer, ids)
    })
  }

  // --- what peers say -------------------------------------------------------

  up(peer: Peer): void { this.#acks.peerUp(peer) }
  down(peer: Peer): void {
    this.#said.delete(peer)
    this.#keepingNothing.delete(peer)
    this.#acks.peerDown(peer)
  }
  changed(peer: Peer, keepsNothing: boolean): void {
    this.#said.add(peer)
    this.#keepingNothing[keepsNothing ? 'add' : 'delete'](peer)
    this.#do(this.#acks.changed(this.#now(), peer))
  }
  entry(peer: Peer, seq: number): void {
    this.#do(this.#acks.receipt(this.#now(), peer, seq))
    for (const heard of this.#watchers) heard([], true)
  }
  chunks(peer: Peer, ids: readonly Buffer[]): void {
    this.#do(this.#acks.holds(this.#now(), peer, ids, this.#acks.size > 0 && this.network.to.isStaying(peer)))
    for (const poll of this.#polls) poll.answer(peer, ids, true)
    if (this.#watchers.size === 0) return
    const kept = ids.filter((id) => this.network.to.keeps(peer, id))
    for (const heard of this.#watchers) heard(kept, true)
  }
  lacks(ids: readonly Buffer[], peer: Peer): void {
    for (const poll of this.#polls) poll.answer(peer, ids, false)
    for (const heard of this.#watchers) heard(ids, false)
  }
  cannotHold(peer: Peer): void {
    this.#temporary.refused(peer)
    for (const token of this.#waiting.keys()) this.#findHolders(token)
  }
  renewed(): void { this.#do(this.#acks.renewed(this.#now())) }

  close(): void {
    this.#isClosed = true
    this.#ticker.close()
    for (const [token, { reject }] of this.#waiting) {
      this.#acks.giveUp(this.#now(), token)
      reject(closed())
    }
    this.#waiting.clear()
    for (const poll of this.#polls) poll.end()
  }

  #tick(): void {
    this.#do(this.#acks.tick(this.#now()))
    for (const token of this.#waiting.keys()) this.#findHolders(token)
    if (this.#acks.size === 0) this.#ticker.cancel()
  }

  #do(effects: AckEffect[]): void {
    for (const e of effects) {
      if (e.type === 'ask') {
        this.network.to.askWho(e.peer, e.ids)
        continue
      }
      const waiting = this.#waiting.get(e.wait)
      this.#waiting.delete(e.wait)
      if (e.type === 'late') this.#late(e.have, waiting)
      else waiting?.resolve(e.type === 'done')
    }
  }

  #late(have: number, waiting: Waiting | undefined): void {
    if (!waiting) return
    const { count, waitMs } = waiting.goal
    const paused = pauseReason(this.#host)
    const text = `only ${have} of ${count} other devices confirmed the changes, with no progress for ${waitMs / 1000} s; the changes are saved on this device${paused ? `, but ${paused}` : ''}`
    waiting.reject(fail('EIO', text))
    if (this.#now() < this.#noticeAtMs) return
    this.#noticeAtMs = this.#now() + NOTICE_MS
    this.notices.emit(`a sync that waits for other devices (acks=${count}) failed: ${text}`)
  }

  #now(): number { return this.#host.timers.nowMs() }
}

const closed = () => fail('EIO', 'the drive is being closed')
const interrupted = () => fail('EINTR', 'interrupted while waiting for other devices')
