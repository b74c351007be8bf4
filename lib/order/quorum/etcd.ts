/**
 * The quorum as an etcd cluster (cluster.ts).
 *
 * One member at a time is asked, in rounds. A round checks that the cluster has this device's history, reads the calls that
 * are missing here, and then watches for more. Nothing is put before that check. After a failure the next round asks the
 * member that was not asked for the longest time. A device that votes returns to its own member when that answers well.
 */
import type { Timers } from '../../clock.js'
import { fail } from '../../errors.js'
import { isEtcdAddress, parseEtcdAddress, type EtcdAddress } from './address.js'
import { CallFeed } from './call-feed.js'
import { Cluster } from './cluster.js'
import type { Era } from './era.js'
import { EtcdClient, GrpcError, INVALID_ARGUMENT, isTimeout, RESOURCE_EXHAUSTED } from './etcd-client.js'
import { LinkPace } from './link-pace.js'
import { moveOrder } from './move.js'
import type { Follower, MoveRequest, QuorumState, Sequencer } from './sequencer.js'

/** A leader that dies takes with it what it was told. So what has no answer after this is put again: it counts once. */
const PUT_AGAIN_MS = 250
/** ... and a millisecond later for each of these: a slow link is to carry much only once. */
const SLOW_LINK_BYTES = 128
/** A call of this size may be too much for a link, however well the member is. */
const LARGE_CALL_BYTES = 4096
/** It is asked so often whether there is a majority. */
const PROBE_MS = 1000
/** A voter that asks another device's member tries its own at most so often, and accepts it if it is this much slower. */
const TRY_OWN_MS = 10_000
const OWN_SLOWER_MS = 50
/** A member that failed is not asked again at once. */
const PAUSE_MS = 200
/** A command that only reads has ended by then. To load what speaks to etcd takes it longer than all else. */
const BEGIN_MS = 100
/** The watch brings a call within this time, and costs the cluster less than a page. */
const WATCH_LAG_MS = 2
/** A watch can go silent on a connection that works, as behind etcd's gRPC proxy. After so many probes without a call, a page shows that. */
const SILENT_PROBES = 10
const MOVE_ANSWER_MS = 10_000

/** `target`: as EtcdClient takes it. `name`: for people. `isOwn`: it runs on this device. */
export interface EtcdMember {
  target: string
  name: string
  isOwn?: boolean
}

export interface EtcdParts {
  /** Of the first era. */
  readonly address: EtcdAddress
  /** Members that can be asked now, where dfs runs them itself. Absent: those of the address. */
  readonly reachable?: () => readonly EtcdMember[]
  /** Why no majority answers, if that is known better than from what a member says. */
  readonly explain?: () => string | undefined
  /** A majority has answered, and took so long. */
  readonly onProbe?: (ms: number) => void
  readonly driveId: Buffer
  readonly timers: Timers
  /** The present one; undefined: the first. */
  readonly era?: () => Era | undefined
  /** The id of the first era's cluster, as this device has met it first; undefined: never. */
  readonly cluster: string | undefined
  /** It was met. */
  onCluster(id: string): void
}

/** A member whose cluster has passed the check. */
interface Round {
  cluster: Cluster
  feed: CallFeed
}

export class EtcdSequencer implements Sequencer {
  readonly #p: EtcdParts
  readonly #pace = new LinkPace()
  #state: QuorumState = { isUp: false, why: 'the etcd cluster has not answered yet' }
  #follower: Follower | null = null
  #firstClusterId: string | undefined
  /** Of the round under way. */
  #cluster: Cluster | undefined
  /** The round under way, or else the next one. Rejects if it fails before it has caught up. */
  #round = pending<Round>()
  /** Puts of large calls without an answer. */
  #largePuts = 0
  #asked: EtcdMember | undefined
  /** The member to ask from the next round on. */
  #preferred: EtcdMember | undefined
  #triedOwnMs = -Infinity
  /** In which round each member was asked last. */
  readonly #askedIn = new Map<string, number>()
  #isClosed = false
  #isMoving = false
  #over: Promise<void> | null = null
  /** Rounds that have ended, and how many in a row have timed out. */
  #rounds = 0
  #timeouts = 0
  /** So often there was a reason to ask again whether there is a majority. */
  #doubts = 0
  /** What ends pauses. */
  readonly #pauses = new Set<() => void>()
  /** Of this device's last change: why the cluster took none. */
  #refusal: string | undefined
  /** The last change of this device came right behind the one before it: nobody else uses the cluster just now. */
  #isAlone = false

  constructor(parts: EtcdParts) {
    this.#p = parts
    this.#firstClusterId = parts.cluster
  }

  get state(): QuorumState {
    return this.#state
  }

  /** The prefix is that of this drive from now on. */
  async claim(): Promise<number> {
    const cluster = await this.#reach(this.#address)
    try {
      const { id, revision } = await cluster.claim()
      this.#p.onCluster((this.#firstClusterId = id))
      return revision
    } catch (e) {
      throw silenceOf(e)
    } finally {
      cluster.close()
    }
  }

  follow(follower: Follower): void {
    this.#follower = follower
    this.#over = this.#run()
  }

  async put(name: string, value: Buffer): Promise<void> {
    const era = this.#p.era?.()
    const { cluster, feed } = await this.#round.promise
    // What the call wanted is proposed again in the next era, and would be done twice.
    if (cluster.era !== era) throw new Error('the call is of another era')
    const next = feed.givenTo + 1
    // When the request is written.
    if (this.#isAlone) this.#p.timers.soon(() => this.#follower?.expect({ name, value, place: next }))
    const large = Number(value.length >= LARGE_CALL_BYTES)
    this.#largePuts += large
    try {
      const { isNew, place } = await this.#putUntilAnswered(cluster, name, value)
      this.#refusal = undefined
      this.#isAlone = place === next
      // Nothing was decided in between: the watch would say the same a moment later.
      if (isNew && place === feed.givenTo + 1)
        feed.give([{ name, value, place }], place).catch(() => {
          /* the probe finds it */
        })
    } catch (e) {
      if (large && isTimeout(e)) this.#pace.tooLarge()
      const isRefused = e instanceof GrpcError && (e.code === RESOURCE_EXHAUSTED || e.code === INVALID_ARGUMENT)
      if (isRefused) this.#refusal = `the etcd cluster takes no changes: ${e.details}`
      throw e
    } finally {
      this.#largePuts -= large
    }
  }

  #putUntilAnswered(cluster: Cluster, name: string, value: Buffer): ReturnType<Cluster['put']> {
    let cancel = () => {}
    return new Promise<Awaited<ReturnType<Cluster['put']>>>((resolve, reject) => {
      const attempt = (againMs: number) => {
        cancel = this.#p.timers.after(againMs, () => attempt(againMs * 2))
        cluster.put(name, value).then(resolve, reject)
      }
      attempt(PUT_AGAIN_MS + value.length / SLOW_LINK_BYTES)
    }).finally(() => cancel())
  }

  async caughtUp(): Promise<void> {
    const { cluster, feed } = await this.#round.promise
    const { place } = await cluster.check(this.#clusterId, feed.givenTo)
    if (place > feed.givenTo) await this.#pause(WATCH_LAG_MS)
    if (place > feed.givenTo) await feed.catchUp()
    await feed.taken
  }

  async have(device: string, place: number, isRetired: (device: string) => boolean): Promise<void> {
    await (await this.#round.promise).cluster.have(device, place, isRetired)
  }

  async beat(session: string): Promise<void> {
    await (await this.#round.promise).cluster.beat(session)
  }
  async beats(): Promise<Map<string, number>> {
    return (await this.#round.promise).cluster.beats()
  }
  async silence(session: string): Promise<void> {
    await (await this.#round.promise).cluster.silence(session)
  }

  async move({ order, isForced, next, begin }: MoveRequest): Promise<boolean> {
    if (this.#isMoving) throw fail('EBUSY', 'the drive is being moved already')
    const follower = this.#follower!
    const [old, address] = [this.#address, this.#addressOf(order)]
    const to = await this.#reach(address)
    const from = await this.#reach(old).catch(() => undefined)
    this.#isMoving = true
    try {
      this.#cluster?.close()
      const era = await moveOrder({
        from,
        to,
        isSameAddress: JSON.stringify(old) === JSON.stringify(address),
        clusterId: this.#clusterId,
        isForced,
        next,
        feedOf: (cluster) => new CallFeed(cluster, follower, this.#pace, this.#p.timers),
        place: () => follower.place,
      })
      if (era) await begin(era)
      return era !== undefined
    } catch (e) {
      throw silenceOf(e)
    } finally {
      this.#isMoving = false
      from?.close()
      to.close()
    }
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
    this.#cluster?.close()
    await this.#over
    this.#round.reject(new Error('closed'))
  }

  // --- following --------------------------------------------------------------

  async #run(): Promise<void> {
    await this.#pause(BEGIN_MS)
    while (!this.#isClosed) {
      try {
        await this.#followOnce()
      } catch (e) {
        this.#round.reject(e as Error)
        if (!this.#isClosed) this.#failed(e as Error)
      }
      // Else its probe would go on, and say that all is well.
      this.#rounds++
      this.#round = pending()
      this.#cluster?.close()
      if (!this.#preferred) await this.#pause(PAUSE_MS)
    }
  }

  #failed(e: Error): void {
    this.#timeouts = isTimeout(e) ? this.#timeouts + 1 : 0
    if (this.#timeouts > this.#members(this.#address).length) this.#pace.tooFar()
    const why =
      e instanceof GrpcError ? `the etcd cluster does not answer: ${this.#asked?.name}: ${e.details}` : e.message
    this.#set({ isUp: false, why: this.#p.explain?.() ?? why })
  }

  /** Ends, mostly by throwing, when the member answers no more. */
  async #followOnce(): Promise<void> {
    const doubts = this.#doubts
    const cluster = (this.#cluster = await this.#open(this.#nextMember(), this.#address, () => this.#pace.answerMs))
    if (this.#isClosed || this.#isMoving) throw new Error('the drive is being moved')
    const { id } = await cluster.check(this.#clusterId, this.#follower!.place)
    const feed = new CallFeed(cluster, this.#follower!, this.#pace, this.#p.timers)
    await feed.begin()
    if (this.#clusterId === undefined) this.#p.onCluster((this.#firstClusterId = id))
    this.#timeouts = 0
    this.#round.resolve({ cluster, feed })
    // The majority may be gone since it answered: then the next probe decides.
    if (doubts === this.#doubts) this.#set({ isUp: true })
    // A member that has much to tell does so in parts, and names the last revision in each.
    const watching = cluster.watch(feed.givenTo + 1, async (calls) => {
      if (calls.at(-1)!.place > feed.givenTo) await feed.give(calls, calls.at(-1)!.place)
    })
    await Promise.race([watching, this.#probe(this.#rounds, { cluster, feed })])
  }

  /** Rejects when there is no majority, or the cluster is another. Resolves when the next round is to begin. */
  async #probe(round: number, { cluster, feed }: Round): Promise<void> {
    const follower = this.#follower!
    for (let [silent, givenTo] = [0, feed.givenTo]; ; givenTo = feed.givenTo) {
      await this.#pause(PROBE_MS)
      if (this.#isClosed || round !== this.#rounds || this.#preferred || cluster.era !== this.#p.era?.()) return
      const doubts = this.#doubts
      const askedMs = this.#p.timers.nowMs()
      const ask = () => cluster.check(this.#clusterId, Math.max(feed.givenTo, follower.place))
      // A new leader has it asked again. Behind a large call it may take as long as that, and a moment more.
      const { place } = await ask().catch((e: unknown) => {
        if (!(e instanceof GrpcError) || (isTimeout(e) && this.#largePuts === 0)) throw e
        return ask()
      })
      const tookMs = this.#p.timers.nowMs() - askedMs
      await (follower.isConfirmed ? feed.taken : feed.catchUp())
      silent = feed.givenTo === givenTo && place > givenTo ? silent + 1 : 0
      if (silent >= SILENT_PROBES && (await feed.catchUp()) > 0) return
      // It may have been answered before.
      if (doubts !== this.#doubts || round !== this.#rounds) continue
      if (this.#largePuts === 0) this.#pace.probed(tookMs)
      this.#p.onProbe?.(tookMs)
      this.#tryOwn(tookMs + OWN_SLOWER_MS).catch(() => {
        /* it is tried again later */
      })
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
    const cluster = await this.#open(own, this.#address, () => limitMs)
    await cluster.find().finally(() => cluster.close())
    this.#preferred = own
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

  // --- members ------------------------------------------------------------------

  get #clusterId(): string | undefined {
    return this.#p.era?.()?.cluster ?? this.#firstClusterId
  }

  get #address(): EtcdAddress {
    return this.#addressOf(this.#p.era?.()?.order ?? '')
  }

  #addressOf(order: string): EtcdAddress {
    return isEtcdAddress(order) ? parseEtcdAddress(order) : this.#p.address
  }

  #members({ endpoints }: EtcdAddress): readonly EtcdMember[] {
    return this.#p.reachable?.() ?? endpoints.map((name) => ({ target: name, name }))
  }

  #nextMember(): EtcdMember {
    const members = this.#members(this.#address)
    const preferred = this.#preferred
    this.#preferred = undefined
    if (members.length === 0) throw new Error('no device that votes is connected')
    const roundOf = (member: EtcdMember) => this.#askedIn.get(member.target) ?? -1
    this.#asked = preferred ?? members.reduce((best, one) => (roundOf(one) < roundOf(best) ? one : best))
    this.#askedIn.set(this.#asked.target, this.#rounds)
    return this.#asked
  }

  async #open({ target }: EtcdMember, address: EtcdAddress, answerMs: () => number): Promise<Cluster> {
    const era = this.#p.era?.()
    return new Cluster({
      client: await EtcdClient.at(target, address),
      prefix: address.prefix,
      driveId: this.#p.driveId,
      era,
      answerMs,
    })
  }

  /** The first member that answers, outside of the rounds. EIO if none does. */
  async #reach(address: EtcdAddress): Promise<Cluster> {
    const reasons: string[] = []
    for (const member of this.#members(address)) {
      const cluster = await this.#open(member, address, () => Math.max(MOVE_ANSWER_MS, this.#pace.answerMs))
      try {
        await cluster.find()
        return cluster
      } catch (e) {
        cluster.close()
        reasons.push(`${member.name}: ${(e as Error).message}`)
      }
    }
    throw fail('EIO', `the etcd cluster does not answer: ${reasons.join('; ') || 'no device that votes is connected'}`)
  }
}

function silenceOf(e: unknown): unknown {
  return e instanceof GrpcError ? fail('EIO', `the etcd cluster does not take the request: ${e.details}`, e) : e
}

/** As Promise.withResolvers of Node 22. A rejection need not be awaited. */
function pending<T>(): { promise: Promise<T>; resolve(value: T): void; reject(error: Error): void } {
  let [resolve, reject]: [(value: T) => void, (error: Error) => void] = [() => {}, () => {}]
  const promise = new Promise<T>((...both) => {
    ;[resolve, reject] = both
  })
  promise.catch(() => {})
  return { promise, resolve, reject }
}
