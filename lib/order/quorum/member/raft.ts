/**
 * This device's part in a quorum that dfs runs itself (`--order raft`): its own etcd member, if it votes, and the
 * connections to the members of other devices.
 *
 * A member reaches the others through sockets in its working directory. The daemon listens there for each other device,
 * and forwards connections over its link to that device. So members need no ports or certificates, and traverse NATs
 * just as dfs does.
 */
import type { Duplex } from 'node:stream'
import type { Timers } from '../../../clock.js'
import { fail } from '../../../errors.js'
import { decodeZ32, encodeZ32 } from '../../../keys/zbase32.js'
import { Alarm } from '../../../util/alarm.js'
import { Port } from '../../../util/port.js'
import type { Warnings } from '../../../util/warnings.js'
import { EtcdSequencer, type EtcdMember, type EtcdParts } from '../etcd.js'
import { MemberAdmin } from './admin.js'
import { changeVoters, isWorking } from './change.js'
import { QuorumFolder, type QuorumView } from './folder.js'
import { connectTo, Forwarders } from './forward.js'
import type { DeviceLink, OpenedEnd, StreamHost } from './link.js'
import { OwnMember } from './own-member.js'
import { isOutOfPace, RoundTrips } from './pace.js'
import { findEtcd } from './program.js'
import { answer, ask, type QuorumAnswer, type QuorumRequest } from './request.js'
import { Witnesses } from './witnesses.js'

/** The order of such a drive. */
export const RAFT = 'raft'
/** The prefix can be fixed, because the cluster holds only one drive. */
const PREFIX = 'dfs'
/** Interval between refreshes of the voters and the leader. */
const LOOK_MS = 5000
/**
 * A leader with a slow disk delays all changes. After SLOW_ANSWERS probes in a row that take over SLOW_MS, it transfers
 * its leadership, at most once per STAYS_MS.
 */
const SLOW_MS = 200
const SLOW_ANSWERS = 2
const STAYS_MS = 60_000
/** Delay before starting the member. A read-only command has ended by then, and needs none. */
const BEGIN_MS = 50

export interface RaftHost {
  /** The store's directory. */
  readonly dir: string
  readonly device: { readonly publicKey: Buffer }
  readonly timers: Timers
  readonly warnings: Warnings
  /** The drive's devices, by public key. */
  readonly members?: { get(device: Buffer): { name: string } | undefined }
}

export class RaftQuorum implements StreamHost {
  readonly #p: RaftHost
  /** This device, as it is named in etcd. */
  readonly #id: string
  readonly #folder: QuorumFolder
  readonly #own: OwnMember
  readonly #links = new Map<string, DeviceLink>()
  readonly witnesses: Witnesses
  /** The links whose device has reported that its member is not running. */
  readonly #failed = new WeakSet<DeviceLink>()
  readonly #forwarders = new Forwarders()
  readonly #roundTrips: RoundTrips
  #sequencer: EtcdSequencer | undefined
  #view: QuorumView
  #looking: Promise<void> | null = null
  readonly #ticker: Alarm
  readonly #starter: Alarm
  #isClosed = false
  #isRebuilding = false
  /** The cluster id passed to `leaveUnless`. Cleared when this device is made a voter. */
  #eraCluster: string | undefined
  #slowAnswers = 0
  #staysUntilMs = 0
  /** The devices that a running `change` makes voters. */
  #candidates: readonly string[] = []
  readonly dialing: StreamHost['dialing'] = new Port({ reach: () => undefined })
  #listenFor: ((id: string, path: string) => void) | undefined

  constructor(host: RaftHost) {
    this.#p = host
    this.#ticker = new Alarm(host.timers)
    this.#starter = new Alarm(host.timers)
    this.#id = encodeZ32(host.device.publicKey)
    this.witnesses = new Witnesses(this.#id, this.#links)
    this.#folder = new QuorumFolder(host.dir)
    const { rttMs, ...voters } = this.#folder.readVoters()
    this.#roundTrips = new RoundTrips(rttMs ?? 0)
    this.#view = { ...voters, leader: '' }
    this.#own = new OwnMember({
      id: this.#id,
      folder: this.#folder,
      timers: host.timers,
      warnings: host.warnings,
      onRemoved: () => this.#leave(),
    })
  }

  /** Creates the quorum of a new drive, with this device as its first voter. Throws USAGE if etcd is missing. */
  static async found(host: RaftHost): Promise<RaftQuorum> {
    await findEtcd()
    const raft = new RaftQuorum(host)
    try {
      await raft.#found()
      return raft
    } catch (e) {
      await raft.close()
      throw e
    }
  }

  /** Starts a new cluster with this device as its only member, and deletes the data of any former member. */
  async #found(): Promise<void> {
    await this.#own.stop()
    this.#folder.dropData()
    const voters = { ids: [this.#id], learners: [] }
    this.#view = { ...voters, isFounder: true, leader: '' }
    this.#folder.writeVoters({ ...voters, isFounder: true })
    this.#own.start()
    await this.#own.ready()
    this.#know({ ...voters, leader: this.#id })
  }

  get warnings(): Warnings {
    return this.#p.warnings
  }

  /** As far as this device knows. */
  get view(): QuorumView {
    return this.#view
  }

  /** Whether this device is the only voter, and no connected device has confirmed that. */
  get mayBeReplaced(): boolean {
    return this.#isOnlyVoter && this.witnesses.isEmpty
  }

  get #isOnlyVoter(): boolean {
    const { ids } = this.#view
    return ids.length === 1 && ids[0] === this.#id
  }

  get needed(): string[] {
    return [...this.#view.ids, ...this.#view.learners, ...this.#candidates].map(hexOf)
  }

  /** This device always counts as connected. */
  isConnected(id: string): boolean {
    return id === this.#id || this.#links.has(id)
  }

  /** Whether a connected voter has no running member, as of the last `checkMembers`. */
  hasFailed(id: string): boolean {
    if (!this.#view.ids.includes(id)) return false
    const link = this.#links.get(id)
    return id === this.#id
      ? this.#listenFor !== undefined && !this.#isVoting
      : link !== undefined && this.#failed.has(link)
  }

  /** Asks the connected voters whether their members are running. */
  async checkMembers(): Promise<void> {
    const links = [...this.#links.values()].filter(({ id }) => this.#view.ids.includes(id))
    await Promise.all(
      links.map(async (link) => {
        const said = await ask(link, { ask: 'voters' }).catch(() => undefined)
        if (said?.isVoting === false) this.#failed.add(link)
        else if (said) this.#failed.delete(link)
      }),
    )
  }

  get #isVoting(): boolean {
    return this.#own.isOn && !this.#own.failure
  }

  /** Creates the sequencer that sends calls to this quorum and receives them from it. */
  readonly sequencer = (parts: Omit<EtcdParts, 'address'>): EtcdSequencer =>
    (this.#sequencer = new EtcdSequencer({
      ...parts,
      address: { endpoints: [], prefix: PREFIX },
      reachable: () => this.#reachable(),
      explain: () => this.#explain(),
      onProbe: (ms) => this.#answered(ms),
    }))

  /** Called when the store is open. Starts a sole member. A member that needs others starts with the network. */
  start(): void {
    const isAlone = this.#view.ids.length + this.#view.learners.length === 1
    if (isAlone && !this.#starter.isSet) this.#starter.after(BEGIN_MS, () => this.#begin())
  }

  /** Refreshes the list of voters. */
  look(): Promise<void> {
    if (this.#isOnlyVoter) this.witnesses.find()
    const rival = this.#isOnlyVoter && this.witnesses.rival
    if (!rival) this.#p.warnings.clear('rival quorum')
    else
      this.#p.warnings.set(
        'rival quorum',
        `this device and ${rival.name} lead separate quorums, and changes on both would split the drive; on the one with the latest changes, run dfs quorum with the names of both`,
      )
    return (this.#looking ??= this.#look().finally(() => {
      this.#looking = null
    }))
  }

  /** See DriveApi.setVoters. */
  async change(
    wanted: readonly string[],
    nameOf: (id: string) => string,
    onProgress?: (text: string, done: number) => void,
  ): Promise<void> {
    this.#candidates = wanted
    await this.dialing.to.reach(wanted.map(hexOf))
    await changeVoters({
      own: this.#id,
      wanted,
      nameOf,
      timers: this.#p.timers,
      isConnected: (id) => this.isConnected(id),
      admin: (id) => this.#admin(id),
      request: (id, request) => this.#request(id, request),
      onProgress: onProgress ?? (() => {}),
    }).finally(() => {
      this.#candidates = []
    })
    // A refresh in progress may have started before the change.
    await this.#looking
    await this.look()
  }

  /** The voters that stay if these devices go. Undefined if none of them votes or is about to. */
  votersWithout(isGoing: (id: string) => boolean): string[] | undefined {
    const { ids, learners } = this.#view
    return [...ids, ...learners].some(isGoing) ? ids.filter((id) => !isGoing(id)) : undefined
  }

  /**
   * Makes this device the only voter, after the majority was lost permanently. If the device has no working member, the
   * new cluster starts empty.
   */
  async rebuild(): Promise<void> {
    await findEtcd()
    const { ids } = this.#view
    const answers = await Promise.all(ids.map((id) => this.#request(id, { ask: 'able' }).catch(() => undefined)))
    const working = ids.filter((_, i) => isWorking(answers[i]))
    if (working.length > ids.length / 2)
      throw fail(
        'USAGE',
        'a majority of the voters is connected, so no rebuild is needed; to change the voters, run dfs quorum DEVICE...',
      )
    const hasMember = ids.includes(this.#id) && this.#folder.hasData && !this.#own.failure
    // A storage device cannot run this command.
    const better = hasMember
      ? undefined
      : working.map((id) => this.#links.get(id)).find((link) => link?.role === 'full')
    if (better) throw fail('USAGE', `${better.name} is still a voter and may have newer changes; run the command there`)
    this.#isRebuilding = true
    this.#eraCluster = undefined
    try {
      await this.#looking
      await (hasMember ? this.#own.goOnAlone() : this.#found())
      this.#know({ ids: [this.#id], learners: [], leader: this.#id })
      this.#p.warnings.clear('voter')
    } finally {
      this.#isRebuilding = false
    }
  }

  /**
   * Called when another device has moved the drive to the cluster with this id. A member of any other cluster is then
   * obsolete, and is removed.
   */
  async leaveUnless(cluster: string): Promise<void> {
    this.#eraCluster = cluster
    await this.look()
  }

  /**
   * Called when the store was restored from a backup. Its member may have forgotten entries that it had accepted, and
   * must not vote again. A sole member is kept, because no other member has newer data.
   */
  forget(): void {
    if (this.#view.ids.length < 2 || !this.#folder.hasData) return
    this.#folder.dropData()
    this.#p.warnings.set(
      'voter',
      'this store was restored from a backup, so this device no longer votes; choose the voters again with dfs quorum DEVICE...',
    )
  }

  /** Transfers the leadership to another member, to avoid waiting for an election. Call this while the links are up. */
  async retire(): Promise<void> {
    const next = this.#view.ids.find((id) => this.#links.has(id))
    if (this.#view.leader === this.#id && next !== undefined) await this.#own.handOver(next)
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#starter.close()
    this.#ticker.close()
    await this.#own.close()
    await this.#looking
    await this.#forwarders.close()
    this.#folder.close()
  }

  /** Called with the duration of each probe. If this device is the leader and probes stay slow, it steps down. */
  #answered(ms: number): void {
    this.#slowAnswers = ms > SLOW_MS + 2 * this.#roundTrips.typicalMs ? this.#slowAnswers + 1 : 0
    const nowMs = this.#p.timers.nowMs()
    if (this.#slowAnswers < SLOW_ANSWERS || nowMs < this.#staysUntilMs) return
    this.#slowAnswers = 0
    this.#staysUntilMs = nowMs + STAYS_MS
    void this.look()
      .then(() => this.retire())
      .catch(() => {
        /* the leader stays the same */
      })
  }

  // --- links to other devices -------------------------------------------------

  begin(listen: (id: string, path: string) => void): void {
    if (this.#isClosed) return
    this.#listenFor = listen
    this.#begin()
    if (!this.#ticker.isSet) this.#ticker.every(LOOK_MS, () => void this.look())
  }

  up(link: DeviceLink): void {
    this.#links.set(link.id, link)
    this.#folder.make()
    this.#forwarders.listen(this.#folder.clientSocket(link.id), () => link.open('client'))
    void this.look()
  }

  down(link: DeviceLink): void {
    if (this.#links.get(link.id) !== link) return
    this.#links.delete(link.id)
    this.witnesses.down(link)
    this.#forwarders.end(this.#folder.clientSocket(link.id))
    // Only a doubt, because other devices may still be connected to a majority.
    const why = this.#explain()
    if (why !== undefined) this.#sequencer?.doubt(why)
  }

  accept(link: DeviceLink, end: OpenedEnd, stream: Duplex): void {
    if (end === 'daemon') return void answer(stream, (request) => this.#answer(link, request))
    const isWelcome = link.role === 'full' && this.#view.ids.includes(this.#id)
    if (isWelcome) connectTo(this.#folder.clientSocket(), stream)
    else stream.destroy()
  }

  async memberSocket(link: DeviceLink): Promise<string | undefined> {
    const isMember = () => this.#own.isOn && [...this.#view.ids, ...this.#view.learners].includes(link.id)
    // The device may have just become a member.
    if (!isMember()) await this.look()
    return isMember() ? this.#folder.peerSocket(this.#id) : undefined
  }

  async #answer(link: DeviceLink, request: QuorumRequest): Promise<QuorumAnswer> {
    if (link.role === undefined) throw new Error('this device is not enrolled')
    if (request.ask === 'voters') {
      const fresh = await this.#own.view()
      if (fresh) this.#know(fresh)
      const { ids, learners, leader } = this.#view
      return { voters: { ids, learners, leader }, isVoting: this.#isVoting }
    }
    if (link.role !== 'full') throw new Error('only a device with the full key can choose the voters')
    return this.#obey(request)
  }

  #request(id: string, request: QuorumRequest): Promise<QuorumAnswer> {
    if (id === this.#id) return this.#obey(request).catch((e: Error) => ({ refused: e.message }))
    const link = this.#links.get(id)
    return link ? ask(link, request) : Promise.reject(fail('EIO', 'the device is not connected'))
  }

  async #obey(request: QuorumRequest): Promise<QuorumAnswer> {
    if (request.ask === 'able') {
      const { version } = await findEtcd()
      return { isMember: this.#own.isOn, version, failure: this.#own.failure }
    }
    if (request.ask === 'leave') await this.#leave()
    if (request.ask === 'vote') {
      await this.#own.stop()
      this.#folder.dropData()
      this.#eraCluster = undefined
      this.#p.warnings.clear('voter')
      this.#know({ ids: request.ids, learners: [this.#id], leader: '' })
      this.#own.start()
    }
    return {}
  }

  // --- voters -------------------------------------------------------------------

  /**
   * Starts the member only if it has its data. Otherwise it has forgotten the entries that it accepted, and has to be
   * added again.
   */
  #begin(): void {
    const isListed = [...this.#view.ids, ...this.#view.learners].includes(this.#id)
    if (!isListed || !this.#folder.hasData || this.#isClosed) return
    this.#listen()
    this.#own.start()
  }

  /** Listens on the sockets through which this device's member reaches the others. */
  #listen(): void {
    const { ids, learners } = this.#view
    const all = [...ids, ...learners]
    if (!all.includes(this.#id)) return
    for (const id of all) if (id !== this.#id) this.#listenFor?.(id, this.#folder.peerSocket(id))
  }

  /** The reachable members, nearest first. If the voters are unknown, all connected devices are tried. */
  #reachable(): EtcdMember[] {
    const { ids } = this.#view
    const linked = [...this.#links.values()].sort((a, b) => a.rttMs - b.rttMs)
    const voting = linked.filter((link) => ids.includes(link.id))
    return [
      ...(this.#own.isOn && ids.includes(this.#id)
        ? [{ target: this.#target(this.#id), name: 'the etcd member on this device', isOwn: true }]
        : []),
      ...(ids.length > 0 ? voting : linked).map(({ id, name }) => ({ target: this.#target(id), name })),
    ]
  }

  /** Says which voters are missing, or returns undefined if a majority is connected. */
  #explain(): string | undefined {
    const { ids } = this.#view
    const away = ids.filter((id) => !this.isConnected(id))
    if (away.length < ids.length / 2 || ids.length === 0) return undefined
    const names = away.map((id) => this.#p.members?.get(decodeZ32(id))?.name ?? id)
    return `too few voting devices are connected for a majority; ${names.join(', ')} ${names.length === 1 ? 'is' : 'are'} missing`
  }

  #target(id: string): string {
    return `unix:${this.#folder.clientSocket(id === this.#id ? undefined : id)}`
  }

  #admin(id?: string): Promise<MemberAdmin> {
    const target = id === undefined ? this.#reachable()[0]?.target : this.#target(id)
    return target === undefined ? Promise.reject(fail('EIO', 'no voting device is connected')) : MemberAdmin.at(target)
  }

  async #look(): Promise<void> {
    if (this.#isRebuilding) return
    const own = await this.#own.view()
    const isOutdated = own !== undefined && this.#eraCluster !== undefined && this.#own.clusterId !== this.#eraCluster
    if (isOutdated) await this.#leave()
    const seen = own && !isOutdated ? own : await this.#askOthers()
    if (this.#isClosed) return
    if (seen) this.#know(seen)
    else this.#view = { ...this.#view, leader: '' }
    this.#keepPace()
  }

  /** Restarts the member if the links to the other voters have become much slower or faster, and all are connected. */
  #keepPace(): void {
    const { ids } = this.#view
    this.#roundTrips.see([...this.#links.values()].filter((link) => ids.includes(link.id)).map((link) => link.rttMs))
    const { isSure, typicalMs } = this.#roundTrips
    const index = [...ids].sort().indexOf(this.#id)
    const { pace } = this.#own
    if (!isSure || !pace || index < 0 || !ids.every((id) => this.isConnected(id))) return
    if (!isOutOfPace(pace, typicalMs, index, ids.length, this.#p.timers.nowMs())) return
    this.#writeVoters()
    void this.retire()
      .catch(() => {
        /* then the others elect a leader */
      })
      .then(() => this.#own.restart())
  }

  #writeVoters(): void {
    const { ids, learners } = this.#view
    this.#folder.writeVoters({ ids, learners, rttMs: Math.round(this.#roundTrips.typicalMs) })
  }

  async #askOthers(): Promise<QuorumView | undefined> {
    let seen: QuorumView | undefined
    for (const link of this.#links.values()) {
      const said = await ask(link, { ask: 'voters' }).catch(() => undefined)
      if (said?.voters?.leader) return said.voters
      if (said?.voters?.ids.length) seen ??= said.voters
    }
    return seen
  }

  #know(view: QuorumView): void {
    const before = this.#view
    this.#view = view
    this.#listen()
    const isSame = String([before.ids, '', before.learners]) === String([view.ids, '', view.learners])
    if (!isSame || before.isFounder) this.#writeVoters()
  }

  async #leave(): Promise<void> {
    await this.#own.stop()
    this.#folder.dropData()
    const not = (id: string) => id !== this.#id
    this.#know({ ...this.#view, ids: this.#view.ids.filter(not), learners: this.#view.learners.filter(not) })
  }
}

function hexOf(id: string): string {
  return decodeZ32(id).toString('hex')
}
