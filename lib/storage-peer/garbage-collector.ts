/**
 * Giving back, on a device that cannot read the drive, what nobody needs any more. Devices with the full key are asked:
 *
 *   mark      the chunks that they have freed lately are gone through, or else all; what one of them calls dead is marked, and
 *             not fetched any more
 *   wait      for longer than a proof of having a chunk counts (swarm/chunks/confirm-copies.ts)
 *   release   what is still marked is asked about again; what is dead still goes
 *   compact   segments that are mostly dead are copied together
 *
 * What is lacked here for a while, and nobody gives, may be dead everywhere: it is asked about before that.
 *
 * The mark is taken back when an entry names the chunk, or somebody was told that it is here,
 * or was given it. An answer counts only if all entries that it rests on are here, with
 * what the snapshot rests on that is here, and no entry behind them names the chunk:
 * then who joins from this device alone knows that it is not needed.
 *
 * This device also takes entries behind the end of a log, which no writer applies. Their chunks are not waited for, and
 * those that are here stay until their device has resynced.
 *
 * Content that only the automatic history refers to stays if it is here and there is room, and is never fetched.
 *
 * Marks are in the index (refs = 0), so that a restart goes on with them.
 */
import type { GcReport, OnProgress } from '../api.js'
import type { Timers } from '../clock.js'
import type { AnsweredLog, DeadChunks } from '../maintenance/unreferenced-chunks.js'
import { fail } from '../errors.js'
import type { Journal } from '../log/journal.js'
import { headerIn } from '../log/entry.js'
import type { Log } from '../log/log.js'
import type { VerifiedHead } from '../replica/snapshot/manifest.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { FreedHints } from '../swarm/host.js'
import { keyOf, SENT_IDS } from '../swarm/messages.js'
import { RELEASE_AFTER_MS } from '../limits.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import type { HistoryKeepers } from './history-keepers.js'
import type { Tasks } from '../faults/tasks.js'

/** A round by itself after changes: so soon if there was one that took little, else so late; and without any: history goes with time. */
const SOON_ROUND_MS = 60_000
const ROUND_MS = 5 * 60_000
const ROUND_TIMES = 20
const IDLE_ROUND_MS = 6 * 3_600_000
/** The hints miss a few chunks, such as those that no full device has ever known. */
const ALL_CHUNKS_MS = 86_400_000
/** Nobody answered: tried again after this. */
const RETRY_MS = 60_000
const TICK_MS = 3000
/** Nothing of what is lacked has come for so long: it is asked about; and if it is needed, or its removal is not final yet, again after twice as long, up to MAX_STUCK_MS. */
const STUCK_MS = 10_000
const MAX_STUCK_MS = 30_000
/** By itself it asks at most a fifth of the time. */
const REST_TIMES = 4
/** Headers of entries that are looked through for one answer; with more behind it the answer is of no use. */
const MAX_BEHIND_BYTES = 8 << 20

/** Asks a connected device with the full key; undefined: none is there, or none answers. */
export type AskReleases = (ids: Buffer[], withoutHistory: boolean) => Promise<DeadChunks | undefined>

interface AskedRow { num: number; id: Buffer; isNeeded: boolean }

export interface ReleaseParts {
  readonly tasks: Tasks
  chunks: ChunkTable
  log: Log
  journal: Journal
  timers: Timers
  /** The snapshot that is here. */
  head(): VerifiedHead | undefined
  /** Every chunk of the drive is known, as of what was heard. */
  knowsAllChunks(): boolean
  /** Chunks that are to be here, are not, and are not marked. */
  lacked(limit: number): { num: number; id: Buffer }[]
  /** Some of them are, now. */
  marked(): void
  compact(isAsked: boolean, report: GcReport, onProgress?: OnProgress): Promise<void>
  keepers: HistoryKeepers
  /** Whether the automatic history has to give way. */
  isShortOfRoom(): boolean
  /** Default RELEASE_AFTER_MS. */
  afterMs?: number
}

export class GarbageCollector {
  readonly #p: ReleaseParts
  /** Set by whoever connects this device to others. */
  ask: AskReleases | null = null
  askFreed: (() => Promise<FreedHints>) | null = null
  /** When all chunks were last asked about. */
  #askedAllMs = -Infinity
  #running: Promise<unknown> | null = null
  /** Somebody waits for a round of their own. */
  #isHurried = false
  /** The current round frees the automatic history too. */
  #freesHistory = false
  #mayHaveGarbage = false
  #isClosed = false
  /** The last mark that was made; what is marked when the store is opened counts as marked then. */
  #markedMs: number
  #roundMs: number
  /** How long after it the next one may follow. */
  #pauseMs = ROUND_MS
  #retryMs = 0
  #seen = ''
  /** The first that is lacked, and how many, since when; how often it was asked about. */
  #stuck = { at: '', sinceMs: 0, retries: 0 }
  #wake: () => void = () => {}
  readonly #ticker: Alarm

  constructor(parts: ReleaseParts) {
    this.#p = parts
    this.#markedMs = this.#roundMs = parts.timers.nowMs()
    this.#ticker = new Alarm(parts.timers).every(TICK_MS, () => this.#p.tasks.run('gc', () => this.#tick()))
  }

  get keepers(): HistoryKeepers { return this.#p.keepers }

  get #afterMs(): number { return this.#p.afterMs ?? RELEASE_AFTER_MS }

  /** Somebody was told that a chunk is here, or was given it. */
  counted(num: number): void {
    const { chunks, journal } = this.#p
    if (chunks.mark(num, false)) journal.touched('derived')
  }

  /** A round at once. EBUSY: nobody is there who could say what is needed. */
  async run(report: GcReport, onProgress?: OnProgress, keepHistory = false): Promise<void> {
    this.#isHurried = true
    this.#wake()
    while (this.#running) await this.#running.catch(() => {})
    this.#isHurried = false
    this.#freesHistory = !keepHistory
    const round = this.#p.tasks.track('gc', () => this.#round(true, report, onProgress))
    this.#running = round.finally(() => { this.#running = null })
    this.#running.catch(() => {})
    if (!await round) throw fail('EBUSY', 'a storage device cannot tell by itself which data is unused; connect an up-to-date device that can read the drive, and try again')
  }

  #tick(): void {
    const { journal, log, timers } = this.#p
    if (this.#running || this.#isClosed || journal.stopped || !this.ask) return
    const nowMs = timers.nowMs()
    if (nowMs < this.#retryMs) return
    const state = [...log.heads()].join(' ')
    const sinceMs = nowMs - this.#roundMs
    const wasFreeing = this.#freesHistory
    this.#freesHistory = sinceMs >= SOON_ROUND_MS ? this.#p.isShortOfRoom() : wasFreeing
    const isDue = sinceMs >= (state === this.#seen ? IDLE_ROUND_MS : this.#pauseMs) || (this.#freesHistory && !wasFreeing)
    if (!isDue) return this.#lookForStuck(nowMs)
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    this.#running = this.#p.tasks.track('gc', () => this.#round(false, report)).then((isDone) => {
      if (!isDone) {
        this.#retryMs = timers.nowMs() + RETRY_MS
        return
      }
      this.#roundMs = timers.nowMs()
      // What it has waited for between its questions is not what it took.
      this.#pauseMs = Math.min(ROUND_MS, Math.max(SOON_ROUND_MS, (this.#roundMs - nowMs - this.#afterMs) * ROUND_TIMES))
      this.#seen = state
    }).catch((e: Error) => {
      if (!this.#isClosed && !journal.stopped) process.emitWarning(`garbage collection failed: ${e.message}`)
      this.#retryMs = timers.nowMs() + RETRY_MS
    }).finally(() => { this.#running = null })
  }

  #lookForStuck(nowMs: number): void {
    const { lacked, journal } = this.#p
    const rows = lacked(SENT_IDS.value)
    const at = rows.length === 0 ? '' : `${rows.length} ${rows[0]!.num}`
    if (at !== this.#stuck.at) this.#stuck = { at, sinceMs: nowMs, retries: 0 }
    if (at === '' || nowMs - this.#stuck.sinceMs < Backoff.delayMs(STUCK_MS, MAX_STUCK_MS, this.#stuck.retries)) return
    this.#stuck = { at, sinceMs: nowMs, retries: this.#stuck.retries + 1 }
    this.#running = this.#p.tasks.track('gc', () => this.#markLacked(rows)).catch((e: Error) => {
      if (!this.#isClosed && !journal.stopped) process.emitWarning(`cannot check whether missing chunks are still needed: ${e.message}`)
    }).finally(() => { this.#running = null })
  }

  /** Asks about `first`, and about further lacked chunks for as long as some turn out to be dead. */
  async #markLacked(first: { num: number; id: Buffer }[]): Promise<void> {
    const { chunks, lacked } = this.#p
    for (let rows = first; rows.length > 0 && await this.#markDead(rows, false, true); rows = lacked(SENT_IDS.value)) {
      if (rows.length < SENT_IDS.value || rows.every(({ num }) => chunks.identity(num)?.isNeeded)) return
    }
  }

  /** Asks about these. False: nobody answered. */
  async #markDead(rows: { num: number; id: Buffer }[], isAsked: boolean, withoutHistory: boolean): Promise<boolean> {
    const { chunks, journal, timers, marked } = this.#p
    const dead = await this.#dead(rows.map((r) => r.id), isAsked, withoutHistory)
    if (!dead) return false
    let isAny = false
    for (const r of rows) if (dead.has(keyOf(r.id)) && chunks.mark(r.num, true)) isAny = true
    if (isAny) {
      this.#markedMs = timers.nowMs()
      journal.touched('derived')
      marked()
    }
    return true
  }

  /** False: nobody answered all of it, or it was broken off. */
  async #round(isAsked: boolean, report: GcReport, onProgress?: OnProgress): Promise<boolean> {
    const { chunks, timers } = this.#p
    if (!this.#p.knowsAllChunks()) return false
    const hints = await this.askFreed?.()
    if (this.#isClosed || this.#p.journal.stopped) return false
    const startMs = timers.nowMs()
    // No device frees what only its history refers to.
    const hinted = isAsked || this.#freesHistory || startMs - this.#askedAllMs >= ALL_CHUNKS_MS ? undefined : hints?.ids
    let done = 0
    for (const rows of hinted ? this.#rowsOf(hinted) : this.#allRows()) {
      const live = rows.filter((r) => r.isNeeded)
      if (live.length === 0) continue
      if (!await this.#markDead(live, isAsked, this.#freesHistory)) return false
      onProgress?.({ phase: 'asking which chunks are in use', done: done += live.length, total: 0, unit: 'chunks' })
    }
    hints?.confirm()
    if (!hinted) this.#askedAllMs = startMs
    // A round that was broken off may have left something to compact.
    this.#mayHaveGarbage ||= !hinted || chunks.dead(0, 1).length > 0
    if (chunks.dead(0, 1).length > 0 && !await this.#release(isAsked, report, onProgress)) return false
    if (this.#mayHaveGarbage) await this.#p.compact(isAsked, report, onProgress)
    this.#mayHaveGarbage = false
    return true
  }

  *#allRows(): Generator<AskedRow[]> {
    const { chunks } = this.#p
    for (let from = 0, { last } = chunks; from < last;) {
      const rows = chunks.scan(from, SENT_IDS.value)
      if (rows.length === 0) return
      from = rows[rows.length - 1]!.num
      yield rows
    }
  }

  *#rowsOf(ids: Buffer[]): Generator<AskedRow[]> {
    const { chunks } = this.#p
    const unique = [...new Map(ids.map((id) => [keyOf(id), id])).values()]
    while (unique.length > 0) {
      const nums = unique.splice(-SENT_IDS.value).map((id) => chunks.findById(id))
      yield nums.flatMap((num) => (num === 0 ? [] : { num, ...chunks.identity(num)! }))
    }
  }

  async #release(isAsked: boolean, report: GcReport, onProgress?: OnProgress): Promise<boolean> {
    const { chunks, journal } = this.#p
    if (!await this.#wait(isAsked, onProgress)) return false
    for (let from = 0; ;) {
      const rows = chunks.dead(from, SENT_IDS.value)
      if (rows.length === 0) return true
      from = rows[rows.length - 1]!.num
      const dead = new Set<string>()
      for (const isHere of [true, false]) {
        const ids = rows.filter((r) => (chunks.get(r.num)?.seg !== ELSEWHERE) === isHere).map((r) => r.id)
        const answer = ids.length > 0 ? await this.#dead(ids, isAsked, this.#freesHistory || !isHere) : []
        if (!answer) return false
        for (const id of answer) dead.add(id)
      }
      for (const r of rows) {
        // The mark may have been taken back while the answer was on its way.
        if (chunks.identity(r.num)?.refs !== 0) continue
        if (dead.has(keyOf(r.id))) {
          chunks.remove(r.num)
          report.chunksDropped++
        } else chunks.mark(r.num, false)
      }
      journal.touched()
      onProgress?.({ phase: 'removing unused chunks', done: report.chunksDropped, total: 0, unit: 'chunks' })
    }
  }

  /** Until the last mark is old enough. */
  async #wait(isAsked: boolean, onProgress?: OnProgress): Promise<boolean> {
    const { timers } = this.#p
    const untilMs = this.#markedMs + this.#afterMs
    const marked = this.#p.chunks.deadCount
    for (let left = untilMs - timers.nowMs(); left > 0; left = untilMs - timers.nowMs()) {
      onProgress?.({ phase: `waiting ${Math.ceil(left / 1000)} s in case a device still needs them`, done: marked, total: 0, unit: 'chunks' })
      if (!await this.#sleep(Math.min(left, 1000), isAsked)) return false
    }
    return true
  }

  /** False: what runs is to end. */
  async #sleep(ms: number, isAsked: boolean): Promise<boolean> {
    const isOver = () => this.#isClosed || (this.#isHurried && !isAsked)
    if (isOver()) return false
    await new Promise<void>((resolve) => {
      const stop = this.#p.timers.after(ms, resolve)
      this.#wake = () => {
        stop()
        resolve()
      }
    })
    return !isOver()
  }

  /** Those of `ids` that nobody needs; undefined: that is not known. */
  async #dead(ids: Buffer[], isAsked: boolean, withoutHistory: boolean): Promise<Set<string> | undefined> {
    const { timers } = this.#p
    const startMs = timers.nowMs()
    const answer = await this.ask?.(ids, withoutHistory)
    if (!answer || this.#isClosed || this.#p.journal.stopped) return undefined
    const needed = this.#namedBehind(answer)
    if (!needed) return undefined
    if (!isAsked && !await this.#sleep((timers.nowMs() - startMs) * REST_TIMES, false)) return undefined
    // What became known while it rested is not marked, or not any more.
    return new Set(answer.ids.map(keyOf).filter((id) => !needed.has(id)))
  }

  /** Chunks that entries name which the answer does not rest on; undefined: not all is here that it rests on, or it is too far behind. */
  #namedBehind({ logs }: DeadChunks): Set<string> | undefined {
    const { log, chunks } = this.#p
    const applied = new Map<number, number>()
    const ends = new Map<number, AnsweredLog['end']>()
    for (const { incarnation, device, seq, end } of logs) {
      const inc = log.find(incarnation)
      if (inc < 0 && seq === 0) continue
      if (inc < 0 || !log.deviceOf(inc).equals(device) || log.head(inc).seq < seq) return undefined
      applied.set(inc, seq)
      ends.set(inc, end)
    }
    for (const l of this.#p.head()?.logs ?? []) {
      const inc = log.find(l.incarnation)
      if (!l.isEnded && (inc < 0 || (applied.get(inc) ?? 0) < l.seq)) return undefined
    }
    const named = new Set<string>()
    let bytes = 0
    for (const [inc, last] of log.heads()) {
      if (ends.get(inc) === 'replaced') continue
      const counts = (id: Buffer): boolean => ends.get(inc) !== 'ended' || (chunks.get(chunks.findById(id))?.seg ?? ELSEWHERE) !== ELSEWHERE
      let seq = (applied.get(inc) ?? 0) + 1
      if (seq <= last && log.head(inc).first > seq) return undefined
      while (seq <= last) {
        const entries = log.stored(inc, seq, 1 << 20)
        if (entries.length === 0) return undefined
        for (const { signed } of entries) {
          bytes += signed.length
          for (const id of headerIn(signed).chunks) if (counts(id)) named.add(keyOf(id))
        }
        if (bytes > MAX_BEHIND_BYTES) return undefined
        seq += entries.length
      }
    }
    return named
  }

  /** What runs ends. May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    this.#wake()
    await this.#running?.catch(() => {})
  }
}
