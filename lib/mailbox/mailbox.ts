/** One mailbox of this device, and its rounds: docs/internals/protocol.md, "Mailboxes". */
import { join } from 'node:path'
import type { OnProgress } from '../api.js'
import type { MailboxRecovery, MailboxReport, MailboxStatus } from '../api/mailboxes.js'
import { Target } from '../backup/target.js'
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { noteRecovered } from '../replica/members/late-logs.js'
import { chunkId } from '../seal/chunk.js'
import { openCredentials } from '../store/backends/providers.js'
import { Bits } from '../util/bits.js'
import { Contents } from './contents.js'
import { linkedDevices, type MailboxHost } from './host.js'
import { isUnrecovered, LatePosts, type LatePost } from './late-posts.js'
import { LostFiles } from './lost-files.js'
import { isAheadOfStore, obstacleIn, ownObstacle, type Obstacle } from './obstacles.js'
import { sizeOf } from './pack-poster.js'
import { covers, entryCount, positionOf } from './positions.js'
import { Receiver } from './receiver.js'
import { isOutdated, type Recipient, type Recipients } from './recipients.js'
import {
  describeLostChanges,
  formerObstacles,
  hasLostBundles,
  hasLostChanges,
  isAbandoned,
  type FormerPoster,
} from './restored.js'
import { Sender, type SenderState } from './sender.js'
import { strangerObstacle } from './strangers.js'

/** A failed read may have been the provider's bad moment, so it is repeated after this time. */
const REREAD_MS = 6 * 3_600_000

/** The settings and the last state of a mailbox, as the index keeps them. */
export interface MailboxPlan extends Omit<MailboxStatus, 'hasUnposted'>, SenderState {
  /** Sealed like those of a back end, in base64. */
  credentials: string
  /** The number of entries that this device had when it last posted. */
  postedEntries: number
  /** A full device has been connected since `needsLink` was set. */
  wasLinked?: boolean
  /** When the last round that collected has ended. `lastSyncMs` includes rounds that only post. */
  collectedMs?: number
  /** The keys, in hex, of the devices whose changes that round could not collect. */
  uncollected?: string[]
  former?: FormerPoster
  /** As the last round that collected has found them. */
  latePosts?: LatePost[]
}

export interface RoundOptions {
  signal: AbortSignal
  onProgress?: OnProgress | undefined
  /** 'asked' tries again what has failed. 'leaving' only posts, and 'cut off' also does so for connected devices. */
  reason: 'due' | 'asked' | 'leaving' | 'cut off'
}

const isCollecting = (reason: RoundOptions['reason']): boolean => reason === 'due' || reason === 'asked'

export class Mailbox {
  readonly plan: MailboxPlan
  readonly #host: MailboxHost
  readonly #recipients: Recipients
  readonly #contents: Contents
  readonly #receiver: Receiver
  readonly #sender: Sender
  readonly #latePosts: LatePosts
  #rereadAtMs = 0
  /** Set while a round finds out which chunks the mailbox has. */
  #surveying: Promise<unknown> | undefined
  #hasLostBundles = false

  /** `persist` makes the changes to `plan` durable. */
  constructor(host: MailboxHost, recipients: Recipients, plan: MailboxPlan, persist: () => Promise<void>) {
    this.plan = plan
    this.#host = host
    this.#recipients = recipients
    this.#contents = new Contents(host)
    this.#receiver = new Receiver(host, this.#contents)
    this.#latePosts = new LatePosts(host, this.#contents)
    this.#sender = new Sender(host, this.#contents, plan, persist)
    const key = host.device.publicKey.toString('hex')
    plan.poster ??= { key, letterMs: plan.lastSyncMs ?? 0 }
    if (plan.poster.key === key) return
    plan.former = { ...plan.poster, untilMs: host.clock.nowMs() }
    plan.poster = { key, letterMs: 0 }
    delete plan.members
  }

  /** While this holds, the sender must not post or leave, because both remove this device's earlier objects. */
  get #hasLostChanges(): boolean {
    return this.#hasLostBundles || hasLostChanges(this.#host, this.#contents, this.plan.poster!)
  }

  /** The ids of the devices that depend on this mailbox now. */
  get unlinked(): string[] {
    return this.#unlinked().map(({ device }) => device)
  }

  /** Those of them that have left a letter. Another device may never look into this mailbox. */
  get subscribers(): string[] {
    return this.#unlinked().flatMap(({ device, isSubscribed }) => (isSubscribed ? [device] : []))
  }

  #unlinked(): Recipient[] {
    const linked = linkedDevices(this.#host)
    return this.#recipients.list(this.#contents.letters).filter(({ device }) => !linked.includes(device))
  }

  /** The devices that are set aside, and whose last files nobody has copied from this mailbox. */
  get unrecovered(): LatePost[] {
    return (this.plan.latePosts ?? []).filter(
      (post) => post.key !== this.plan.former?.key && isUnrecovered(this.#host, post),
    )
  }

  get status(): MailboxStatus {
    const { name, address, limitBytes, storedBytes, lastSyncMs, failure, isFull, needsLink, delays, postedEntries } =
      this.plan
    const { unlinked } = this
    const waiting = this.plan.waiting.filter(({ device }) => unlinked.includes(device))
    const hasUnposted = unlinked.length > 0 && postedEntries !== entryCount(this.#host.log)
    return {
      name,
      address,
      limitBytes,
      storedBytes,
      lastSyncMs,
      failure,
      hasUnposted,
      isFull,
      waiting,
      needsLink,
      ...(this.plan.advice !== undefined && { advice: this.plan.advice }),
      delays,
    }
  }

  use<T>(signal: AbortSignal, work: (target: Target) => Promise<T>): Promise<T> {
    const { keys, dir, trafficRules: limits, membership, platform } = this.#host
    const credentials = openCredentials(keys.backendKey, Buffer.from(this.plan.credentials, 'base64'))
    const mailbox = { tag: membership.isolation.tag, backend: platform.mailboxBackend }
    const scratchDir = join(dir, 'backup-scratch')
    return Target.use(
      { address: this.plan.address, credentials, keys, scratchDir, signal, limits, mailbox, skipsArchived: true },
      work,
    )
  }

  /** Runs rounds until all that fits is posted. Only one call may run at a time. */
  sync(options: RoundOptions): Promise<MailboxReport> {
    const { timers, clock, device } = this.#host
    if (options.reason === 'asked' || timers.nowMs() >= this.#rereadAtMs) {
      // After a restart, an idle device need not read its packs.
      if (options.reason === 'asked' || this.#rereadAtMs > 0) this.plan.basis = undefined
      this.#contents.damaged.clear()
      this.#rereadAtMs = timers.nowMs() + REREAD_MS
    }
    return this.use(options.signal, async (target) => {
      while (!(await this.#round(target, options)));
      const storedBytes = sizeOf(this.#contents.of(device.publicKey))
      Object.assign(this.plan, { storedBytes, lastSyncMs: Math.floor(clock.nowMs()), failure: null })
      if (isCollecting(options.reason))
        Object.assign(this.plan, { collectedMs: clock.nowMs(), uncollected: this.#receiver.uncollected() })
      return { ...this.status, sentBytes: target.writtenBytes, receivedBytes: target.readBytes }
    })
  }

  async #round(target: Target, { reason, onProgress }: RoundOptions): Promise<boolean> {
    const host = this.#host
    const collects = isCollecting(reason)
    await (this.#surveying = this.#survey(target)).finally(() => (this.#surveying = undefined))
    host.membership.refuseIfRemoved('use a mailbox')
    await this.#sender.postMembers(target)
    const obstacles = await this.#readLetters(target, collects)
    if (collects && !(await this.#receiver.takeChunks(target, onProgress)))
      obstacles.push({ kind: 'delay', text: 'this device has no room for the files in the mailbox' })
    if (collects) this.plan.latePosts = await this.#latePosts.find(target)
    await host.former.refresh()
    obstacles.unshift(...this.#ownObstacles(target))
    const halt = obstacles.find(({ kind }) => kind === 'halt')
    const worst = halt ?? obstacles.find(({ kind }) => kind === 'link')
    Object.assign(this.plan, { needsLink: worst?.text ?? null, advice: worst?.advice })
    this.plan.delays = obstacles.filter(({ kind }) => kind === 'delay').map(({ text }) => text)
    if (this.unlinked.length > 0) this.plan.delays.push(...this.#receiver.shortfalls())
    if (halt) return true
    const poster = this.plan.poster!
    poster.letterMs = Math.max(poster.letterMs, this.#contents.ownLetter?.clockMs ?? 0)
    if (collects) await this.#sender.clearOrphanedPacks(target)
    const linked = reason === 'cut off' ? [] : linkedDevices(host)
    const recipients = this.#recipients.list(this.#contents.letters).filter(({ device }) => !linked.includes(device))
    const { isDone, entries } = await this.#sender.post(target, recipients, onProgress)
    if (isDone) Object.assign(this.plan, { postedEntries: entries, wasLinked: false })
    return isDone
  }

  /** The obstacles that lie with this device, the most urgent first. */
  #ownObstacles({ prefix }: Target): Obstacle[] {
    const [host, contents, { poster, former }] = [this.#host, this.#contents, this.plan]
    const place = { name: this.plan.name, prefix }
    if (this.#hasLostChanges) return [{ kind: 'halt', ...describeLostChanges(place, poster!) }]
    const text = ownObstacle(host)
    if (text) return [{ kind: 'halt', text }]
    return [
      former ? formerObstacles(host, contents, place, former) : [],
      strangerObstacle(host, contents.letters) ?? [],
    ].flat()
  }

  async #list(target: Target): Promise<void> {
    await this.#contents.survey(target)
    this.#hasLostBundles = await hasLostBundles(this.#host, this.#contents, target)
  }

  async #survey(target: Target): Promise<void> {
    await this.#list(target)
    if (this.#host.chunks.lacking(1).length > 0) await this.#contents.indexPacks(target)
  }

  async #readLetters(target: Target, collects: boolean): Promise<Obstacle[]> {
    const host = this.#host
    const { members, fencing } = host.replica
    const linked = linkedDevices(host)
    const letters = members.writers().flatMap((sender) => {
      const letter = this.#contents.letters.get(sender.device.toString('hex'))
      if (!letter || letter.hasLeft) return []
      const isOwn = sender.device.equals(host.device.publicKey)
      // A link has settled whatever is wrong with such a letter.
      const isSettled = isOwn
        ? this.plan.wasLinked && !this.#hasLostChanges
        : isOutdated(host, sender.device, letter) || linked.includes(encodeZ32(sender.device))
      return { sender, letter, isOwn, isSettled, obstacle: obstacleIn(host, sender, letter) }
    })
    const isHalted = letters.some(({ obstacle, isSettled }) => obstacle?.kind === 'halt' && !isSettled)
    const open = letters.filter(({ sender, isOwn, obstacle }) => !obstacle && !isOwn && !fencing.isAway(sender.device))
    // The entries of one letter may have to wait for those of another.
    for (const one of collects && !isHalted ? [...open, ...open] : [])
      one.obstacle = await this.#receiver.takeEntries(target, one.sender, one.letter)
    target.signal.throwIfAborted()
    for (const { sender, letter, isOwn, isSettled } of letters) {
      // No device returns to a lower protocol number, so such a letter is from before its upgrade.
      const isSuperseded = letter.hello.protocol < (host.deviceVersions.of(sender.device)?.protocol ?? 0)
      if (!isOwn && !isSettled && !isSuperseded) host.deviceVersions.note(sender.device, letter.hello, letter.clockMs)
    }
    return letters.flatMap(({ sender, obstacle, isSettled }) => {
      return !obstacle || isSettled || (obstacle.kind === 'delay' && fencing.isAway(sender.device)) ? [] : obstacle
    })
  }

  /** See MailboxesApi.recoverMailbox. It must not run beside `sync`. */
  recover({ signal, onProgress }: RoundOptions): Promise<MailboxRecovery> {
    const [host, contents] = [this.#host, this.#contents]
    contents.damaged.clear()
    return this.use(signal, async (target) => {
      await this.#list(target)
      host.membership.refuseIfRemoved('use a mailbox')
      const obstacle = ownObstacle(host)
      if (obstacle) throw fail('EBUSY', `${obstacle}; first run dfs here and on another full device at the same time`)
      this.plan.latePosts = await this.#latePosts.find(target)
      const late = this.#lostKey ? undefined : (this.unrecovered.at(0) ?? this.plan.latePosts.at(0))
      const key = this.#lostKey ?? late?.key
      if (!key)
        throw fail(
          'ENOENT',
          `the mailbox ${this.plan.name} has no changes that this store has lost, or that a device has left before it was set aside`,
        )
      const device = Buffer.from(key, 'hex')
      const copied = await new LostFiles(host, contents, target, device).copy(onProgress)
      if (!(await this.#receiver.takeChunks(target, onProgress, 'user')))
        throw fail('ENOSPC', 'this device has no room for the recovered files; free some space, and try again')
      // The device may come back, so its objects stay.
      if (late) noteRecovered(host.replica, device, late.position)
      await host.journal.durable()
      await host.journal.settle()
      signal.throwIfAborted()
      if (late) return { ...copied, isCleared: false, isAside: true }
      const isCleared = !copied.hasGap && copied.incomplete.files === 0
      // The packs are left to pack-guard.ts. The letter goes first, so that no device waits for its bundles.
      for (const kind of isCleared ? (['letter', 'entries'] as const) : [])
        await contents.remove(target, contents.of(device, kind))
      if (isCleared) contents.letters.delete(key)
      return { ...copied, isCleared }
    })
  }

  /** The identity under which this store has posted changes that it has lost. */
  get #lostKey(): string | undefined {
    const [host, contents, { poster, former }] = [this.#host, this.#contents, this.plan]
    if (this.#hasLostChanges) return poster!.key
    return former && isAbandoned(host, contents, former) && hasLostChanges(host, contents, former)
      ? former.key
      : undefined
  }

  /** Reads one chunk, for a program that cannot wait for its pack. Undefined if the mailbox does not have it. */
  fetch(id: Buffer, signal: AbortSignal): Promise<Buffer> | undefined {
    const absent = (): Promise<never> => Promise.reject(fail('EIO', 'the mailbox does not have the data'))
    const key = id.toString('latin1')
    const found = [...this.#contents.packs].findLast(([, index]) => index.has(key))
    if (!found) return this.#surveying?.then(() => this.fetch(id, signal) ?? absent())
    const { offset, length } = found[1].get(key)!
    return this.use(signal, async (target) => {
      const sealed = await target.read({ name: found[0], bytes: offset + length }, offset)
      return sealed && chunkId(sealed).equals(id) ? sealed : absent()
    })
  }

  /** Makes this device a recipient. An earlier letter of its own must first pass the checks of a round. */
  announce(signal: AbortSignal): Promise<void> {
    return this.use(signal, async (target) => {
      const { membership } = this.#host
      await this.#list(target)
      const isNew = this.#contents.ownLetter?.hasLeft !== false && !this.#hasLostChanges
      if (isNew && !membership.isRemoved && !ownObstacle(this.#host)) await this.#sender.post(target, [])
    })
  }

  /** Whether the last round has left this device's latest entries and all these chunks in the mailbox. */
  async offers(nums: Bits, signal: AbortSignal): Promise<boolean> {
    const contents = this.#contents
    if (!contents.ownLetter || this.plan.needsLink || strangerObstacle(this.#host, contents.letters)) return false
    const { bundles, heads, name } = contents.ownLetter
    if (![{ name }, ...bundles].every((object) => contents.isIntact(object.name))) return false
    if (bundles.length > 0 && !bundles.some(({ to }) => covers(to, positionOf(heads)))) return false
    if (nums.size === 0) return true
    if (contents.unindexedPacks.length > 0) await this.use(signal, (target) => contents.indexPacks(target))
    const [found, pause] = [new Bits(), slicer()]
    for (const [pack, index] of contents.packs) {
      for (const id of contents.isIntact(pack) ? index.keys() : []) {
        const num = this.#host.chunks.findById(Buffer.from(id, 'latin1'))
        if (nums.has(num)) found.add(num)
        await pause()
      }
    }
    return found.size === nums.size
  }

  /** Returns false if data of this device stays in the mailbox, because it may be the last copy. */
  leave(signal: AbortSignal): Promise<boolean> {
    return this.use(signal, async (target) => {
      await this.#list(target)
      const { ownLetter } = this.#contents
      if (this.#hasLostChanges || (ownLetter && isAheadOfStore(this.#host, ownLetter))) return false
      return this.#sender.leave(target)
    })
  }
}
