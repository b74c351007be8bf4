/** Keeps this device's bundles in line with the entries that the recipients lack, for one round. */
import type { Target } from '../backup/target.js'
import type { HeldLog } from '../swarm/messages.js'
import { BUNDLE_BYTES, cutBundle } from './bundles.js'
import type { Contents } from './contents.js'
import { writeRuns, type Bundle } from './formats.js'
import type { MailboxHost } from './host.js'
import { FILL, MAX_SMALL_OBJECTS, sizeOf } from './pack-poster.js'
import { covers, differs, idOf, positionOf, type Position } from './positions.js'
import type { Recipient } from './recipients.js'

/** With several recipients, the entries for the one that is furthest behind take about this part of the limit at most. */
const BACKLOG_SHARE = 0.25

export class BundlePoster {
  /** The bundles for the next letter. */
  readonly bundles: Bundle[] = []
  readonly #host: MailboxHost
  readonly #contents: Contents
  readonly #target: Target
  readonly #heads: readonly HeldLog[]
  /** The intact bundles of the last letter. */
  readonly #earlier: Bundle[]

  constructor(host: MailboxHost, contents: Contents, target: Target, heads: readonly HeldLog[]) {
    this.#host = host
    this.#contents = contents
    this.#target = target
    this.#heads = heads
    const last = contents.ownLetter
    // A resync may have changed the logs.
    const isValid =
      last && covers(positionOf(heads), positionOf(last.heads)) && !last.heads.some((head) => differs(host.log, head))
    this.#earlier = isValid ? last.bundles.filter(({ name }) => contents.isIntact(name)) : []
  }

  /** Returns false if some entries do not fit. */
  async post(recipients: readonly Recipient[], limitBytes: number): Promise<boolean> {
    const backlogBytes = recipients.length > 1 ? limitBytes * BACKLOG_SHARE : Infinity
    const packBytes = sizeOf(this.#contents.of(this.#host.device.publicKey, 'pack'))
    const confirmed = this.#confirmedBy(recipients)
    this.bundles.push(...this.#reusable(confirmed, backlogBytes))
    if (await this.#extend(confirmed, Math.min(backlogBytes, limitBytes * FILL.entries - packBytes))) return true
    for (const recipient of recipients) await this.#skipTo(this.#confirmedBy([recipient]))
    return false
  }

  #confirmedBy(recipients: readonly Recipient[]): Position {
    const least = (head: HeldLog): number =>
      Math.min(head.seq, ...recipients.map(({ entries }) => entries.get(idOf(head)) ?? 0))
    return new Map(this.#heads.map((head) => [idOf(head), Math.max(head.first - 1, least(head))]))
  }

  /** The earlier bundles that continue from `confirmed` without a gap. */
  #reusable(confirmed: Position, maxBytes: number): Bundle[] {
    const kept: Bundle[] = []
    const reached = new Map(confirmed)
    for (const bundle of this.#earlier.filter(({ to }) => !covers(confirmed, to))) {
      if (!covers(reached, bundle.from) || this.#sizeOf(kept) >= maxBytes) break
      kept.push(bundle)
      for (const [id, seq] of bundle.to) reached.set(id, Math.max(seq, reached.get(id) ?? 0))
    }
    const firstSmall = 1 + kept.findLastIndex((bundle) => !this.#isSmall(bundle))
    return kept.length - firstSmall > MAX_SMALL_OBJECTS.value ? kept.slice(0, firstSmall) : kept
  }

  async #extend(confirmed: Position, maxBytes: number): Promise<boolean> {
    const posted = this.bundles.at(-1)?.to
    let from: Position = new Map([...confirmed].map(([id, seq]) => [id, Math.max(seq, posted?.get(id) ?? 0)]))
    while (!this.#isComplete(from)) {
      // The first bundle always goes: packs are confirmed only with their entries.
      const to = await this.#add(from, this.bundles.length === 0 ? Infinity : maxBytes - this.#sizeOf(this.bundles))
      if (!to) return false
      from = to
    }
    return true
  }

  /** Adds a bundle for a recipient that has collected all the others, which are waiting for an absent device. */
  async #skipTo(position: Position): Promise<void> {
    const isNext = ({ from, to }: Bundle): boolean => covers(position, from) && !covers(position, to)
    if (this.#isComplete(position) || this.bundles.some(isNext)) return
    const earlier = this.#earlier.find((one) => isNext(one) && (this.#isComplete(one.to) || !this.#isSmall(one)))
    if (earlier) this.bundles.push(earlier)
    else await this.#add(position, Infinity)
  }

  /** Returns the end of the new bundle, or undefined if no entry fits. */
  async #add(from: Position, roomBytes: number): Promise<Position | undefined> {
    const { runs, to } = await cutBundle(this.#host.log, this.#heads, from, roomBytes)
    if (covers(from, to)) return undefined
    this.bundles.push({ name: await this.#contents.put(this.#target, 'entries', writeRuns(runs)), from, to })
    return to
  }

  #isComplete(position: Position): boolean {
    return covers(position, positionOf(this.#heads))
  }

  #isSmall(bundle: Bundle): boolean {
    return this.#sizeOf([bundle]) <= BUNDLE_BYTES.value / 4
  }

  #sizeOf(bundles: readonly Bundle[]): number {
    return sizeOf(bundles.map(({ name }) => this.#contents.objects.get(name)!))
  }
}
