/**
 * Takes an open device out of its drive, in the steps that docs/internals/membership.md describes. No program may write to
 * the device meanwhile: the caller holds the store, and serves no mount and no socket.
 *
 * Two devices that leave at once must not count on each other. So a device counts only on peers that have acknowledged
 * its departure and have not announced their own.
 */
import type { OnProgress, PeerStatus } from '../../api.js'
import { Drive } from '../../drive.js'
import { fail, isDfsError, NO_MAJORITY, type DfsError } from '../../errors.js'
import { decodeZ32, encodeZ32 } from '../../keys/zbase32.js'
import { knob } from '../../knobs.js'
import { listFiles, whyIrreplaceable } from '../../placement/last-copy.js'
import { isStoring, NO_PLAN } from '../../placement/report.js'
import { UnprovenChunks } from '../../placement/unproven-chunks.js'
import { formatSize, listOf } from '../../status/wording.js'
import type { StoragePeer } from '../../storage-peer/storage-peer.js'
import { headsHere } from '../../swarm/log-sync/heads.js'
import { SENT_IDS } from '../../swarm/messages.js'
import { pauseReason } from '../../traffic/paused-devices.js'
import { Bits } from '../../util/bits.js'
import { delay, within } from '../../util/wait.js'
import { awaitsAcceptance } from '../../placement/acceptance.js'

const POLL_MS = 50
const BATCH_CHUNKS = knob('withdrawal.BATCH_CHUNKS', 64)
/** Pause between two passes over the chunks that are still unproven. */
const PASS_MS = 500
/** How long content that is in no file is waited for, in case another device needs it to merge a change. */
const UNNAMED_MS = 2000
/** Less traffic than this is not progress, because links are never completely idle. */
const MOVED_BYTES = 64 * 1024
/** How long a canceled discard waits for the other devices to hear of it. Otherwise they do at the next start. */
const CANCEL_MS = 3000

export interface WithdrawalOptions {
  /** Go on after a step has failed. */
  isForced: boolean
  /** How long a step may go without progress. */
  stallMs: number
  signal: AbortSignal
  onProgress: OnProgress
}

export interface Withdrawn {
  /** The names of the devices that have acknowledged the departure. */
  told: string[]
  /** The names of the remaining voters, if this device was one. */
  voters?: string[]
  /** The failures that `isForced` has overridden. */
  overridden: string[]
}

/** The device has new metadata or a new identity. Reopen it, and start again. */
export class MustReopen extends Error {}

export class Withdrawal {
  readonly #device: Drive | StoragePeer
  /** Undefined on a storage device. */
  readonly #drive: Drive | undefined
  readonly #options: WithdrawalOptions
  readonly #result: Withdrawn = { told: [], overridden: [] }
  /** The log positions that another device must have, by incarnation (as latin1). */
  #logs = new Map<string, number>()
  #provers: ReadonlySet<string> = new Set()
  #progressMs = 0
  #trafficBytes = 0
  #mustReopen = false

  constructor(device: Drive | StoragePeer, options: WithdrawalOptions) {
    this.#device = device
    this.#drive = device instanceof Drive ? device : undefined
    this.#options = options
    if (this.#drive) this.#drive.onResync = () => (this.#mustReopen = true)
  }

  /** Throws LAST_COPY, EIO or USAGE if a step fails, EINTR, and MustReopen. The device then stays in the drive. */
  async run(): Promise<Withdrawn> {
    try {
      await this.#step(() => this.#checkReplaceable())
      if (await this.#step(() => this.#announce())) {
        await this.#step(() => this.#handOver())
        await this.#step(() => this.#checkReplaceable())
        await this.#step(() => this.#resign())
        await this.#step(() => this.#leave())
      }
      return this.#result
    } catch (error) {
      if (!(error instanceof MustReopen)) await this.#cancel()
      throw error
    }
  }

  /** Returns whether the step succeeded. */
  async #step(work: () => Promise<void>): Promise<boolean> {
    try {
      await work()
      return true
    } catch (error) {
      if (!this.#options.isForced || !isDfsError(error) || error.code === 'EINTR') throw error
      const [what] = error.message.split('; ')
      if (!this.#result.overridden.includes(what)) this.#result.overridden.push(what)
      return false
    }
  }

  // --- the steps ------------------------------------------------------------

  async #checkReplaceable(): Promise<void> {
    const why = whyIrreplaceable(await this.#device.devices())
    if (why !== undefined) throw fail('LAST_COPY', `${why}; add another device first`)
  }

  async #announce(): Promise<void> {
    this.#device.reports.setStage('leaving')
    if (await this.#until('connecting to other devices', () => this.#isSettled && this.#hasWitness)) return
    const sole = await this.#drive?.soleFiles()
    const files = sole?.files ? `, and only this device has ${listFiles(sole)}` : ''
    throw fail(
      'LAST_COPY',
      this.#whyAlone().replace(';', () => `${files};`),
    )
  }

  async #handOver(): Promise<void> {
    const { chunks, reports } = this.#device
    for (;;) {
      await this.#flush()
      const unproven = await UnprovenChunks.find(chunks)
      await this.#sendChanges()
      await this.#prove(unproven)
      this.#provers = unproven.provers
      if ([...unproven.provers].every((peer) => reports.stageOf(peer) === 'staying')) return
    }
  }

  /** A device with the full key gives up its vote itself. Other voters cannot, and are removed in `#leave`. */
  async #resign(): Promise<void> {
    const drive = this.#drive
    if (!drive?.keys.canWrite || !this.#isVoter) return
    const untilMs = drive.timers.nowMs() + this.#options.stallMs
    // A change fails while a member is starting, and keeps the steps that it has completed.
    for (;;) {
      const reason = await this.#passVote(drive)
      if (reason === undefined) return
      if (drive.timers.nowMs() >= untilMs)
        throw fail(
          'EIO',
          `this device cannot give up its vote (${reason}); choose other voters with dfs quorum DEVICE...`,
        )
      await this.#pause(PASS_MS)
    }
  }

  /** Returns the reason if it fails. */
  async #passVote(drive: Drive): Promise<string | undefined> {
    await this.#voter!.look()
    const others = this.#voter!.view.ids.filter((id) => id !== this.#id)
    const successors = this.#witnesses().filter(({ role }) => role === 'full')
    let reason = 'no other device with the full key is connected'
    for (const voters of others.length > 0 ? [others] : successors.map(({ device }) => [device])) {
      try {
        if (this.#isVoter)
          await drive.setVoters(voters, (progress) => {
            this.#check()
            this.#options.onProgress(progress)
          })
        this.#result.voters = voters.map((id) => this.#nameOf(id))
        return undefined
      } catch (error) {
        if (!isDfsError(error) || error.code === 'EINTR') throw error
        reason = error.message.split('; ')[0]
      }
    }
    return reason
  }

  async #leave(): Promise<void> {
    const { reports } = this.#device
    if (this.#isGuest) return
    const wasVoter = this.#isVoter
    // The other devices end the log of this one at the position in its last report.
    await this.#until('leaving the drive', () => reports.knows(hexOf(this.#id), this.#logs))
    reports.setStage('left')
    const isLeaving = (peer: string): boolean => reports.stageOf(peer) !== 'staying'
    const silent = (): string[] =>
      [...this.#provers].filter((peer) => !reports.hasAcknowledged(peer) || isLeaving(peer))
    const isHeard = await this.#until('leaving the drive', () => this.#hasWitness && silent().length === 0)
    this.#result.told = this.#witnesses().map(({ name }) => name)
    if (!isHeard) {
      const names = listOf(silent().map((peer) => this.#nameOf(encodeZ32(Buffer.from(peer, 'hex')))))
      throw fail('LAST_COPY', `${names || 'the other devices'} disconnected or began to leave, too; try again`)
    }
    if (!wasVoter || this.#drive?.keys.canWrite) return
    if (!(await this.#until('giving up the vote', () => !this.#isVoter)))
      throw fail(
        'EIO',
        'this device is still a voter; on a device with the full key, run dfs quorum DEVICE... without it',
      )
    this.#result.voters = this.#voter!.view.ids.map((id) => this.#nameOf(id))
  }

  async #cancel(): Promise<void> {
    const { reports, timers, journal } = this.#device
    if (reports.stageOf(hexOf(this.#id)) === 'staying') return
    reports.setStage('staying')
    const isHeard = (): boolean =>
      reports.of(hexOf(this.#id))?.stage === undefined &&
      this.#peers.every(({ device }) => this.#isGuest || reports.hasAcknowledged(hexOf(device)))
    for (const untilMs = timers.nowMs() + CANCEL_MS; !journal.stopped && timers.nowMs() < untilMs;) {
      reports.tick()
      await delay(timers, POLL_MS)
      if (isHeard()) return
    }
  }

  // --- handing over -----------------------------------------------------------

  /** Turns everything that this device has written into log entries. */
  async #flush(): Promise<void> {
    const drive = this.#drive
    if (!drive?.keys.canWrite) return
    drive.placement.departures.record()
    const flushed = drive
      .sync()
      .then(() => drive.engine.settled())
      .then(() => drive.journal.entered())
      .then(() => true)
    if (!(await within(this.#options.stallMs, flushed)))
      throw fail('EIO', 'the last changes of this device could not be committed; run dfs status for details')
  }

  async #sendChanges(): Promise<void> {
    const heads = headsHere(this.#device.swarmHost)
    this.#logs = new Map(heads.map(({ incarnation, seq }) => [incarnation.toString('latin1'), seq]))
    const isAccepted = (): boolean => !this.#drive || !awaitsAcceptance(this.#drive)
    if (await this.#until('sending changes', () => this.#heirs().length > 0 && isAccepted())) return
    if (!isAccepted())
      throw fail(
        'LAST_COPY',
        'no other full device has accepted the changes of this one yet; run dfs on one, and try again',
      )
    throw fail('LAST_COPY', 'no other device has received all changes of this one; run dfs status on the other devices')
  }

  /** Throws LAST_COPY if content remains that no other device proves to have. */
  async #prove(unproven: UnprovenChunks): Promise<void> {
    const { repair, timers } = this.#device
    const { onProgress, stallMs } = this.#options
    const tell = (): void =>
      onProgress({ phase: 'handing data over', done: unproven.doneBytes, total: unproven.totalBytes, unit: 'bytes' })
    this.#progressMs = timers.nowMs()
    for (;;) {
      for await (const batch of unproven.batches(BATCH_CHUNKS.value)) {
        const before = unproven.nums.size
        const holders = this.#device.swarmHost.cache?.holders
        const heirs = this.#heirs()
        const isProven = holders && (await unproven.prove(batch, holders, (id) => this.#keepersOf(id, heirs)))
        if (unproven.nums.size < before) this.#progressMs = timers.nowMs()
        this.#check()
        tell()
        // A failed challenge costs a read, so let the other devices finish fetching first.
        while (!isProven && this.#isSending && !this.#isStalled()) await this.#pause(POLL_MS)
      }
      await this.#dropUnused(unproven)
      if (unproven.nums.size === 0) return
      const named = await repair.filesOf(unproven.nums)
      // Other devices do not fetch the content of deleted files, unless a fixed retention keeps it.
      const settings = this.#drive?.settings
      const isDispensable = settings && named.files === 0 && (settings.isRetentionAuto || settings.retentionMs === 0)
      // The traffic of the challenges themselves is no progress.
      const isStalled = timers.nowMs() - this.#progressMs >= stallMs
      if (isDispensable && (isStalled || timers.nowMs() - this.#progressMs >= UNNAMED_MS))
        return this.#checkStandIns(unproven)
      if (isStalled) {
        const bytes = formatSize(Math.max(0, unproven.totalBytes - unproven.doneBytes))
        const what = named.files > 0 ? listFiles(named) : `${bytes} of ${settings ? 'previous versions' : 'its data'}`
        throw fail('LAST_COPY', `no other device has proven that it keeps ${what}; ${this.#advice()}`)
      }
      await this.#pause(Math.min(PASS_MS, stallMs))
    }
  }

  /** Throws LAST_COPY if a stand-in is the last version of a file that any device can read. */
  async #checkStandIns(unproven: UnprovenChunks): Promise<void> {
    const { former, placement, replica, repair, device } = this.#drive!
    const files = [...former.filesKeptBy(unproven.nums)]
    if (files.length === 0) return
    const unreported = await placement.copies.unreportedBy(placement.copies.staying(device.publicKey))
    const missing = new Bits()
    for (const ino of files) {
      for (const { chunk } of replica.tree.rows.allExtents(ino)) if (unreported.has(chunk)) missing.add(chunk)
    }
    const named = await repair.filesOf(missing)
    if (named.files === 0) return
    throw fail(
      'LAST_COPY',
      `only this device can read ${listFiles(named)}, because the latest contents are missing; ` +
        'mount the drive, run touch on such files to keep their old contents, and try again',
    )
  }

  /** A storage device cannot tell which of its chunks are garbage, so it asks a device that can read the drive. */
  async #dropUnused(unproven: UnprovenChunks): Promise<void> {
    const collector = this.#device.swarmHost.garbageCollector
    if (!collector) return
    for await (const batch of unproven.batches(SENT_IDS.value)) {
      const dead = await collector.ask?.(
        batch.map(({ id }) => id),
        true,
      )
      const applied = new Map(dead?.logs.map(({ incarnation, seq }) => [incarnation.toString('latin1'), seq]))
      if (!dead || [...this.#logs].some(([incarnation, seq]) => (applied.get(incarnation) ?? 0) < seq)) return
      const ids = new Set(dead.ids.map((id) => id.toString('latin1')))
      for (const { num, id } of batch) if (ids.has(id.toString('latin1'))) unproven.drop(num)
    }
  }

  #keepersOf(id: Buffer, heirs: readonly string[]): string[] {
    const { swarmHost, ownShare, reports } = this.#device
    // A storage device outside of the plan does not know the shares. A device gives up a copy only once the holders by
    // the plan have proven theirs, so any device with a share will do.
    const hasShare = (peer: string): boolean => {
      const report = reports.of(peer)
      return !ownShare.plan && report !== undefined && !report.plan.equals(NO_PLAN) && isStoring(report)
    }
    return heirs.filter((peer) => swarmHost.cache?.holders?.keeps(peer, id) || hasShare(peer))
  }

  // --- other devices ----------------------------------------------------------

  get #peers(): PeerStatus[] {
    return this.#device.network?.peers().filter(({ role }) => role !== 'guest') ?? []
  }

  /** The connected devices that stay in the drive and know the stage of this one. The reports of a guest are ignored. */
  #witnesses(): PeerStatus[] {
    const { reports } = this.#device
    const counted = this.#drive?.placement.copies.staying().map(({ key }) => key.toString('hex'))
    return this.#peers.filter(({ device }) => {
      const peer = hexOf(device)
      const isStaying = reports.stageOf(peer) === 'staying' && (counted?.includes(peer) ?? true)
      return isStaying && (this.#isGuest || reports.hasAcknowledged(peer))
    })
  }

  /** A storage device needs one with the full key: its snapshot may be the last way to recover the drive otherwise. */
  get #hasWitness(): boolean {
    return this.#witnesses().some(({ role }) => this.#drive !== undefined || role === 'full')
  }

  /** The witnesses that have all changes of this device, by id in hex. Others might take its chunks for garbage. */
  #heirs(): string[] {
    const peers = this.#isSettled ? this.#witnesses().map(({ device }) => hexOf(device)) : []
    return peers.filter((peer) => this.#device.reports.knows(peer, this.#logs))
  }

  #whyAlone(): string {
    const peers = this.#peers.filter(({ role }) => this.#drive !== undefined || role === 'full')
    if (peers.length === 0)
      return `no other device${this.#drive ? '' : ' with the full key'} is connected; start dfs on one, and try again`
    if (this.#drive?.keys.canWrite && !this.#drive.engine.answersSoon) return NO_MAJORITY
    if (!this.#isSettled) return 'this device has not finished its resync; mount the drive, and try again when it has'
    const silent = peers.filter(({ device }) => !this.#device.reports.hasAcknowledged(hexOf(device)))
    return silent.length > 0 && !this.#isGuest
      ? `${listOf(silent.map(({ name }) => name))} did not acknowledge that this device leaves; upgrade dfs there`
      : 'the connected devices are being drained, or are not trusted; start dfs on a device that stays'
  }

  #advice(): string {
    const paused = pauseReason(this.#device)
    if (paused) return `${paused}, and try again`
    const full = this.#peers.filter(({ device }) => this.#device.reports.of(hexOf(device))?.isFull)
    if (full.length > 0) return `free some space on ${listOf(full.map(({ name }) => name))}, and try again`
    return 'start the devices that should store the data (a cache does not count), and try again'
  }

  #nameOf(id: string): string {
    return this.#device.members.get(decodeZ32(id))?.name ?? id
  }

  // --- this device --------------------------------------------------------------

  get #id(): string {
    return encodeZ32(this.#device.device.publicKey)
  }

  get #isGuest(): boolean {
    return this.#device.members.get(this.#device.device.publicKey) === undefined
  }

  get #voter(): Drive['order']['voter'] {
    return this.#device instanceof Drive ? this.#device.order.voter : this.#device.voter
  }

  get #isVoter(): boolean {
    const view = this.#voter?.view
    return view !== undefined && [...view.ids, ...view.learners].includes(this.#id)
  }

  /** False while changes of this device are waiting for a resync or a quorum, so that they are in no log that counts. */
  get #isSettled(): boolean {
    const drive = this.#drive
    return !drive?.keys.canWrite || (drive.fleet.canSpeak && drive.db.getMeta('anew') !== 1)
  }

  get #isSending(): boolean {
    return this.#peers.some(({ chunksWaiting, queuedBytes }) => chunksWaiting > 0 || queuedBytes > MOVED_BYTES)
  }

  // --- waiting --------------------------------------------------------------------

  /** Returns false if the wait has stalled. */
  async #until(phase: string, condition: () => boolean): Promise<boolean> {
    this.#progressMs = this.#device.timers.nowMs()
    while (!condition()) {
      if (this.#isStalled() || !this.#device.network) return false
      this.#options.onProgress({ phase, done: this.#peers.length, total: 0, unit: 'devices' })
      await this.#pause(POLL_MS)
    }
    return true
  }

  #isStalled(): boolean {
    const nowMs = this.#device.timers.nowMs()
    // Incoming data matters only for a resync. Otherwise a busy drive would keep a hopeless wait alive.
    const bytes = this.#peers.reduce((sum, peer) => sum + peer.bytesOut + (this.#isSettled ? 0 : peer.bytesIn), 0)
    if (bytes >= this.#trafficBytes + MOVED_BYTES) this.#progressMs = nowMs
    if (bytes >= this.#trafficBytes + MOVED_BYTES || bytes < this.#trafficBytes) this.#trafficBytes = bytes
    return nowMs - this.#progressMs >= this.#options.stallMs
  }

  async #pause(ms: number): Promise<void> {
    // A device that reaches nobody announces nothing, so that a refusal leaves no trace.
    // Any device may be the one that has to take over some of the data.
    this.#device.network?.linkAll()
    if (this.#peers.length > 0) this.#device.reports.tick()
    await delay(this.#device.timers, ms)
    this.#check()
  }

  #check(): void {
    if (this.#options.signal.aborted) throw interrupted()
    if (this.#mustReopen) throw new MustReopen()
    this.#device.journal.check()
  }
}

function hexOf(id: string): string {
  return decodeZ32(id).toString('hex')
}

function interrupted(): DfsError {
  return fail('EINTR', 'interrupted; nothing was deleted, and this device is still part of the drive')
}
