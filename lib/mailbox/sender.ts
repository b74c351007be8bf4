/**
 * Posts what the recipients lack, and removes what they have confirmed. It compares the mailbox with what should be there,
 * so a crash or a lost object needs no recovery of its own.
 */
import type { OnProgress } from '../api.js'
import type { MailboxStatus } from '../api/mailboxes.js'
import type { Target } from '../backup/target.js'
import { blake3 } from '../util/blake3.js'
import { OWN_VERSION } from '../protocol.js'
import { BundlePoster } from './bundle-poster.js'
import type { Contents } from './contents.js'
import { Demand, type Due } from './demand.js'
import { folderOf, writeLetter, writeRecords, type Letter } from './formats.js'
import type { MailboxHost } from './host.js'
import { spareOrphanedPacks, spareOwnPacks } from './pack-guard.js'
import { FILL, PackPoster, sizeOf } from './pack-poster.js'
import { headsOf, positionOf } from './positions.js'
import { wantedChunks } from './receiver.js'
import type { Recipient } from './recipients.js'
import type { Poster } from './restored.js'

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
  poster?: Poster
}

export class Sender {
  readonly #host: MailboxHost
  readonly #contents: Contents
  readonly #state: SenderState
  readonly #persist: () => Promise<void>
  readonly #self: Buffer
  #demand: { of: string; demand: Demand } | undefined

  constructor(host: MailboxHost, contents: Contents, state: SenderState, persist: () => Promise<void>) {
    this.#persist = persist
    this.#host = host
    this.#contents = contents
    this.#state = state
    this.#self = host.device.publicKey
  }

  /** Posts the membership records, and removes the objects of removed devices, except for their packs. */
  async postMembers(target: Target): Promise<void> {
    const { membership, journal, replica } = this.#host
    const [contents, state, digest, { records }] = [
      this.#contents,
      this.#state,
      membership.digest?.toString('hex'),
      membership,
    ]
    if (digest === undefined) return
    if (state.members?.digest !== digest || !contents.isIntact(state.members.name)) {
      await journal.settle()
      state.members = { digest, name: await contents.put(target, 'members', writeRecords(records)) }
    }
    const older = contents.of(this.#self, 'members').filter(({ name }) => name !== state.members!.name)
    const packs = new Set(contents.orphanedPacks)
    const useless = replica.members
      .removedWriters()
      .flatMap(({ device }) => contents.of(device))
      .filter((object) => !packs.has(object))
    await contents.remove(target, [...older, ...useless])
  }

  /** Removes the packs of removed devices whose chunks are safe elsewhere. */
  async clearOrphanedPacks(target: Target): Promise<void> {
    if (this.#contents.orphanedPacks.length === 0) return
    await this.#contents.indexPacks(target)
    await this.#contents.remove(target, await spareOrphanedPacks(this.#host, this.#contents))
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
    const poster = new BundlePoster(this.#host, contents, target, draft.heads)
    const fits = await poster.post(recipients, state.limitBytes)
    draft.bundles = poster.bundles
    const entries = draft.heads.reduce((sum, { seq }) => sum + seq, 0)
    if (state.basis === basis())
      return this.#postLetter(target, draft, isUrgent).then(() => ({ isDone: true, entries }))

    state.basis = undefined
    await target.removeUnfinished(folderOf(this.#self))
    if (this.#demand?.of !== of) this.#demand = { of, demand: new Demand(this.#host, recipients) }
    const { demand } = this.#demand
    await demand.extendTo(draft.heads, target.signal)
    const announce = (): Promise<void> => this.#postLetter(target, draft, isUrgent)
    const round = { demand, announce, onProgress }
    const packs = new PackPoster(this.#host, contents, target)
    let isDone = await postPacks(packs, state.limitBytes, round)
    if (packs.isOutOfSpace && recipients.length > 1) {
      // The recipients share the space that there really is.
      const limitBytes = sizeOf(contents.of(this.#self)) / FILL.small
      isDone = await postPacks(new PackPoster(this.#host, contents, target), limitBytes, round)
    }
    await announce()
    Object.assign(state, {
      waiting: demand.waiting,
      isFull: packs.isFull || !fits,
      basis: isDone && !packs.hasKeptSome ? basis() : undefined,
    })
    // A stopping daemon has to know what the new packs contain, even if the disk has been unplugged by then.
    await contents.indexPacks(target)
    return { isDone, entries }
  }

  /** Removes this device's data, and tells the others to post nothing more for it. Returns false if some packs must stay. */
  async leave(target: Target): Promise<boolean> {
    const contents = this.#contents
    if (this.#host.chunks.lacking(1).length > 0) await contents.indexPacks(target)
    await contents.remove(target, await spareOwnPacks(this.#host, contents, contents.of(this.#self, 'pack')))
    await this.#postLetter(target, { ...(await this.#draft()), hasLeft: true, wants: [] }, true)
    return contents.of(this.#self, 'pack').length === 0
  }

  /** The state of this device. All that it mentions is durable. */
  async #draft(): Promise<Letter> {
    const { replica, journal, log, chunks, keys, membership } = this.#host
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
      ...OWN_VERSION,
      standing,
    }
    const certificates = replica.members.certificates().sort(Buffer.compare)
    await journal.settle()
    const empty = { clockMs: 0, report: Buffer.alloc(0), hasLeft: false, bundles: [], packs: [], damaged: [] }
    return {
      ...empty,
      hello,
      certificates,
      heads,
      wants,
      departures: this.#host.reports.departures(),
    }
  }

  /** Writes a letter if it has news. Unless `isUrgent`, new entries and wants are none, because links carry them. */
  async #postLetter(target: Target, draft: Letter, isUrgent: boolean): Promise<void> {
    const { clock, reports } = this.#host
    const [contents, last, key] = [this.#contents, this.#contents.ownLetter, this.#self.toString('hex')]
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
      contents.isIntact(last.name) &&
      clock.nowMs() - last.clockMs < SIGN_OF_LIFE_MS &&
      newsOf(last).equals(newsOf(letter))
    if (!isCurrent) {
      letter.report = (await reports.renew()) ?? letter.report
      letter.clockMs = Math.max(Math.floor(clock.nowMs()), reports.of(key)?.clockMs ?? 0, (last?.clockMs ?? 0) + 1)
      this.#state.poster = { key, letterMs: letter.clockMs }
      // After a crash, a letter that the store does not know of would look like the sign of a restore.
      await this.#persist()
      contents.letters.set(key, { ...letter, name: await contents.put(target, 'letter', writeLetter(letter)) })
    }
    const needed = new Set([contents.ownLetter!.name, ...letter.bundles.map(({ name }) => name)])
    const own = [...contents.of(this.#self, 'letter'), ...contents.of(this.#self, 'entries')]
    await contents.remove(
      target,
      own.filter(({ name }) => !needed.has(name)),
    )
  }
}

/** Returns false if large files remain for the next round. `announce` writes the letter. */
async function postPacks(
  packs: PackPoster,
  limitBytes: number,
  {
    demand,
    announce,
    onProgress,
  }: { demand: Demand; announce: () => Promise<void>; onProgress: OnProgress | undefined },
): Promise<boolean> {
  await packs.review(demand, limitBytes)
  const { claimed, rest } = await packs.plan(demand, limitBytes)
  const post = async ({ small, large }: Due, largeFill: number): Promise<boolean> => {
    await packs.post(small, { limitBytes: limitBytes * FILL.small }, onProgress)
    // Small files must not wait for large ones. Readers also use the packs that no letter names yet.
    if (large.length > 0) await announce()
    return packs.post(large, { limitBytes: limitBytes * largeFill, forMs: LARGE_MS }, onProgress)
  }
  const isDone = (await post(claimed, FILL.small)) && (await post(rest, FILL.large))
  if (!packs.isFull) await packs.removeReplaced()
  return isDone
}

function digestOf(value: unknown): string {
  return blake3(Buffer.from(JSON.stringify(value))).toString('hex')
}
