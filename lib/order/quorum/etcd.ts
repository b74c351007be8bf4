/**
 * The sequencer for an etcd cluster (cluster.ts).
 *
 * It talks to one member at a time, in rounds. A round checks that the cluster has this device's history, reads the
 * calls that this device lacks, and then watches for more. Nothing is put before that check. After a failure, the next
 * round uses the least recently tried member. A device that votes returns to its own member when that responds quickly
 * enough.
 */
import type { Timers } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import { isEtcdAddress, parseEtcdAddress, type EtcdAddress } from './address.js'
import { CallFeed } from './call-feed.js'
import { Cluster } from './cluster.js'
import type { Era } from './era.js'
import { EtcdClient, GrpcError, INVALID_ARGUMENT, isTimeout, RESOURCE_EXHAUSTED } from './etcd-client.js'
import { LinkPace } from './link-pace.js'
import { moveOrder } from './move.js'
import type { Follower, MoveRequest, QuorumState, Sequencer } from './sequencer.js'

/**
 * Requests are lost when a leader dies, so a put is repeated if it has no answer after this time. It still takes effect
 * only once.
 */
const PUT_AGAIN_MS = 250
/** Each such number of bytes adds a millisecond to PUT_AGAIN_MS, so that a slow link carries a large call only once. */
const SLOW_LINK_BYTES = 128
/** A call of this size may time out because of the link, even if the member is healthy. */
const LARGE_CALL_BYTES = 4096
/** Interval between checks for a majority. */
const PROBE_MS = 1000
/**
 * A voter that uses another device's member tries its own at most once per TRY_OWN_MS, and switches back if its own is
 * at most OWN_SLOWER_MS slower.
 */
const TRY_OWN_MS = 10_000
const OWN_SLOWER_MS = 50
/** Pause after a failed round. */
const PAUSE_MS = 200
/**
 * Delay before connecting. A read-only command has ended by then, and loading the gRPC client would take longer than
 * the rest of the command.
 */
const BEGIN_MS = 100
/** The watch delivers a call within this time, and is cheaper for the cluster than a page request. */
const WATCH_LAG_MS = 2
/**
 * A watch can go silent on a working connection, for example behind etcd's gRPC proxy. After this many probes without a
 * call, a page is read to detect that.
 */
const SILENT_PROBES = 10
const MOVE_ANSWER_MS = 10_000

/** `target`: see EtcdClient.at. `name`: for messages. `isOwn`: the member runs on this device. */
export interface EtcdMember {
  target: string
  name: string
  isOwn?: boolean
}

export interface EtcdParts {
  /** The address of the first era. */
  readonly address: EtcdAddress
  /** The members that are reachable now, if dfs runs them itself. Defaults to the endpoints of the address. */
  readonly reachable?: () => readonly EtcdMember[]
  /** Explains why no majority answers, if a better reason is known than the member's error. */
  readonly explain?: () => string | undefined
  /** Throws if this device must not contact the cluster. */
  readonly checkAllowed?: () => void
  /** Called when a majority has answered a probe, with the time that it took. */
  readonly onProbe?: (ms: number) => void
  readonly driveId: Buffer
  readonly timers: Timers
  /** Returns the current era, or undefined for the first. */
  readonly era?: () => Era | undefined
  /** The id of the first era's cluster, as seen on first contact. Undefined if there has been none. */
  readonly cluster: string | undefined
  /** Called on first contact, with the cluster's id. */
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
  #state: QuorumState = { isUp: false, why: 'the etcd cluster has not responded yet' }
  #follower: Follower | null = null
  #firstClusterId: string | undefined
  /** The connection of the current round. */
  #cluster: Cluster | undefined
  /** The current round, or else the next one. Rejects if the round fails before it has caught up. */
  #round = pending<Round>()
  /** The number of pending puts of large calls. */
  #largePuts = 0
  #asked: EtcdMember | undefined
  /** The member to ask from the next round on. */
  #preferred: EtcdMember | undefined
  #triedOwnMs = -Infinity
  /** The round in which each member was last used. */
  readonly #askedIn = new Map<string, number>()
  #isClosed = false
  #isMoving = false
  #over: Promise<void> | null = null
  /** Rounds that have ended, and how many in a row have timed out. */
  #rounds = 0
  #timeouts = 0
  /** Incremented by `doubt`, which invalidates earlier answers about the majority. */
  #doubts = 0
  /** Functions that end the current pauses early. */
  readonly #pauses = new Set<() => void>()
  /** Why the cluster refused this device's last change, if it did. */
  #refusal: string | undefined
  /**
   * Whether this device's last call directly followed the previous one, so that no other device seems to be writing.
   */
  #isAlone = false

  constructor(parts: EtcdParts) {
    this.#p = parts
    this.#firstClusterId = parts.cluster
  }

  get state(): QuorumState {
    return this.#state
  }

  /** Claims the prefix for this drive. */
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
    // The call's ops are proposed again in the next era, and would otherwise be applied twice.
    if (cluster.era !== era) throw new Error('the drive was moved while the change was in progress')
    const next = feed.givenTo + 1
    // Prepare the entry after the request has been sent, while waiting for the answer.
    if (this.#isAlone) this.#p.timers.soon(() => this.#follower?.expect({ name, value, place: next }))
    const large = Number(value.length >= LARGE_CALL_BYTES)
    this.#largePuts += large
    try {
      const { isNew, place } = await this.#putUntilAnswered(cluster, name, value)
      this.#refusal = undefined
      this.#isAlone = place === next
      // No other call was decided in between, so there is no need to wait for the watch.
      if (isNew && place === feed.givenTo + 1)
        feed.give([{ name, value, place }], place).catch(() => {
          /* the next probe detects the failure */
        })
    } catch (e) {
      if (large && isTimeout(e)) this.#pace.tooLarge()
      const isRefused = e instanceof GrpcError && (e.code === RESOURCE_EXHAUSTED || e.code === INVALID_ARGUMENT)
      if (isRefused) this.#refusal = `the etcd cluster is rejecting changes: ${e.details}`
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

  async move({ order, isForced, isRestored, seal, next, begin }: MoveRequest): Promise<boolean> {
    if (this.#isMoving) throw fail('EBUSY', 'the drive is already being moved')
    const follower = this.#follower!
    const [old, address] = [this.#address, this.#addressOf(order)]
    const to = await this.#reach(address)
    const from = isRestored ? undefined : await this.#reach(old).catch(() => undefined)
    this.#isMoving = true
    try {
      this.#cluster?.close()
      const era = await moveOrder({
        from,
        to,
        isSameAddress: JSON.stringify(old) === JSON.stringify(address),
        clusterId: this.#clusterId,
        isForced,
        isRestored,
        seal,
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

  /**
   * Reports that the majority may be lost. Nothing is sent until a majority answers again, so waiting changes are known
   * not to have happened, and can be refused.
   */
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
        this.#round.reject(e)
        if (!this.#isClosed) this.#failed(e as Error)
      }
      // Stop the round's probe, which would otherwise keep reporting that the quorum is up.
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
      e instanceof GrpcError ? `the etcd cluster is not responding: ${this.#asked?.name}: ${e.details}` : e.message
    // A DfsError is about this device, and not about the majority.
    this.#set({ isUp: false, why: isDfsError(e) ? why : (this.#p.explain?.() ?? why) })
  }

  /** Runs one round. It ends, usually by throwing, when the member stops answering. */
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
    // If the majority may have been lost since it answered, the next probe decides.
    if (doubts === this.#doubts) this.#set({ isUp: true })
    // A member splits a large backlog over several responses, and each header has the latest revision. So use the place
    // of the last call instead.
    const watching = cluster.watch(feed.givenTo + 1, async (calls) => {
      if (calls.at(-1)!.place > feed.givenTo) await feed.give(calls, calls.at(-1)!.place)
    })
    await Promise.race([watching, this.#probe(this.#rounds, { cluster, feed })])
  }

  /** Rejects if there is no majority, or if the cluster was replaced. Resolves when the next round should begin. */
  async #probe(round: number, { cluster, feed }: Round): Promise<void> {
    const follower = this.#follower!
    for (let [silent, givenTo] = [0, feed.givenTo]; ; givenTo = feed.givenTo) {
      await this.#pause(PROBE_MS)
      if (this.#isClosed || round !== this.#rounds || this.#preferred || cluster.era !== this.#p.era?.()) return
      const doubts = this.#doubts
      const askedMs = this.#p.timers.nowMs()
      const ask = () => cluster.check(this.#clusterId, Math.max(feed.givenTo, follower.place))
      // Retry once: a change of leader fails the request, and a large call ahead of it can make it time out.
      const { place } = await ask().catch((e: unknown) => {
        if (!(e instanceof GrpcError) || (isTimeout(e) && this.#largePuts === 0)) throw e
        return ask()
      })
      const tookMs = this.#p.timers.nowMs() - askedMs
      await (follower.isConfirmed ? feed.taken : feed.catchUp())
      silent = feed.givenTo === givenTo && place > givenTo ? silent + 1 : 0
      if (silent >= SILENT_PROBES && (await feed.catchUp()) > 0) return
      // The answer may predate the doubt, or the end of the round.
      if (doubts !== this.#doubts || round !== this.#rounds) continue
      if (this.#largePuts === 0) this.#pace.probed(tookMs)
      this.#p.onProbe?.(tookMs)
      this.#tryOwn(tookMs + OWN_SLOWER_MS).catch(() => {
        /* it is tried again later */
      })
      this.#set(this.#refusal === undefined ? { isUp: true } : { isUp: false, why: this.#refusal })
    }
  }

  /**
   * Prefers this device's own member if it answers within `limitMs`. Through another member, each call crosses a link
   * two more times.
   */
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
    this.#p.checkAllowed?.()
    if (members.length === 0) throw new Error('no voting device is connected')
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

  /** Connects to the first member that answers, independently of the rounds. Throws EIO if none does. */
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
    throw fail('EIO', `the etcd cluster is not responding: ${reasons.join('; ') || 'no voting device is connected'}`)
  }
}

function silenceOf(e: unknown): unknown {
  return e instanceof GrpcError ? fail('EIO', `the etcd cluster rejected the request: ${e.details}`, e) : e
}

/** Like Promise.withResolvers, but a rejection need not be handled. */
function pending<T>(): PromiseWithResolvers<T> {
  const resolvers = Promise.withResolvers<T>()
  resolvers.promise.catch(() => {})
  return resolvers
}
