/**
 * Posts what the recipients lack, and removes what they have confirmed. It compares the mailbox with what should be there,
 * so a crash or a lost object needs no recovery of its own.
 */
import type { OnProgress } from '../api.js'
import type { MailboxStatus } from '../api/mailboxes.js'
import type { Target } from '../backup/target.js'
import { KNOWN } from '../replica/members/features.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { HeldLog } from '../swarm/messages.js'
import { blake3 } from '../util/blake3.js'
import { BUNDLE_BYTES, cutBundle } from './bundles.js'
import type { Contents } from './contents.js'
import { Demand } from './demand.js'
import { folderOf, writeLetter, writeRecords, writeRuns, type Bundle, type Letter } from './formats.js'
import type { MailboxHost } from './host.js'
import { MAX_SMALL_OBJECTS, PackPoster, sizeOf } from './pack-poster.js'
import { covers, differs, headsOf, idOf, positionOf, type Position } from './positions.js'
import { wantedChunks } from './receiver.js'
import type { Recipient } from './recipients.js'

/** The shares of the limit up to which each kind is posted, so that large files leave room for later small ones. */
const SHARE = { large: 0.75, small: 0.9, entries: 0.95 }
/** Large files are interrupted this often, to exchange newer changes. */
const LARGE_MS = 60_000
/** An idle device writes a letter this often, so that the others know that it is in use. */
const SIGN_OF_LIFE_MS = 86_400_000
const MAX_DAMAGED = 1024

/** What a sender keeps across restarts. */
export interface SenderState extends Pick<MailboxStatus, 'limitBytes' | 'waiting' | 'isFull'> {
  /** A digest of everything that the last complete posting depended on. */
  basis?: string | undefined
  /** The object with this device's membership records, and their digest. */
  members?: { name: string; digest: string }
}

export class Sender {
  readonly #host: MailboxHost
  readonly #contents: Contents
  readonly #state: SenderState
  readonly #self: Buffer
  #demand: { of: string; demand: Demand } | undefined

  constructor(host: MailboxHost, contents: Contents, state: SenderState) {
    this.#host = host
    this.#contents = contents
    this.#state = state
    this.#self = host.device.publicKey
  }

  get #last(): (Letter & { name: string }) | undefined {
    return this.#contents.letters.get(this.#self.toString('hex'))
  }

  #isIntact(name: string): boolean {
    return this.#contents.objects.has(name) && !this.#contents.unusable.has(name)
  }

  /** Posts the membership records, and removes the objects of devices that have been removed. */
  async postMembers(target: Target): Promise<void> {
    const { membership, journal, replica, chunks } = this.#host
    const [contents, state, digest, { records }] = [
      this.#contents,
      this.#state,
      membership.digest?.toString('hex'),
      membership,
    ]
    if (digest === undefined) return
    if (state.members?.digest !== digest || !this.#isIntact(state.members.name)) {
      await journal.settle()
      state.members = { digest, name: await contents.put(target, 'members', writeRecords(records)) }
    }
    const older = contents.of(this.#self, 'members').filter(({ name }) => name !== state.members!.name)
    const isLacked = (id: string): boolean => {
      const num = chunks.findById(Buffer.from(id, 'latin1'))
      return chunks.placeOf(num)?.seg === ELSEWHERE && chunks.identity(num)!.isNeeded
    }
    const useless = replica.members
      .removedWriters()
      .flatMap(({ device }) => contents.of(device))
      .filter(({ name }) => contents.damaged.has(name) || ![...(contents.packs.get(name)?.keys() ?? [])].some(isLacked))
    await contents.remove(target, [...older, ...useless])
  }

  /** Unless `isDone`, large files remain for the next round. `entries` is the number of entries that were considered. */
  async post(
    target: Target,
    recipients: readonly Recipient[],
    onProgress?: OnProgress,
  ): Promise<{ isDone: boolean; entries: number }> {
    const [state, contents, draft] = [this.#state, this.#contents, await this.#draft()]
    const of = digestOf(
      recipients.map(({ device, name, isSubscribed, entries, chunks, wants }) => [
        device,
        name,
        isSubscribed,
        [...entries],
        [...chunks],
        blake3(Buffer.concat(wants)),
      ]),
    )
    const inputs = [
      of,
      state.limitBytes,
      this.#host.chunks.lackedCount,
      recipients.length > 0 && [...positionOf(draft.heads)],
    ]
    const basis = (): string =>
      digestOf([inputs, contents.listedPacks.map(({ name }) => name), [...contents.unusable].sort()])
    const isUrgent = recipients.length > 0
    const fits = await this.#postEntries(target, draft, recipients)
    const entries = draft.heads.reduce((sum, { seq }) => sum + seq, 0)
    if (state.basis === basis())
      return this.#postLetter(target, draft, isUrgent).then(() => ({ isDone: true, entries }))

    state.basis = undefined
    await target.removeUnfinished(folderOf(this.#self))
    if (this.#demand?.of !== of) this.#demand = { of, demand: new Demand(this.#host, recipients) }
    const { demand } = this.#demand
    await demand.extendTo(draft.heads, target.signal)
    const packs = new PackPoster(this.#host, contents, target)
    await packs.review(demand, state.limitBytes * SHARE.large)
    const { small, large } = await demand.due(packs.posted)
    await packs.post(small, { limitBytes: state.limitBytes * SHARE.small }, onProgress)
    // Small files must not wait for large ones. Readers also use the packs that no letter names yet.
    if (large.length > 0) await this.#postLetter(target, draft, isUrgent)
    const isDone = await packs.post(large, { limitBytes: state.limitBytes * SHARE.large, forMs: LARGE_MS }, onProgress)
    if (!packs.isFull) await contents.remove(target, packs.replaced)
    await this.#postLetter(target, draft, isUrgent)
    Object.assign(state, {
      waiting: demand.waiting,
      isFull: packs.isFull || !fits,
      basis: isDone ? basis() : undefined,
    })
    return { isDone, entries }
  }

  /** Removes this device's data, and tells the others to post nothing more for it. */
  async leave(target: Target): Promise<void> {
    await this.#contents.remove(target, this.#contents.of(this.#self, 'pack'))
    await this.#postLetter(target, { ...(await this.#draft()), hasLeft: true, wants: [] }, true)
  }

  /** The state of this device. All that it mentions is durable. */
  async #draft(): Promise<Letter> {
    const { replica, journal, log, chunks, keys, membership, features } = this.#host
    const [heads, wants] = await journal.whole(() => {
      journal.end()
      replica.acknowledge()
      return [headsOf(log), wantedChunks(this.#host).map((num) => chunks.identity(num)!.id)] as const
    })
    const standing = membership.digest && { digest: membership.digest, pass: undefined, hasRejected: false }
    const hello = {
      kind: keys.kind,
      name: replica.deviceName,
      certificate: undefined,
      view: replica.roster.view,
      features: KNOWN,
      standing,
    }
    const certificates = replica.members.certificates().sort(Buffer.compare)
    await journal.settle()
    const empty = { clockMs: 0, report: Buffer.alloc(0), hasLeft: false, bundles: [], packs: [], damaged: [] }
    return {
      ...empty,
      hello,
      begun: features.begun,
      certificates,
      heads,
      wants,
      departures: this.#host.reports.departures(),
    }
  }

  /** Adds the bundles to the draft. Returns false if some entries do not fit. */
  async #postEntries(target: Target, { heads, bundles }: Letter, recipients: readonly Recipient[]): Promise<boolean> {
    const least = (head: HeldLog): number =>
      Math.min(head.seq, ...recipients.map(({ entries }) => entries.get(idOf(head)) ?? 0))
    const confirmed: Position = new Map(heads.map((head) => [idOf(head), Math.max(head.first - 1, least(head))]))
    bundles.push(...this.#reusable(confirmed, heads))
    const posted = bundles.at(-1)?.to
    let from: Position = new Map([...confirmed].map(([id, seq]) => [id, Math.max(seq, posted?.get(id) ?? 0)]))
    while (!covers(from, positionOf(heads))) {
      const stored = [
        ...this.#contents.of(this.#self, 'pack'),
        ...bundles.map(({ name }) => this.#contents.objects.get(name)!),
      ]
      // The first bundle always goes: packs are confirmed only with their entries.
      const roomBytes = bundles.length === 0 ? Infinity : this.#state.limitBytes * SHARE.entries - sizeOf(stored)
      const { runs, to } = await cutBundle(this.#host.log, heads, from, roomBytes)
      if (covers(from, to)) return false
      bundles.push({ name: await this.#contents.put(target, 'entries', writeRuns(runs)), from, to })
      from = to
    }
    return true
  }

  /** The bundles of the last letter that continue from `confirmed` without a gap. */
  #reusable(confirmed: Position, heads: readonly HeldLog[]): Bundle[] {
    const last = this.#last
    // A resync may have changed the logs.
    if (
      !last ||
      !covers(positionOf(heads), positionOf(last.heads)) ||
      last.heads.some((head) => differs(this.#host.log, head))
    )
      return []
    const kept: Bundle[] = []
    const reached = new Map(confirmed)
    for (const bundle of last.bundles.filter(({ to }) => !covers(confirmed, to))) {
      if (!covers(reached, bundle.from) || !this.#isIntact(bundle.name)) break
      kept.push(bundle)
      for (const [id, seq] of bundle.to) reached.set(id, Math.max(seq, reached.get(id) ?? 0))
    }
    const firstSmall =
      1 + kept.findLastIndex(({ name }) => this.#contents.objects.get(name)!.bytes > BUNDLE_BYTES.value / 4)
    return kept.length - firstSmall > MAX_SMALL_OBJECTS.value ? kept.slice(0, firstSmall) : kept
  }

  /** Writes a letter if it has news. Unless `isUrgent`, new entries and wants are none, because links carry them. */
  async #postLetter(target: Target, draft: Letter, isUrgent: boolean): Promise<void> {
    const { clock, reports } = this.#host
    const [contents, last, key] = [this.#contents, this.#last, this.#self.toString('hex')]
    const damaged = [...contents.damaged].filter((name) => !name.startsWith(folderOf(this.#self))).sort()
    const letter = {
      ...draft,
      packs: contents.of(this.#self, 'pack').map(({ name }) => name),
      damaged: damaged.slice(-MAX_DAMAGED),
    }
    const newsOf = (one: Letter): Buffer =>
      writeLetter({ ...one, clockMs: 0, report: draft.report, ...(!isUrgent && { heads: [], wants: [] }) })
    const isCurrent =
      last &&
      this.#isIntact(last.name) &&
      clock.nowMs() - last.clockMs < SIGN_OF_LIFE_MS &&
      newsOf(last).equals(newsOf(letter))
    if (!isCurrent) {
      letter.report = (await reports.renew()) ?? letter.report
      letter.clockMs = Math.max(Math.floor(clock.nowMs()), reports.of(key)?.clockMs ?? 0, (last?.clockMs ?? 0) + 1)
      contents.letters.set(key, { ...letter, name: await contents.put(target, 'letter', writeLetter(letter)) })
    }
    const needed = new Set([this.#last!.name, ...letter.bundles.map(({ name }) => name)])
    const own = [...contents.of(this.#self, 'letter'), ...contents.of(this.#self, 'entries')]
    await contents.remove(
      target,
      own.filter(({ name }) => !needed.has(name)),
    )
  }
}

function digestOf(value: unknown): string {
  return blake3(Buffer.from(JSON.stringify(value))).toString('hex')
}
