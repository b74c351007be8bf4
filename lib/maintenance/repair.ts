/**
 * What a device does so that what it holds stays whole: the scrub, the marks that it
 * leaves, and mending by what others hold. The same on a device that reads the drive
 * and on one that cannot.
 */
import type { DriveStatus, OnProgress, MendReport, NamedFiles, ScrubReport } from '../api.js'
import { Alarm } from '../util/alarm.js'
import { RepairProgress,  } from './repair-progress.js'
import { Scrubber, type ScrubParts } from './scrub.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Device } from '../keys/device.js'
import type { Members } from '../replica/members/members.js'
import type { Owed } from './missing-chunks.js'
import type { Tree } from '../tree/tree.js'
import { fail } from '../errors.js'
import type { Room } from '../store/room.js'
import { pauseReason, type PausesHost } from '../traffic/paused-devices.js'
import type { checkIndexAside } from './index-check.js'
import { MetadataScrub, type MetadataScrubHost } from './metadata-scrub.js'
import { filesOfChunks, pathsOfChunks } from './affected-paths.js'

/** The first damage is reported after this time, with all that is found meanwhile and not mended. */
const NOTICE_MS = 10_000
/** Files that a status names. */
const MAX_NAMED_FILES = 200

/** Of a device that reads the drive, or of one that cannot. */
export interface RepairHost extends Pick<ScrubParts, 'db' | 'chunks' | 'store' | 'timers' | 'clock' | 'verifier' | 'tasks'>, Pick<MetadataScrubHost, 'log' | 'kept'>, PausesHost {
  readonly journal: ScrubParts['journal'] & MetadataScrubHost['journal']
  readonly platform: { readonly checkIndex?: typeof checkIndexAside }
  readonly room: Pick<Room, 'isHeld'>
  readonly chunks: ChunkTable
  readonly device: Pick<Device, 'publicKey'>
  readonly members: Pick<Members, 'all'>
  /** What should be here. */
  owed(): Owed
  /** Programs wait for the disk while it has work. */
  readonly pool?: { readonly pending: number }
  /** Absent on a device that cannot read. */
  readonly tree?: Tree
  /** What a person should know. */
  onNotice(text: string): void
}

export class Repair {
  readonly repairProgress: RepairProgress
  readonly scrubber: Scrubber
  /** Undefined in the simulator. */
  readonly metadata: MetadataScrub | undefined
  readonly #p: RepairHost
  /** Bad chunks that nobody was told of yet. */
  #untold = 0
  readonly #notice: Alarm
  #isClosed = false

  constructor(host: RepairHost) {
    this.#p = host
    this.#notice = new Alarm(host.timers)
    const { db, chunks, store, journal, timers, clock, tree, members, device } = host
    this.repairProgress = new RepairProgress({
      db, chunks, timers, owed: () => host.owed(), flush: () => (tree ? tree.rows : chunks).flush(),
      hasOthers: () => members.all().some((m) => !m.device.equals(device.publicKey)),
      ...(tree && { paths: (nums) => pathsOfChunks({ db, tree }, nums) }),
    })
    const metadata = this.metadata = host.platform.checkIndex && new MetadataScrub(host, host.platform.checkIndex)
    this.scrubber = new Scrubber({
      ...(metadata && { checkMetadata: (options) => metadata.check(options), failed: (error) => metadata.noteFailure(error) }),
      db, chunks, store, journal, timers, clock, tasks: host.tasks, verifier: host.verifier, isBusy: () => (host.pool?.pending ?? 0) > 0,
      found: (num) => {
        this.repairProgress.chunkFetcher?.damaged(num)
        this.#untold++
        if (!this.#notice.isSet) this.#notice.after(NOTICE_MS, () => this.#tell())
      },
    })
    chunks.bad.changed.on(() => { if (!journal.stopped) journal.touched('derived') })
  }

  /** For the status of the drive. */
  get status(): Pick<DriveStatus, 'damaged' | 'scrub'> {
    const { rate, last, pass, isHurried } = this.scrubber
    const running = pass && { beganMs: pass.beganMs, chunks: pass.chunks, bytes: pass.bytes, found: pass.found, mended: pass.mended, totalBytes: pass.totalBytes, isHurried }
    const problems = this.metadata?.problems ?? []
    return { damaged: this.repairProgress.damaged().length, scrub: { rate, last: last ? { ...last } : null, running: running ?? null, ...(problems.length > 0 && { problems }) } }
  }

  /** The files with content in these chunks; none on a device that cannot read. */
  async filesOf(nums: { has(num: number): boolean; readonly size: number }): Promise<NamedFiles> {
    const { db, tree } = this.#p
    return tree ? filesOfChunks({ db, tree }, nums, MAX_NAMED_FILES) : { files: 0, paths: [] }
  }

  /** As DriveApi.scrub. */
  async scrub(options: { restart?: boolean }, onProgress?: OnProgress): Promise<ScrubReport> {
    // Counts what is mended after its end, too.
    const pass = await this.scrubber.run(options, onProgress)
    await this.repairProgress.settle(false, onProgress)
    if (this.repairProgress.damaged().length > 0) this.#checkPauses()
    const problems = await this.metadata?.report(Boolean(this.repairProgress.chunkFetcher), onProgress) ?? []
    return { ...pass, ...(problems.length > 0 && { problems }), left: await this.repairProgress.danger() }
  }

  /** As DriveApi.mend. */
  async mend(onProgress?: OnProgress): Promise<MendReport> {
    const { repairProgress, scrubber } = this
    const bad = new Set(repairProgress.damaged())
    await scrubber.recheck(onProgress)
    for (const num of repairProgress.damaged()) bad.add(num)
    const { chunks: missing } = repairProgress.missing()
    await repairProgress.settle(true, onProgress)
    const left = await repairProgress.danger()
    if (left.damaged + left.missing > 0) this.#checkPauses()
    const stillBad = new Set(repairProgress.damaged())
    return { damaged: bad.size, missing, mended: [...bad].filter((num) => !stillBad.has(num)).length, fetched: Math.max(0, missing - left.missing), left }
  }

  /** Data that a pause or a full disk holds back must not be reported as data that no device has. */
  #checkPauses(): void {
    if (this.#p.room.isHeld(this.repairProgress.damaged().length > 0 ? 'small' : 'background')) throw fail('ENOSPC', 'some data on this device is damaged or missing, and its disk has too little room to fetch it; see dfs status')
    const reason = pauseReason(this.#p)
    if (reason) throw fail('EBUSY', `some data on this device is damaged or missing, and cannot be fetched because ${reason}`)
  }

  #tell(): void {
    const left = this.repairProgress.damaged().length
    const rest = left === 0 ? 'all have been repaired' : `${left} are still damaged: run dfs repair to list the affected files`
    this.#p.onNotice(`found ${this.#untold} damaged chunks on this device and requested them from other devices; ${rest}`)
    this.#untold = 0
  }

  /** May be called twice. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#notice.close()
    if (this.#untold > 0 && !this.#p.journal.stopped) this.#tell()
    this.repairProgress.close()
    this.metadata?.close()
    await this.scrubber.close()
  }
}
