/**
 * Holders are taken at their word, and now and then one is asked to show a chunk
 * that it has said it holds. One that cannot, time after time, is doubted: what it
 * was to hold is given to others (fleet.ts).
 *
 * A damaged disk fails once and is mended; a device that lost its chunks and
 * still speaks of them, or never kept them, fails each time.
 *
 * What a device says may be older than the chunk, and it may know already that the chunk was removed. So a refusal
 * counts only if it is repeated after the device and this one have heard of each other's entries, and only if a
 * file with a name still has the chunk. Devices drop other chunks at different times: one may keep a chunk for an open
 * file, for history, or because it has not yet learned that the change that removed it is final.
 */
import type { Timers } from '../clock.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { Alarm } from '../util/alarm.js'
import type { OwnShare } from './own-share.js'
import { isWhole } from './report.js'
import type { Reports } from './reports.js'

/** One chunk of one device in so long; sooner of one that has failed. */
const EVERY_MS = 30_000
const AGAIN_MS = 1000
/** In a row, of different chunks, what has failed counts together: who says no, or shows something else; and who does not answer in time, for it may be slow. */
const DOUBTED_AT = 25
const COUNTS = { refused: 5, silent: 1 }
/** Rows that are looked at for a chunk that we and it are to have. */
const LOOK_AT = 256

export interface AuditParts {
  chunks: ChunkTable
  timers: Timers
  ownShare: OwnShare
  reports: Pick<Reports, 'of' | 'knows'>
  /** What is here of each log. */
  heads(): readonly { incarnation: Buffer; seq: number }[]
  /** Whether so much of these logs is here, by their incarnations (as latin1). */
  areHere(logs: ReadonlyMap<string, number>): boolean
  random(): number
  /** Devices that are connected, their keys in hex. */
  connected(): string[]
  /** Whether it shows that it has the chunk, which is here; undefined: not known. */
  ask(device: string, id: Buffer): Promise<'shown' | 'refused' | 'silent' | undefined>
  /** Whether a file that has a name has the chunk. This scans the index. */
  isInFile(num: number): Promise<boolean>
  /** It has failed too often. */
  doubted(device: string): void
}

export class Audit {
  readonly #p: AuditParts
  readonly #failed = new Map<string, number>()
  /** By device: what it has refused, and the entries that this device had then. */
  readonly #refused = new Map<string, { num: number; heads: Map<string, number> }>()
  readonly #next: Alarm
  #isClosed = false

  constructor(parts: AuditParts) {
    this.#p = parts
    this.#next = new Alarm(parts.timers).after(EVERY_MS, () => void this.#look())
  }

  async #look(): Promise<void> {
    const device = this.#pick()
    if (device !== undefined) await this.#ask(device)
    this.#next.after(this.#failed.size + this.#refused.size > 0 ? AGAIN_MS : EVERY_MS, () => void this.#look())
  }

  async #ask(device: string): Promise<void> {
    const refused = this.#refused.get(device)
    if (refused && !this.#areEven(device, refused.heads)) return
    this.#refused.delete(device)
    const chunk = refused ? this.#chunkOf(device, refused.num) : this.#chunkOf(device)
    const heads = new Map(this.#p.heads().map(({ incarnation, seq }) => [incarnation.toString('latin1'), seq]))
    const answer = chunk && await this.#p.ask(device, chunk.id)
    if (this.#isClosed || !answer) return
    if (answer === 'shown') {
      this.#failed.delete(device)
    } else if (answer === 'silent') {
      this.#count(device, answer)
    } else if (!refused) {
      this.#refused.set(device, { num: chunk.num, heads })
    } else if (await this.#isInFile(chunk.num)) {
      this.#count(device, answer)
    }
  }

  async #isInFile(num: number): Promise<boolean> {
    try {
      return await this.#p.isInFile(num) && !this.#isClosed
    } catch (e) {
      if (this.#isClosed) return false
      throw e
    }
  }

  /** Whether a device has reported since it had these entries, and this one has all those of the report. */
  #areEven(device: string, heads: ReadonlyMap<string, number>): boolean {
    const { reports, areHere } = this.#p
    return reports.knows(device, heads) && areHere(reports.of(device)!.logs)
  }

  #count(device: string, answer: keyof typeof COUNTS): void {
    const failed = (this.#failed.get(device) ?? 0) + COUNTS[answer]
    this.#failed.set(device, failed)
    if (failed < DOUBTED_AT) return
    this.#failed.delete(device)
    this.#p.doubted(device)
  }

  /** One that has failed before the others. */
  #pick(): string | undefined {
    const { ownShare: { plan }, connected, random } = this.#p
    if (!plan) return undefined
    const all = connected().filter((device) => plan.peers.includes(device))
    for (const known of [this.#failed, this.#refused]) for (const device of known.keys()) if (!all.includes(device)) known.delete(device)
    const suspects = all.filter((device) => this.#failed.has(device) || this.#refused.has(device))
    const from = suspects.length > 0 && random() < 0.8 ? suspects : all
    return from[Math.floor(random() * from.length)]
  }

  /** A chunk that is here, and that the device has said it has; the one that is given, if it is such a one. */
  #chunkOf(device: string, num?: number): { num: number; id: Buffer } | undefined {
    const { chunks, ownShare: { plan }, reports, random } = this.#p
    const report = reports.of(device)
    if (!plan || !report) return undefined
    const rows = num === undefined ? chunks.scan(Math.floor(random() * chunks.last), LOOK_AT) : chunks.scan(num - 1, 1).filter((row) => row.num === num)
    return rows.find(({ id, seg, isNeeded }) => seg > 0 && isNeeded && plan.holdersOf(id).includes(device) && isWhole(report, plan.groupOf(id), plan))
  }

  close(): void {
    this.#isClosed = true
    this.#next.close()
  }
}
