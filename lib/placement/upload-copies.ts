/**
 * Waits until other devices have an upload, as the setting `upload-copies` asks. The evidence is their receipts, which
 * they send once the log entry and each chunk are on their disks.
 *
 * With `auto`, only chunks with a connected holder are awaited. Otherwise, one node that is down would make a cluster
 * refuse nearly every large upload until that node counts as lost.
 */
import type { PeerStatus } from '../api.js'
import type { Timers } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { DriveEngine } from '../order/engine.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Inode } from '../tree/inode.js'
import type { Settings } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import { extentsOf, filesBelow } from '../tree/walk.js'
import { Alarm } from '../util/alarm.js'
import { delay } from '../util/wait.js'
import type { AckSource } from '../vfs/replicated-sync.js'
import type { TreeFactors } from './directory-factors.js'
import type { OwnShare } from './own-share.js'

/** The wait ends after this long without progress. */
const UPLOAD_WAIT_MS = 30_000
const POLL_MS = 10
const LAST_PROMPT_MS = 500
/** Chunks that are awaited at a time. */
const BATCH_CHUNKS = knob('upload-copies.BATCH_CHUNKS', 1024)
/** Without a plan, a device keeps either every chunk or none. */
const ANY_CHUNK = Buffer.alloc(32)

export interface UploadCopiesHost {
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly timers: Timers
  readonly log: Pick<Log, 'head'>
  readonly journal: Pick<Journal, 'entered'>
  readonly engine: Pick<DriveEngine, 'ownLog'>
  readonly replica: { readonly writtenLog: number }
  readonly settings: Pick<Settings, 'get' | 'replication'>
  readonly placement: { readonly dirs: TreeFactors; readonly ownShare: OwnShare }
  readonly receipts: AckSource & {
    readonly members: string[]
    readonly peers: string[]
    readonly network: { readonly to: { askWho(peer: string, ids: Buffer[]): void } }
    isKept(id: Buffer): boolean
  }
  readonly order: { readonly voter?: { readonly view: { readonly ids: readonly string[] } } | undefined }
  peers(): Promise<PeerStatus[]>
}

export class UploadCopies {
  readonly #host: UploadCopiesHost
  /** The number of other devices that must have the upload. Undefined for `auto`. */
  readonly #demanded: number | undefined
  /** The devices that were connected when the upload began, or when it was complete. */
  readonly #connected = new Set<string>()
  #hadKeeper = false

  /**
   * Call it when an upload begins. Returns undefined if uploads wait for no other device. Throws EAGAIN if too few devices
   * are connected for the number of copies that the drive demands.
   */
  static begin(host: UploadCopiesHost): UploadCopies | undefined {
    const setting = host.settings.get('upload-copies')
    if (setting === 'none' || setting === '1') return undefined
    if (setting === 'auto') {
      const hasFactor = host.settings.replication !== undefined || host.placement.dirs.dirs.size > 0
      return hasFactor ? new UploadCopies(host, undefined) : undefined
    }
    const copies = new UploadCopies(host, Number(setting) - 1)
    const devices = copies.#connected.size + 1
    if (devices >= Number(setting)) return copies
    throw fail(
      'EAGAIN',
      `upload-copies demands ${setting} copies, but only ${devices} of the devices can be reached; connect more, or lower the setting`,
    )
  }

  private constructor(host: UploadCopiesHost, demanded: number | undefined) {
    this.#host = host
    this.#demanded = demanded
    this.#noteConnected()
  }

  /** Whether any device is connected, or was when the upload began. */
  get hasPeers(): boolean {
    this.#noteConnected()
    return this.#connected.size > 0
  }

  /** Takes files and folders whose content is flushed. Throws EAGAIN if the copies are not made, and EINTR. */
  async wait(inos: Iterable<number>, signal?: AbortSignal): Promise<void> {
    this.#noteConnected()
    try {
      // Content that was overwritten meanwhile is fetched by nobody, so the wait restarts with what is there now.
      while (!(await this.#attempt(inos, signal)));
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      throw fail('EAGAIN', `the upload is not confirmed: ${error.message}; try again later`, error)
    }
  }

  #noteConnected(): void {
    const { receipts, placement } = this.#host
    for (const peer of [...receipts.members, ...receipts.peers]) this.#connected.add(peer)
    if (!placement.ownShare.plan) this.#hadKeeper ||= receipts.isKept(ANY_CHUNK)
  }

  async #attempt(inos: Iterable<number>, signal: AbortSignal | undefined): Promise<boolean> {
    const { tree, journal, receipts } = this.#host
    const acks = this.#demanded ?? 1
    const waitFor = async (ids: Buffer[]): Promise<boolean> =>
      receipts.wait({ ...(await journal.entered()), ids, acks, waitMs: UPLOAD_WAIT_MS, signal })
    let isAwaited = this.#demanded !== undefined
    let batch: Buffer[] = []
    for (const ino of inos) {
      const top = tree.get(ino)
      if (!top || top.nlink === 0) continue
      for await (const file of filesBelow(tree, top)) {
        const factor = this.#factorOf(file)
        if (this.#demanded === undefined && (factor ?? 1) < 2) continue
        let isEmpty = true
        for await (const id of this.#chunksOf(file, factor)) {
          isEmpty = false
          if (!this.#awaits(id)) continue
          isAwaited = true
          if (batch.push(id) < BATCH_CHUNKS.value) continue
          if (!(await waitFor(batch))) return false
          batch = []
        }
        // A file without content is only its log entry, which every device stores.
        isAwaited ||= isEmpty && this.#hasHolder()
      }
    }
    if (!isAwaited) return true
    if (!(await this.#prompting(batch, waitFor(batch)))) return false
    if (this.#host.order.voter?.view.ids.length === 1)
      await this.#prompting(batch.slice(-1), this.#waitForSharedLog(acks, signal))
    return true
  }

  /**
   * With strong order, a device does not announce the small chunks that it gets from the quorum, and commits only once
   * a second unless it is asked about a chunk. So it is asked again soon, until `wait` ends.
   */
  async #prompting<T>(ids: Buffer[], wait: Promise<T>): Promise<T> {
    const { engine, receipts, timers } = this.#host
    if (engine.ownLog || ids.length === 0) return wait
    const alarm = new Alarm(timers)
    const askAfter = (delayMs: number): Alarm =>
      alarm.after(delayMs, () => {
        for (const peer of receipts.members) receipts.network.to.askWho(peer, ids)
        if (delayMs < LAST_PROMPT_MS) askAfter(2 * delayMs)
      })
    askAfter(POLL_MS)
    return wait.finally(() => alarm.close())
  }

  /** Undefined: every device that has no cache limit stores the file. */
  #factorOf(file: Inode): number | undefined {
    const { settings, placement } = this.#host
    const folder = placement.dirs.nearest(file.ino)
    return (folder === undefined ? undefined : placement.dirs.dirs.get(folder)) ?? settings.replication
  }

  async *#chunksOf(file: Inode, factor = 0): AsyncGenerator<Buffer> {
    const { tree, chunks, placement } = this.#host
    let last = -1
    for await (const { chunk } of extentsOf(tree, file)) {
      const id = chunk === last ? undefined : chunks.identity(chunk)?.id
      last = chunk
      if (!id) continue
      // Content that was written before the file had a name would get its folder's factor only with the next scan.
      if ((placement.ownShare.plan?.copiesOf(id) ?? factor) < factor) placement.dirs.extent(file.ino, chunk)
      yield id
    }
  }

  /** Throws EAGAIN if the plan gives the chunk fewer holders than the drive demands. */
  #awaits(id: Buffer): boolean {
    const { plan } = this.#host.placement.ownShare
    if (!plan) return this.#demanded !== undefined || this.#hadKeeper
    const holders = plan.holdersOf(id)
    if (this.#demanded === undefined) return holders.some((peer) => this.#connected.has(peer))
    if (holders.length > this.#demanded) return true
    throw fail(
      'EAGAIN',
      `the upload is not confirmed: upload-copies demands ${this.#demanded + 1} copies, but the drive keeps only ${holders.length}; raise replication, or add a device`,
    )
  }

  #hasHolder(): boolean {
    const { plan } = this.#host.placement.ownShare
    if (!plan) return this.#hadKeeper
    const holds = (i: number): boolean =>
      !plan.placement.devices[i].isDrained && plan.placement.devices[i].capacityBytes > 0
    return plan.peers.some((peer, i) => this.#connected.has(peer) && holds(i))
  }

  /** A quorum of a single voter keeps names on one disk, and the shared log has no receipts. */
  async #waitForSharedLog(acks: number, signal: AbortSignal | undefined): Promise<void> {
    const { log, replica, journal, timers } = this.#host
    const wanted = log.head(replica.writtenLog).seq
    const endMs = timers.nowMs() + UPLOAD_WAIT_MS
    for (;;) {
      const { seq } = log.head(replica.writtenLog)
      // `owedToPeer` counts from the last durable entry.
      await journal.entered()
      const peers = await this.#host.peers()
      if (peers.filter(({ role, owedToPeer }) => role !== 'guest' && seq - owedToPeer >= wanted).length >= acks) return
      if (signal?.aborted) throw fail('EINTR', 'the upload was canceled')
      if (timers.nowMs() > endMs) throw fail('EIO', 'the other devices have not received its name')
      await delay(timers, POLL_MS)
    }
  }
}
