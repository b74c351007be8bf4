/**
 * The quorum as an etcd cluster, of version 3.4 or later. Its revisions are the places:
 *
 *   PREFIX/drive            which drive this is; made with it
 *   PREFIX/op/SESSION-N     a call; each key is written once
 *   PREFIX/have/DEVICE      up to which place a device has all calls for good
 *   PREFIX/session/SESSION  a session has locks, and goes on: put again and again
 *   PREFIX/first            from this place on all calls are there
 *
 * So what a device lacks is all keys of a later revision, whether the cluster has compacted its history meanwhile or
 * not. From there on it watches.
 *
 * One member at a time is asked. After a failure it is the one that was not asked for the longest time, and everything
 * begins anew from the last call that is here. A device that votes returns to its own member when that answers well.
 *
 * There are two connections to that member: one for requests, and one for the watch, which may rest (watch-pace.ts).
 * Probes take them in turn, so they notice when either goes silent.
 */
import { readFileSync } from 'node:fs'
import sodium from 'sodium-native'
import type { Timers } from '../../clock.js'
import { fail } from '../../errors.js'
import type { EtcdAddress } from './address.js'
import {
  ASCEND, BY_MOD_REVISION, NO_DELETES, OF_CREATE_REVISION, OF_MOD_REVISION, type KeyValue, type RangeResponse,
  type TxnResponse, type WatchResponse,
} from './etcd-api.js'
import {
  DEADLINE_EXCEEDED, GrpcClient, GrpcError, INVALID_ARGUMENT, PAGE_KEYS, RESOURCE_EXHAUSTED, UNAUTHENTICATED, type Certificates,
} from './grpc.js'
import type { Decided, Follower, QuorumState, Sequencer } from './sequencer.js'
import { WatchPace } from './watch-pace.js'

/** An answer that needs a majority takes some milliseconds; after a member has died, a second or two. */
const ANSWER_MS = 2000
/** A leader that dies takes with it what it was told. So what has no answer after this is put again: it counts once. */
const PUT_AGAIN_MS = 250
/** ... and a millisecond later for each of these: a slow link is to carry much only once. */
const SLOW_LINK_BYTES = 128
/** It is asked so often whether there is a majority. */
const PROBE_MS = 1000
/** A voter that asks another device's member tries its own at most so often, and accepts it if it is this much slower. */
const TRY_OWN_MS = 10_000
const OWN_SLOWER_MS = 50
/** A member that failed is not asked again at once. */
const PAUSE_MS = 200
/** A command that only reads has ended by then. To load what speaks to etcd takes it longer than all else. */
const BEGIN_MS = 100
/** Changes of one transaction; etcd takes 128, unless it is told otherwise. */
const TXN_OPS = 100

/** `target`: as GrpcClient takes it. `name`: for people. `isOwn`: it runs on this device. */
export interface EtcdMember { target: string; name: string; isOwn?: boolean }

export interface EtcdParts {
  readonly address: EtcdAddress
  /** Members that can be asked now, where dfs runs them itself. Absent: those of the address. */
  readonly reachable?: () => readonly EtcdMember[]
  /** Why no majority answers, if that is known better than from what a member says. */
  readonly explain?: () => string | undefined
  /** A majority has answered, and took so long. */
  readonly onProbe?: (ms: number) => void
  readonly driveId: Buffer
  readonly timers: Timers
  /** The id of the cluster, as this device has met it first; undefined: never. */
  readonly cluster: string | undefined
  /** It was met. */
  onCluster(id: string): void
}

/** `repeatable`: as GrpcClient.askRepeatable. */
type Way = 'usual' | 'repeatable' | 'beside watch'

interface Clients { asking: GrpcClient; watching: GrpcClient }

export class EtcdSequencer implements Sequencer {
  readonly #p: EtcdParts
  #state: QuorumState = { isUp: false, why: 'the etcd cluster has not answered yet' }
  #follower: Follower | null = null
  #clients: Promise<Clients> | undefined
  #pace: WatchPace | undefined
  /** Questions that the watch's connection is to answer. */
  #asksBesideWatch = 0
  /** Puts without an answer, and the place of the last one that has it. */
  #puts = 0
  #putTo = 0
  #asked: EtcdMember | undefined
  /** The member to ask from the next round on. */
  #preferred: EtcdMember | undefined
  #triedOwnMs = -Infinity
  /** In which round each member was asked last. */
  readonly #askedIn = new Map<string, number>()
  #token: string | undefined
  #isClosed = false
  #over: Promise<void> | null = null
  /** Attempts to follow that have ended. */
  #rounds = 0
  /** So often there was a reason to ask anew whether there is a majority. */
  #doubts = 0
  /** What ends pauses. */
  readonly #pauses = new Set<() => void>()
  /** Of this device's last change: why the cluster took none. */
  #refusal: string | undefined
  /** The follower was given all calls up to this place. */
  #givenTo = 0
  /** The last change of this device came right behind the one before it: nobody else uses the cluster just now. */
  #isAlone = false
  /** It takes what it was given. */
  #taking = Promise.resolve()

  constructor(parts: EtcdParts) {
    this.#p = parts
  }

  get state(): QuorumState { return this.#state }

  /** The prefix is that of this drive from now on. */
  async claim(): Promise<number> {
    try {
      const value = markOf(this.#p.driveId)
      const key = this.#key('drive')
      await this.#putNew(key, value)
      // Whether this put has made it does not count: an answer may have been lost, and this the second attempt.
      const { header, kvs } = await this.#ask<RangeResponse>('Range', { key })
      if (!kvs[0]?.value.equals(value)) throw fail(
        'EEXIST',
        `the prefix "${this.#p.address.prefix}" of the etcd cluster is that of another drive; give one of its own`
      )
      this.#p.onCluster(header.clusterId)
      return Number(header.revision)
    } catch (e) {
      throw e instanceof GrpcError ? fail('EIO', `the etcd cluster does not answer: ${this.#explain(e)}`, e) : e
    }
  }

  follow(follower: Follower): void {
    this.#follower = follower
    this.#over = this.#run()
  }

  async put(name: string, value: Buffer): Promise<void> {
    const next = this.#givenTo + 1
    // When the request is written.
    if (this.#isAlone) this.#p.timers.soon(() => this.#follower?.expect({ name, value, place: next }))
    else this.#pace?.wake()
    this.#puts++
    try {
      const { succeeded, header } = await this.#putUntilAnswered(this.#key(`op/${name}`), value)
      this.#refusal = undefined
      const place = Number(header.revision)
      this.#isAlone = place === next
      this.#putTo = place
      // Nothing was decided in between: the watch would say the same a moment later.
      const isNext = succeeded && place === this.#givenTo + 1
      const given = isNext ? this.#give([{ name, value, place }], place) : Promise.resolve()
      // After it is applied: it may have asked for a lock that another device has.
      given.then(() => { if (this.#needsWatch) this.#pace?.wake() }, () => { /* as above */ })
    } catch (e) {
      const isRefused = e instanceof GrpcError && (e.code === RESOURCE_EXHAUSTED || e.code === INVALID_ARGUMENT)
      if (isRefused) this.#refusal = `the etcd cluster takes no changes: ${e.details}`
      throw e
    } finally {
      this.#puts--
    }
  }

  /** A call of this device is applied after all that precede it, and only the watch brings those. */
  get #needsWatch(): boolean {
    return (this.#puts > 0 && !this.#isAlone) || this.#putTo > this.#givenTo || this.#asksBesideWatch > 0
      || this.#follower!.awaitsOthers
  }

  #putUntilAnswered(key: Buffer, value: Buffer): Promise<TxnResponse> {
    return new Promise((resolve, reject) => {
      let cancel = () => {}
      const attempt = () => {
        cancel = this.#p.timers.after(PUT_AGAIN_MS + value.length / SLOW_LINK_BYTES, attempt)
        this.#putNew(key, value).then(resolve, reject).finally(() => cancel())
      }
      attempt()
    })
  }

  /** There may be no majority any more: nothing is sent until one has answered. So it is surely not done, and can be refused. */
  doubt(why: string): void {
    this.#doubts++
    if (!this.#state.isUp) return
    this.#set({ isUp: false, why })
    for (const end of this.#pauses) end()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const end of this.#pauses) end()
    this.#disconnect()
    await this.#over
  }

  // --- following --------------------------------------------------------------

  async #run(): Promise<void> {
    await this.#pause(BEGIN_MS)
    while (!this.#isClosed) {
      try {
        await this.#followOnce()
      } catch (e) {
        if (this.#isClosed) return
        const why = this.#p.explain?.() ?? (e instanceof GrpcError ? `the etcd cluster does not answer: ${this.#explain(e)}` : (e as Error).message)
        this.#set({ isUp: false, why })
      }
      // Else its probe would go on, and say that all is well.
      this.#rounds++
      this.#disconnect()
      if (!this.#preferred) await this.#pause(PAUSE_MS)
    }
  }

  /** Ends, mostly by throwing, when the member answers no more. */
  async #followOnce(): Promise<void> {
    const follower = this.#follower!
    const doubts = this.#doubts
    await this.#check()
    let [revision, from] = [0, follower.place + 1]
    for (let isMore = true; isMore;) {
      const page = await this.#page(from)
      const calls = page.kvs.map((kv) => this.#decided(kv))
      revision = Number(page.header.revision)
      isMore = page.more
      from = (calls.at(-1)?.place ?? revision) + 1
      await this.#give(calls, isMore ? from - 1 : revision)
    }
    // The majority may be gone since it answered: then the next probe decides.
    if (doubts === this.#doubts) this.#set({ isUp: true })
    await Promise.race([this.#watchFrom(revision + 1), this.#probe(this.#rounds)])
  }

  /** None is missing up to `upTo`. Some may have been given before. */
  #give(calls: Decided[], upTo: number): Promise<void> {
    this.#givenTo = Math.max(this.#givenTo, upTo)
    const taken = this.#taking.then(() => this.#follower!.take(calls, upTo))
    this.#taking = taken.catch(() => {})
    return taken
  }

  /** Calls from a place on. Rejects if the cluster does not have all of them any more. */
  async #page(from: number): Promise<RangeResponse> {
    const requestRange = {
      ...this.#calls(), minModRevision: from, limit: PAGE_KEYS, sortOrder: ASCEND, sortTarget: BY_MOD_REVISION,
    }
    // In one read: calls may be dropped at any time.
    const success = [{ requestRange: { key: this.#key('first') } }, { requestRange }]
    const { responses } = await this.#ask<TxnResponse>('Txn', { success })
    const [first, page] = responses.map((r) => r.responseRange!)
    if (numberIn(first) > from) {
      throw new Error(
        'this device was away for so long that it needs a link to another one, which has what was changed meanwhile'
      )
    }
    return page
  }

  async have(device: string, place: number): Promise<void> {
    const key = this.#key(`have/${device}`)
    const all = { key: this.#key('have/'), rangeEnd: this.#key('have0') }
    const success = [
      { requestPut: { key, value: Buffer.from(String(place)) } },
      { requestRange: all },
      { requestRange: { key: this.#key('first') } },
    ]
    const { responses } = await this.#ask<TxnResponse>('Txn', { success })
    const [, have, first] = responses.map((r) => r.responseRange)
    const others = have!.kvs.filter((kv) => !kv.key.equals(key))
    const isKept = others.length === 0 || others.some((kv) => Number(kv.value.toString()) >= place)
    if (!isKept || numberIn(first!) > place) return
    // First it is said, then done: who reads meanwhile is not misled.
    const at = first!.kvs[0]?.modRevision ?? 0
    const said = await this.#ask<TxnResponse>('Txn', {
      compare: [{ target: OF_MOD_REVISION, key: this.#key('first'), modRevision: at }],
      success: [{ requestPut: { key: this.#key('first'), value: Buffer.from(String(place + 1)) } }],
    })
    if (said.succeeded) await this.#drop(place)
  }

  async beat(session: string): Promise<void> {
    await this.#ask('Txn', { success: [{ requestPut: { key: this.#key(`session/${session}`), value: Buffer.alloc(0) } }] })
  }

  async beats(): Promise<Map<string, number>> {
    const [key, rangeEnd] = [this.#key('session/'), this.#key('session0')]
    const { kvs } = await this.#ask<RangeResponse>('Range', { key, rangeEnd, keysOnly: true })
    return new Map(kvs.map((kv) => [kv.key.subarray(key.length).toString('latin1'), Number(kv.modRevision)]))
  }

  async silence(session: string): Promise<void> {
    await this.#ask('Txn', { success: [{ requestDeleteRange: { key: this.#key(`session/${session}`) } }] })
  }

  /** Drops all calls up to a place. */
  async #drop(place: number): Promise<void> {
    for (let isMore = true; isMore && !this.#isClosed;) {
      const page = await this.#ask<RangeResponse>(
        'Range', { ...this.#calls(), maxModRevision: place, keysOnly: true, limit: PAGE_KEYS }
      )
      isMore = page.more
      for (let at = 0; at < page.kvs.length; at += TXN_OPS) {
        const success = page.kvs.slice(at, at + TXN_OPS).map(({ key }) => ({ requestDeleteRange: { key } }))
        await this.#ask('Txn', { success })
      }
    }
  }

  /** Rejects when the member tells no more. */
  async #watchFrom(startRevision: number): Promise<never> {
    const { watching: client } = await this.#connect()
    const pace = this.#pace = new WatchPace({
      timers: this.#p.timers, setReading: (is) => client.setReading(is), isAwaited: () => this.#needsWatch,
    })
    const createRequest = { ...this.#calls(), startRevision, filters: [NO_DELETES] }
    return new Promise<never>((_, reject) => {
      client.listen<WatchResponse>('Watch/Watch', { createRequest }, (r) => {
        if (r.canceled) return reject(
          new Error(`the watch of the etcd cluster ended: ${r.cancelReason || 'its history was compacted'}`)
        )
        if (r.events.length === 0) return
        pace.received(r.events.reduce((n, { kv }) => n + kv.key.length + kv.value.length, 0))
        if (Number(r.events.at(-1)!.kv.modRevision) <= this.#givenTo) return
        const calls = r.events.map((e) => this.#decided(e.kv))
        // A member that has much to tell does so in parts, and names the last revision in each.
        this.#give(calls, calls.at(-1)!.place).catch(reject)
      }, this.#token).catch(reject)
    })
  }

  /** Rejects when there is no majority. Resolves when another member is to be asked. */
  async #probe(round: number): Promise<void> {
    for (let way: Way = 'beside watch'; ; way = way === 'usual' ? 'beside watch' : 'usual') {
      await this.#pause(PROBE_MS)
      if (this.#isClosed || round !== this.#rounds || this.#preferred) return
      const doubts = this.#doubts
      const askedMs = this.#p.timers.nowMs()
      const ask = () => this.#ask('Range', { key: this.#key('drive'), countOnly: true }, way)
      // A new leader has it asked again.
      await ask().catch((e: unknown) => {
        if (!(e instanceof GrpcError) || e.code === DEADLINE_EXCEEDED) throw e
        return ask()
      })
      // It may have been answered before.
      if (doubts !== this.#doubts) continue
      const tookMs = this.#p.timers.nowMs() - askedMs
      this.#p.onProbe?.(tookMs)
      this.#tryOwn(tookMs + OWN_SLOWER_MS).catch(() => { /* it is tried again later */ })
      this.#set(this.#refusal === undefined ? { isUp: true } : { isUp: false, why: this.#refusal })
    }
  }

  /** Prefers this device's own member if it answers within `limitMs`: through another, each call crosses a link twice more. */
  async #tryOwn(limitMs: number): Promise<void> {
    const { reachable, timers } = this.#p
    if (this.#asked?.isOwn || timers.nowMs() - this.#triedOwnMs < TRY_OWN_MS) return
    const own = reachable?.().find((member) => member.isOwn)
    if (!own) return
    this.#triedOwnMs = timers.nowMs()
    const client = await GrpcClient.at(own.target)
    try {
      await client.ask('KV/Range', { key: this.#key('drive'), countOnly: true }, limitMs)
      this.#preferred = own
    } finally {
      client.close()
    }
  }

  /** Whether the cluster is the one that has the drive's order, with all of it. */
  async #check(): Promise<void> {
    const { cluster, onCluster, driveId, address } = this.#p
    const { header, kvs } = await this.#ask<RangeResponse>('Range', { key: this.#key('drive') })
    const mark = kvs[0]?.value
    if (!mark) throw new Error(`the etcd cluster has no drive at "${address.prefix}"`)
    if (!mark.equals(markOf(driveId))) throw new Error(`the etcd cluster has another drive at "${address.prefix}"`)
    if ((cluster !== undefined && cluster !== header.clusterId) || Number(header.revision) < this.#follower!.place) {
      throw new Error(
        'the etcd cluster is not the one that has decided so far: it was made anew, or put back to a backup'
      )
    }
    if (cluster === undefined) onCluster(header.clusterId)
  }

  #decided({ key, value, modRevision }: KeyValue): Decided {
    return { name: key.toString('latin1').slice(this.#p.address.prefix.length + 4), value, place: Number(modRevision) }
  }

  #set(state: QuorumState): void {
    this.#state = state
    this.#follower?.changed()
  }

  #pause(ms: number): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    return new Promise((resolve) => {
      const end = () => {
        cancel()
        this.#pauses.delete(end)
        resolve()
      }
      const cancel = this.#p.timers.after(ms, end)
      this.#pauses.add(end)
    })
  }

  // --- asking -------------------------------------------------------------------

  #key(name: string): Buffer { return Buffer.from(`${this.#p.address.prefix}/${name}`) }

  /** All calls: '0' comes after '/'. */
  #calls(): { key: Buffer; rangeEnd: Buffer } { return { key: this.#key('op/'), rangeEnd: this.#key('op0') } }

  /** Puts a key unless it is there. */
  #putNew(key: Buffer, value: Buffer): Promise<TxnResponse> {
    const compare = [{ target: OF_CREATE_REVISION, key, createRevision: 0 }]
    return this.#ask<TxnResponse>('Txn', { compare, success: [{ requestPut: { key, value } }] }, 'repeatable')
  }

  async #ask<T>(method: 'Range' | 'Txn', request: object, way: Way = 'usual'): Promise<T> {
    const once = async () => {
      const { asking, watching } = await this.#connect()
      if (way === 'usual') return asking.ask<T>(`KV/${method}`, request, ANSWER_MS, this.#token)
      if (way === 'repeatable') return asking.askRepeatable<T>(`KV/${method}`, request, ANSWER_MS, this.#token)
      this.#asksBesideWatch++
      this.#pace?.wake()
      return watching.ask<T>(`KV/${method}`, request, ANSWER_MS, this.#token).finally(() => this.#asksBesideWatch--)
    }
    try {
      return await once()
    } catch (e) {
      // A token ends after some minutes, and when the users change.
      if (
        !(e instanceof GrpcError) || this.#token === undefined
          || (e.code !== UNAUTHENTICATED && !e.details.includes('auth'))
      ) throw e
      this.#token = undefined
      return once()
    }
  }

  async #connect(): Promise<Clients> {
    const { address } = this.#p
    if (this.#isClosed) throw new Error('closed')
    const clients = await (this.#clients ??= this.#meet())
    if (address.user !== undefined && this.#token === undefined) {
      const password = readFileSync(address.password!, 'utf8').trimEnd()
      const user = { name: address.user, password }
      const { token } = await clients.asking.ask<{ token: string }>('Auth/Authenticate', user, ANSWER_MS)
      this.#token = token
    }
    return clients
  }

  async #meet(): Promise<Clients> {
    const { address, reachable } = this.#p
    const members = reachable?.() ?? address.endpoints.map((name) => ({ target: name, name }))
    const preferred = this.#preferred
    this.#preferred = undefined
    if (members.length === 0) throw new Error('no device that votes is connected')
    const roundOf = (member: EtcdMember) => this.#askedIn.get(member.target) ?? -1
    this.#asked = preferred ?? members.reduce((best, one) => (roundOf(one) < roundOf(best) ? one : best))
    const { target } = this.#asked
    this.#askedIn.set(target, this.#rounds)
    const certificates = certificatesOf(address)
    return { asking: await GrpcClient.at(target, certificates), watching: await GrpcClient.at(target, certificates) }
  }

  #disconnect(): void {
    this.#pace?.wake()
    this.#clients?.then(({ asking, watching }) => {
      asking.close()
      watching.close()
    }, () => { /* told to who asked */ })
    this.#clients = undefined
    this.#token = undefined
  }

  #explain(e: GrpcError): string { return `${this.#asked?.name}: ${e.details}` }
}

/** Undefined: without TLS. */
function certificatesOf({ cacert, cert, key }: EtcdAddress): Certificates | undefined {
  if (cacert === undefined && cert === undefined) return undefined
  const read = (path: string | undefined) => (path === undefined ? undefined : readFileSync(path))
  return { ca: read(cacert), cert: read(cert), key: read(key) }
}

/** Says which drive has a prefix to who has the drive's id, and to nobody else which drive that is. */
function markOf(driveId: Buffer): Buffer {
  const mark = Buffer.alloc(32)
  sodium.crypto_generichash(mark, Buffer.concat([Buffer.from('dfs quorum 1\0'), driveId]))
  return mark
}

/** What a key says that has a number; 0: it is not there. */
function numberIn({ kvs }: RangeResponse): number { return Number(kvs[0]?.value.toString() ?? 0) }
