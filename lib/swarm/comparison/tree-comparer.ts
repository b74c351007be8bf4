/**
 * Compares this device's tree with that of a peer, and answers the peer's questions (docs/internals/protocol.md,
 * "Comparing trees"). Each pair of connected devices does so once a day.
 */
import type { Certificate } from '../../keys/certificate.js'
import { fail } from '../../errors.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import { knob } from '../../knobs.js'
import type { Differing, TreeChecks } from '../../maintenance/comparison/tree-checks.js'
import {
  BUCKETS,
  differingBuckets,
  HASH_BYTES,
  ITEM_BYTES,
  itemsOf,
  keysOnlyIn,
  type TreeDigest,
} from '../../maintenance/comparison/tree-digest.js'
import { KEY_BYTES } from '../../tree/name-cache.js'
import type { Hello } from '../hello.js'
import type { ReaderHost } from '../host.js'
import type { Compare, Peer } from '../messages.js'
import { bytesIn, listIn, malformed, SealedCalls, type Fields } from './sealed-calls.js'

/** The paths that one comparison names. */
const MAX_PATHS = 100
/** The items of one bucket that are sent. A drive needs 30 million names to have more. */
const MAX_ITEMS = knob('tree-comparer.MAX_ITEMS', 30_000)

const isText = (value: unknown): value is string => typeof value === 'string'

export interface TreeComparerHost {
  readonly drive: ReaderHost
  readonly checks: TreeChecks
  readonly peers: ReadonlyMap<Peer, { certificate: Certificate | undefined; hello: Hello }>
  /** Whether neither side has announced entries that the other lacks. */
  isInSync(peer: Peer): boolean
  isWriter(peer: Peer): boolean
  send(peer: Peer, m: Compare): void
}

/** 'changing': the devices are not in the same state. 'resyncing': the peer cannot compare at the moment. */
export type Outcome = 'same' | 'changing' | 'resyncing' | Differing

export class TreeComparer {
  readonly #host: TreeComparerHost
  readonly #calls: SealedCalls
  /** For each connected peer: when it may be compared with next, and whether that was done since it connected. */
  readonly #links = new Map<Peer, { notBeforeMs: number; isCompared: boolean }>()
  #isRunning = false

  constructor(host: TreeComparerHost) {
    const { keys, timers, device, tasks } = host.drive
    this.#host = host
    this.#calls = new SealedCalls({
      keys,
      timers,
      self: device.publicKey.toString('hex'),
      send: (peer, sealed) => host.send(peer, { type: 'compare', sealed }),
      answer: (peer, question) => this.#answer(peer, question),
      onBug: (error) => tasks.fail('comparing', error),
    })
  }

  up(peer: Peer): void {
    const { drive, checks } = this.#host
    this.#links.set(peer, { notBeforeMs: drive.timers.nowMs() + checks.schedule.afterLinkMs, isCompared: false })
  }

  down(peer: Peer): void {
    this.#links.delete(peer)
    this.#calls.down(peer)
  }

  close(): void {
    for (const peer of [...this.#links.keys()]) this.down(peer)
  }

  /** Returns false if the message is invalid. */
  received(peer: Peer, { sealed }: Compare): boolean {
    return this.#calls.received(peer, sealed)
  }

  /** Starts a comparison that is due. */
  tick(): void {
    const { drive, checks } = this.#host
    if (this.#isRunning || drive.trafficRules?.isPaused || drive.tasks.isSuspended('comparing')) return
    for (const [peer, link] of this.#links) {
      if (drive.timers.nowMs() < link.notBeforeMs || !this.#isDue(peer, link.isCompared)) continue
      if (this.obstacleTo(peer) || !this.#host.isInSync(peer)) continue
      link.notBeforeMs = drive.timers.nowMs() + checks.schedule.retryMs
      this.#isRunning = true
      const ended = (): void => void (this.#isRunning = false)
      return void drive.tasks.track('comparing', () => this.compare(peer)).then(ended, ended)
    }
  }

  /** A known difference is checked again on each new link, because the peer may have been repaired meanwhile. */
  #isDue(peer: Peer, isCompared: boolean): boolean {
    const { drive, checks } = this.#host
    const last = checks.resultOf(peer)
    if (!last || (last.differing && !isCompared)) return true
    return Math.abs(drive.clock.nowMs() - last.atMs) >= checks.schedule.everyMs
  }

  /** Why the trees cannot be compared, however long one waits. */
  obstacleTo(peer: Peer): string | undefined {
    const { certificate, hello } = this.#host.peers.get(peer) ?? {}
    if (!hello || !this.#links.has(peer)) return 'it is not connected'
    if (hello.kind === 'storage') return 'it cannot read the drive'
    return certificate ? undefined : 'it is not enrolled'
  }

  /** Makes one attempt. Both devices remember its result. Throws EIO with the reason for a failure. */
  async compare(peer: Peer): Promise<Outcome> {
    const { checks } = this.#host
    const { state } = checks
    if (state === undefined || !this.#host.isInSync(peer)) return 'changing'
    const [ours, answer] = await Promise.all([checks.digest(state), this.#ask(peer, { for: 'buckets', state })])
    if (answer.isResyncing) return 'resyncing'
    if (!ours || answer.buckets === undefined) return 'changing'
    const theirs = bytesIn(answer.buckets, HASH_BYTES)
    if (theirs.length !== ours.buckets.length) throw malformed()
    const buckets = differingBuckets(ours.buckets, theirs)
    const differing = buckets.length > 0 ? await this.#findPaths(peer, ours, buckets) : undefined
    this.#note(peer, differing)
    await this.#ask(peer, { for: 'result', ...differing })
    return differing ?? 'same'
  }

  /** Offers this device's tree to a peer that was found to differ. Unless the peer takes it, this throws EIO with the reason. */
  async requestRepair(peer: Peer): Promise<void> {
    await this.#ask(peer, { for: 'repair' })
  }

  async #findPaths(peer: Peer, digest: TreeDigest, buckets: number[]): Promise<Differing> {
    const { state } = digest
    const found = new Map<string, Buffer>()
    let isCut = false
    while (buckets.length > 0 && found.size < MAX_PATHS) {
      const bucket = buckets.pop()!
      const theirs = bytesIn((await this.#ask(peer, { for: 'items', state, bucket })).items, ITEM_BYTES)
      const ours = itemsOf(digest.items, bucket)
      if (theirs.length / ITEM_BYTES > MAX_ITEMS.value) isCut = true
      else
        for (const key of [...keysOnlyIn(ours, theirs), ...keysOnlyIn(theirs, ours)])
          found.set(key.toString('hex'), key)
    }
    const keys = [...found.values()].slice(0, MAX_PATHS)
    const answer = await this.#ask(peer, { for: 'paths', state, keys: Buffer.concat(keys).toString('base64') })
    const both = [...this.#host.checks.pathsOf(digest, keys), ...listIn(answer.paths, MAX_PATHS, isText)]
    const paths = [...new Set(both)].sort()
    const hasMore = isCut || buckets.length > 0 || Math.max(found.size, paths.length) > MAX_PATHS
    return { paths: paths.slice(0, MAX_PATHS), hasMore }
  }

  #ask(peer: Peer, question: Fields): Promise<Fields> {
    const obstacle = this.obstacleTo(peer)
    return obstacle ? Promise.reject(fail('EIO', obstacle)) : this.#calls.ask(peer, question)
  }

  #note(peer: Peer, differing: Differing | undefined): void {
    const link = this.#links.get(peer)
    if (link) link.isCompared = true
    this.#host.checks.note(peer, differing)
  }

  // --- answering --------------------------------------------------------------

  async #answer(peer: Peer, question: Fields): Promise<Fields> {
    const { checks } = this.#host
    if (this.obstacleTo(peer)) throw fail('EPERM', 'this device is not enrolled')
    if (question.for === 'repair') return this.#answerOffer(peer)
    if (question.for === 'result') {
      const paths = question.paths === undefined ? undefined : listIn(question.paths, MAX_PATHS, isText)
      this.#note(peer, paths && { paths, hasMore: question.hasMore === true })
      return {}
    }
    if (question.for === 'buckets' && (checks.state === undefined || checks.repairSource === peer))
      return { isResyncing: true }
    const digest = await checks.digest(String(question.state))
    if (question.for === 'buckets') return digest ? { buckets: Buffer.from(digest.buckets).toString('base64') } : {}
    if (!digest) throw fail('EBUSY', 'its tree has changed meanwhile')
    if (question.for === 'paths') {
      const all = bytesIn(question.keys, KEY_BYTES).subarray(0, MAX_PATHS * KEY_BYTES)
      const keys = Array.from({ length: all.length / KEY_BYTES }, (_, n) =>
        all.subarray(n * KEY_BYTES, (n + 1) * KEY_BYTES),
      )
      return { paths: checks.pathsOf(digest, keys) }
    }
    const { bucket } = question
    if (question.for !== 'items' || typeof bucket !== 'number' || !(bucket >= 0 && bucket < BUCKETS)) throw malformed()
    return { items: itemsOf(digest.items, bucket).toString('base64', 0, (MAX_ITEMS.value + 1) * ITEM_BYTES) }
  }

  /** The refusal is an error, so that the other device shows it, and does not wait for the repair. */
  #answerOffer(peer: Peer): Fields {
    const { drive, checks } = this.#host
    if (!this.#host.isWriter(peer) || !checks.resultOf(peer)?.differing) throw fail('EPERM', 'no repair is due')
    if (!drive.keys.canWrite || drive.follower) throw fail('EROFS', 'it cannot save its own versions')
    if (checks.repairSource === peer) return {}
    checks.noteOffer(peer)
    const id = encodeZ32(Buffer.from(peer, 'hex')).slice(0, 12)
    return { error: `its user has to agree; run \`dfs fsck --accept-repair ${id}\` there` }
  }
}
