/**
 * How far the plan is met: what this device reports of itself, and what the
 * others have reported, by group and never by chunk. The newest report of each
 * device is kept, so that a restart knows what was known.
 *
 * Host: says what is here, and carries reports to whoever is connected.
 */
import type { Clock, Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import { PLACEMENT_GROUPS } from '../limits.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { ReportTable } from './report-table.js'
import type { OwnShare } from './own-share.js'
import type { Plan } from './plan.js'
import { Questions, type OpenQuestion, type QuestionsHost } from './questions.js'
import { isWhole, lackOfAll, NO_PLAN, readReport, writeReport, type Lack, type Report, type Stage } from './report.js'
import { Signal } from '../util/signal.js'

/** It is looked whether there is something to say, and said, so often at most, and takes at most a twentieth of the time; if nothing but the logs has gone on, less often. */
const EVERY_MS = 500
const LOGS_MS = 2000
const COST_TIMES = 20
/** Every device receives every report, so on a large drive each reports less often. Even less while chunks are missing, which a report lists. */
const MS_PER_DEVICE = { whole: 100, lacking: 400 }
/** A process that was stopped in the middle of a tick measures a cost that it did not have. */
const MAX_PAUSE_MS = 10_000
/** Reports go into the index so often: some kilobytes each, and a new one of each device every two seconds. */
const FLUSH_MS = 30_000

export interface ReportsHost extends QuestionsHost {
  readonly table: ReportTable
  readonly driveId: Buffer
  readonly device: { readonly publicKey: Buffer; readonly secretKey: Buffer }
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Pick<Timers, 'nowMs'>
  readonly ownShare: OwnShare
  /** A device of the drive: who is none is not believed. */
  isMember(device: Buffer): boolean
  /** The logs as they are now: the last entry of each, by its incarnation (as latin1). */
  logs(): Map<string, number>
  readonly chunks: Pick<ChunkTable, 'lackedCount' | 'lacking' | 'countLacking' | 'spare'>
  /** Without a plan this device means to hold everything, and knows of all that there is. */
  keepsEverything(): boolean
  /** It can take no more. */
  isFull(): boolean
  /** This device is going to offer space. Until then it has no share, and a report would make it look like a cache. */
  isAboutToOffer?(): boolean
  usedBytes(): number
  /** The entries, received chunks and reports that are in the index now are durable. */
  settle(): Promise<void>
  touched(): void
}

export class Reports {
  readonly #p: ReportsHost
  readonly #known = new Map<string, { report: Report; bytes: Buffer; from?: string }>()
  /** The devices that have another history of the log, in hex. */
  readonly #diverged = new Set<string>()
  readonly #questions: Questions
  #state = ''
  #logs = ''
  #madeAtMs = -Infinity
  #lastMs = 0
  #nextAtMs = 0
  #making = false
  readonly #unwritten = new Set<string>()
  #flushAtMs = 0
  /** Not stored: a device that is opened again after an interrupted discard is staying. */
  #stage: Stage = 'staying'
  /** The peers that have sent back a report of ours with this stage. */
  readonly #acknowledged = new Set<string>()
  /** Reports with an earlier clock are from before the stage began. */
  #stageFromMs = 0
  /** A new one, of ours or another's: to be passed on to all but `from` (hex). */
  readonly received = new Signal<[bytes: Buffer, from: string]>()
  /** Somebody waits for the next report, so `tick` should be called now. */
  readonly hurried = new Signal()

  constructor(host: ReportsHost) {
    this.#p = host
    this.#questions = new Questions(host)
    for (const bytes of host.table.all()) {
      try {
        const report = readReport(bytes, host.driveId)
        this.#known.set(report.device.toString('hex'), { report, bytes })
      } catch (e) {
        if (!isDfsError(e, 'EIO')) throw e
      }
    }
    const own = this.#known.get(host.device.publicKey.toString('hex'))
    this.#lastMs = own?.report.clockMs ?? 0
  }

  /** Of a device, its key in hex. */
  of(device: string): Report | undefined { return this.#known.get(device)?.report }

  /** Of a device, its key in hex. */
  stageOf(device: string): Stage { return device === this.#self ? this.#stage : this.of(device)?.stage ?? 'staying' }

  get #self(): string { return this.#p.device.publicKey.toString('hex') }

  /** Announces a new stage of this device with the next report. */
  setStage(stage: Stage): void {
    this.#stage = stage
    this.#stageFromMs = this.#lastMs + 1
    this.#acknowledged.clear()
    this.#nextAtMs = 0
    this.changed()
  }

  /** Whether a peer has stored the stage of this device. All that it had received before is then durable there. */
  hasAcknowledged(peer: string): boolean { return this.#acknowledged.has(peer) }

  all(): Buffer[] { return [...this.#known.values()].map((k) => k.bytes) }

  departures(): Buffer[] { return [...this.#known.values()].filter((k) => k.report.stage === 'left').map((k) => k.bytes).sort(Buffer.compare) }

  /** False: nobody has signed it, or not a device of the drive. */
  take(bytes: Buffer, from: string): boolean {
    let report: Report
    try {
      report = readReport(bytes, this.#p.driveId)
    } catch (e) {
      if (isDfsError(e, 'EIO')) return false
      throw e
    }
    const isOwn = report.device.equals(this.#p.device.publicKey)
    if (isOwn && report.clockMs >= this.#lastMs && !this.#known.get(this.#self)?.bytes.equals(bytes)) this.#supersede(report)
    if (isOwn && report.clockMs >= this.#stageFromMs && (report.stage ?? 'staying') === this.#stage) this.#acknowledged.add(from)
    // Its certificate may be on its way; what was ours comes back after this device was put back.
    if (!this.#p.isMember(report.device) || isOwn) return true
    const key = report.device.toString('hex')
    if (this.#diverged.has(key) || this.#diverged.has(from)) return true
    if ((this.#known.get(key)?.report.clockMs ?? -1) >= report.clockMs) return true
    const isDeparture = report.stage !== undefined || this.stageOf(key) !== 'staying'
    this.#keep(key, report, Buffer.from(bytes), from)
    if (isDeparture) void this.#acknowledge(Buffer.from(bytes))
    else this.received.emit(bytes, from)
    if (report.dialog?.question !== undefined) this.#answer()
    return true
  }

  /** Asks all other devices what they have now. */
  ask(): OpenQuestion {
    const question = this.#questions.ask()
    this.#hurry()
    return question
  }

  #answer(): void {
    const self = this.#self
    const questions = [...this.#known].flatMap(([key, { report }]) => (key === self ? [] : report.dialog?.question ?? []))
    void this.#questions.answer(questions).then((isNew) => { if (isNew) this.#hurry() })
  }

  /** Somebody waits for the next report, so it skips the pause. */
  #hurry(): void {
    this.#nextAtMs = 0
    this.#madeAtMs = -Infinity
    this.hurried.emit()
  }

  /**
   * Continues above a report of ours that the store has lost in a crash or a restore. If the clock was ahead then, the
   * other devices would take all later reports for replays.
   */
  #supersede(lost: Report): void {
    this.#lastMs = lost.clockMs + 1
    this.setStage(this.#stage)
  }

  /**
   * Drops the reports that a diverged device has made or passed on, and takes no more of them. A report names log entries
   * by their numbers, which stand for other changes on that side.
   */
  disregard(device: string): void {
    this.#diverged.add(device)
    for (const [key, { report, from }] of this.#known) {
      if ((key !== device && from !== device) || report.stage === 'left') continue
      this.#known.delete(key)
      this.#unwritten.delete(key)
      this.#p.table.remove(report.device)
      this.#p.touched()
    }
  }

  /** Stores a report durably, then sends it to all peers, including the device that signed it. */
  async #acknowledge(bytes: Buffer): Promise<void> {
    try {
      this.flush()
      await this.#p.settle()
    } catch {
      // The store has stopped, and every caller learns that from check().
      return
    }
    this.received.emit(bytes, '')
  }

  #keep(key: string, report: Report, bytes: Buffer, from?: string): void {
    this.#known.set(key, { report, bytes, from })
    this.#unwritten.add(key)
  }

  /** What a crash takes of it the others tell again. */
  flush(): void {
    this.#flushAtMs = this.#p.timers.nowMs() + FLUSH_MS
    if (this.#unwritten.size === 0) return
    for (const key of this.#unwritten) this.#p.table.put(this.#known.get(key)!.report.device, this.#known.get(key)!.bytes)
    this.#unwritten.clear()
    this.#p.touched()
  }

  /** Says what is here if it has changed. `crowd`: the number of devices that are present, if they are many. */
  tick(crowd = 0): void {
    const { timers } = this.#p
    const nowMs = timers.nowMs()
    if (nowMs >= this.#flushAtMs) this.flush()
    if (this.#making || nowMs < this.#nextAtMs || this.#isUnsure) return
    this.#answer()
    const state = this.#stateNow()
    const logs = [...this.#p.logs()].join(' ')
    this.#pauseAfter(nowMs)
    if (state === this.#state && (logs === this.#logs || nowMs - this.#madeAtMs < LOGS_MS)) return
    if (crowd > 0 && nowMs - this.#madeAtMs < crowd * MS_PER_DEVICE[this.#isLacking ? 'lacking' : 'whole']) return
    this.#making = true
    const [made, asked] = [this.#makeNext(), this.#questions.state]
    this.#pauseAfter(nowMs)
    this.#p.settle().then(() => {
      this.#making = false
      this.#state = made.clockMs === this.#lastMs ? state : ''
      this.#logs = logs
      this.#madeAtMs = nowMs
      this.#publish(made)
      if (this.#questions.state !== asked) this.#hurry()
    }, () => { /* stopped; every caller learns from check() */ })
  }

  /** Signs a report at once. Undefined while this device does not know its share. */
  async renew(): Promise<Buffer | undefined> {
    if (this.#isUnsure) return undefined
    const made = this.#makeNext()
    this.changed()
    await this.#p.settle()
    return this.#publish(made)
  }

  get #isUnsure(): boolean { return Boolean(this.#p.ownShare.plan && (!this.#p.ownShare.isLaid || this.#p.isAboutToOffer?.())) }

  #makeNext(): Report { return this.#make(this.#lastMs = Math.max(Math.floor(this.#p.clock.nowMs()), this.#lastMs + 1)) }

  #publish(made: Report): Buffer {
    const bytes = writeReport(made, this.#p.driveId, this.#p.device.secretKey)
    this.#keep(made.device.toString('hex'), made, bytes)
    this.received.emit(bytes, '')
    return bytes
  }

  get #isLacking(): boolean {
    const { ownShare, chunks, keepsEverything } = this.#p
    return ownShare.plan ? ownShare.size > 0 : keepsEverything() && chunks.lackedCount > 0
  }

  #pauseAfter(startMs: number): void {
    const nowMs = this.#p.timers.nowMs()
    this.#nextAtMs = nowMs + Math.min(MAX_PAUSE_MS, Math.max(EVERY_MS, (nowMs - startMs) * COST_TIMES))
  }

  /** It would say something else now, whatever `#stateNow` says. */
  changed(): void { this.#state = '' }

  /** What a report would say, as far as it is cheap to know. */
  #stateNow(): string {
    const { ownShare, chunks, keepsEverything } = this.#p
    const lacks = ownShare.plan ? `${ownShare.size} ${chunks.spare.totals.elsewhere}` : keepsEverything() ? chunks.lackedCount : -1
    return `${this.#stage} ${this.#questions.state} ${ownShare.plan?.digest.toString('latin1') ?? ''} ${lacks} ${this.#p.isFull()} ${ownShare.plan ? ownShare.heldBytes : 0}`
  }

  #make(clockMs: number): Report {
    const { device, ownShare, isFull, usedBytes, logs, chunks, keepsEverything } = this.#p
    const { plan } = ownShare
    const whole = Buffer.alloc((plan?.groupCount ?? PLACEMENT_GROUPS) / 8)
    const all = plan || !keepsEverything() ? undefined : lackOfAll(chunks)
    const lacks = plan ? ownShare.missing() : all?.byGroup ?? new Map<number, Lack>()
    if (plan?.isTakingPart) for (const group of plan.groupsOf(plan.self)) whole[group >> 3]! |= 1 << (group & 7)
    if (all?.isExact) whole.fill(255)
    for (const group of lacks.keys()) whole[group >> 3]! &= ~(1 << (group & 7))
    const { dialog } = this.#questions
    const report = { device: device.publicKey, clockMs, plan: plan?.digest ?? NO_PLAN, isFull: isFull(), heldBytes: ownShare.heldBytes, usedBytes: usedBytes(), logs: logs(), whole, lacks, ...(dialog && { dialog }) }
    return this.#stage === 'staying' ? report : { ...report, stage: this.#stage, isFull: false, whole: whole.fill(0), lacks: new Map() }
  }

  // --- what is known ----------------------------------------------------------

  /** Devices other than this one that have a group whole, whether they are to hold it or not, but for those that nobody counts on. */
  copiesElsewhere(group: number, plan: Plan): number {
    let copies = 0
    for (const [key, { report }] of this.#known) {
      const i = plan.peers.indexOf(key)
      if (i >= 0 && i !== plan.self && !plan.placement.devices[i]!.isDrained && isWhole(report, group, plan)) copies++
    }
    return copies
  }

  /** Whether a device has said that it knows of so much of the logs. */
  knows(device: string, logs: ReadonlyMap<string, number>): boolean {
    const report = this.of(device)
    if (!report) return false
    for (const [incarnation, seq] of logs) if ((report.logs.get(incarnation) ?? 0) < seq) return false
    return true
  }
}
