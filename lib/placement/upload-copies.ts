/**
 * Waits until other devices have a change that a server has made, as the setting `upload-copies` asks. The evidence is what
 * they say after the request began: receipts for its new log entry and its chunks, or else their answers at the barrier.
 *
 * With `auto`, any connected device will do. A device that has been alone throughout the request does not wait.
 */
import type { Timers } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import type { EntryPlace, Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { DriveEngine } from '../order/engine.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Inode } from '../tree/inode.js'
import type { Settings } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import { extentsOf, filesBelow } from '../tree/walk.js'
import { delay } from '../util/wait.js'
import type { AckSource } from '../vfs/replicated-sync.js'
import type { Barrier } from './barrier.js'
import type { TreeFactors } from './directory-factors.js'
import type { OwnShare } from './own-share.js'

/** The wait ends after this long without progress. */
const UPLOAD_WAIT_MS = 30_000
const POLL_MS = 5
const LONGEST_PAUSE_MS = 500
/** Chunks that are awaited at a time. */
const BATCH_CHUNKS = knob('upload-copies.BATCH_CHUNKS', 1024)
/** Without a plan, a device keeps either every chunk or none. */
const ANY_CHUNK = Buffer.alloc(32)

export interface UploadCopiesHost {
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly timers: Timers
  readonly log: Pick<Log, 'head' | 'incarnationId'>
  readonly journal: Pick<Journal, 'entered' | 'incarnation' | 'check'>
  readonly engine: Pick<DriveEngine, 'ownLog' | 'settled'>
  readonly replica: Pick<Replica, 'writtenLog' | 'members'>
  readonly settings: Pick<Settings, 'get' | 'replication'>
  readonly placement: { readonly dirs: TreeFactors; readonly ownShare: OwnShare; barrier(): Barrier }
  readonly receipts: AckSource & {
    readonly members: string[]
    readonly peers: string[]
    isKept(id: Buffer): boolean
  }
  readonly order: { readonly voter?: { readonly view: { readonly ids: readonly string[] } } | undefined }
}

export class UploadCopies {
  readonly #host: UploadCopiesHost
  /** The number of other devices that must have the upload. Undefined for `auto`. */
  readonly #demanded: number | undefined
  /** The end of this device's log when the request began. */
  readonly #began: EntryPlace
  /** The number of devices that were connected when the request began, or when it was complete. */
  #mostConnected = 0
  #hadKeeper = false

  /**
   * Call it when a request begins. Returns undefined if uploads wait for no other device. Throws EAGAIN if too few devices
   * are connected for the number of copies that the drive demands.
   */
  static begin(host: UploadCopiesHost): UploadCopies | undefined {
    const setting = host.settings.get('upload-copies')
    if (setting === 'none' || setting === '1') return undefined
    if (setting === 'auto') {
      const factors = [host.settings.replication ?? 1, ...host.placement.dirs.dirs.values()]
      return factors.some((factor) => factor > 1) ? new UploadCopies(host, undefined) : undefined
    }
    const copies = new UploadCopies(host, Number(setting) - 1)
    const devices = copies.#mostConnected + 1
    if (devices >= Number(setting)) return copies
    throw fail(
      'EAGAIN',
      `upload-copies demands ${setting} copies, but only ${devices} of the devices can be reached; connect more, or lower the setting`,
    )
  }

  private constructor(host: UploadCopiesHost, demanded: number | undefined) {
    this.#host = host
    this.#demanded = demanded
    this.#began = { log: host.journal.incarnation, seq: host.log.head(host.journal.incarnation).seq }
    this.#noteConnected()
  }

  /** Whether any device is connected, or was when the request began. */
  get hasPeers(): boolean {
    this.#noteConnected()
    return this.#mostConnected > 0
  }

  /** Whether a move of this file or folder needs the wait for its content. Searching every moved folder would be slow. */
  needsCopies(moved: Inode, formerFolder: Inode | undefined): boolean {
    if (!moved.isDir || !formerFolder) return true
    return (this.#factorOf(formerFolder) ?? 1) < 2 && (this.#factorOf(moved) ?? 1) >= 2
  }

  /** Takes files and folders whose content is flushed. Throws EAGAIN if the copies are not made, and EINTR. */
  async waitForContent(inos: Iterable<number>, signal?: AbortSignal): Promise<void> {
    await this.#explaining(() => this.#waitForContent(inos, signal))
  }

  /** As `waitForContent`, and then waits for all changes that this device has made so far. */
  wait(inos: Iterable<number>, signal?: AbortSignal): Promise<void> {
    return this.#explaining(async () => {
      const isUnreplicated = await this.#waitForContent(inos, signal)
      if (this.#demanded !== undefined || (!isUnreplicated && this.hasPeers && this.#hasOtherHolder()))
        await this.#waitForEntries(signal)
    })
  }

  async #explaining<T>(wait: () => Promise<T>): Promise<T> {
    try {
      return await wait()
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      throw fail('EAGAIN', `the change is not confirmed: ${error.message}; try again later`, error)
    }
  }

  #noteConnected(): void {
    const { receipts, placement, replica } = this.#host
    const isMember = (peer: string): boolean => replica.members.get(Buffer.from(peer, 'hex')) !== undefined
    const connected = new Set([...receipts.members, ...receipts.peers.filter(isMember)])
    this.#mostConnected = Math.max(this.#mostConnected, connected.size)
    if (!placement.ownShare.plan) this.#hadKeeper ||= receipts.isKept(ANY_CHUNK)
  }

  /** Returns true if there are files, and none of them needs a second copy. */
  async #waitForContent(inos: Iterable<number>, signal: AbortSignal | undefined): Promise<boolean> {
    this.#noteConnected()
    // Content that was overwritten meanwhile is fetched by nobody, so the wait restarts with what is there now.
    for (;;) {
      const result = await this.#attempt(inos, signal)
      if (result !== 'again') return result === 'unreplicated'
    }
  }

  async #attempt(inos: Iterable<number>, signal?: AbortSignal): Promise<'done' | 'unreplicated' | 'again'> {
    const { tree } = this.#host
    let [hasFile, hasReplicatedFile] = [false, false]
    let batch: Buffer[] = []
    for (const ino of inos) {
      const top = tree.get(ino)
      if (!top || top.nlink === 0) continue
      for await (const file of filesBelow(tree, top)) {
        const factor = this.#factorOf(file)
        hasFile = true
        if (this.#demanded === undefined && (factor ?? 1) < 2) continue
        hasReplicatedFile = true
        for await (const id of this.#chunksOf(file, factor)) {
          if (!this.#awaits(id) || batch.push(id) < BATCH_CHUNKS.value) continue
          if (!(await this.#waitForReceipts(batch, signal))) return 'again'
          batch = []
        }
      }
    }
    if (batch.length > 0 && !(await this.#waitForReceipts(batch, signal))) return 'again'
    return hasFile && !hasReplicatedFile ? 'unreplicated' : 'done'
  }

  /** Without a plan, a cache may drop its copy because this device has one, so only keepers count. */
  async #waitForReceipts(ids: Buffer[], signal: AbortSignal | undefined): Promise<boolean> {
    const { journal, receipts, placement } = this.#host
    const goal = { ids, acks: this.#demanded ?? 1, waitMs: UPLOAD_WAIT_MS, signal }
    return receipts.wait({ ...(await journal.entered()), ...goal, takesAnyHolder: placement.ownShare.plan !== null })
  }

  async #waitForEntries(signal: AbortSignal | undefined): Promise<void> {
    const { engine, journal, order } = this.#host
    const acks = this.#demanded ?? 1
    if (engine.ownLog) {
      const { log, seq } = await journal.entered()
      // The receipts for an entry that is older than the request may be older too.
      if (log === this.#began.log && seq === this.#began.seq) return this.#waitAtBarrier(acks, signal)
      while (!(await this.#waitForReceipts([], signal)));
      return
    }
    // A shared log has no receipts, but a majority of the voters has answered. That may be too few disks.
    await engine.settled()
    const voters = order.voter?.view.ids.length
    if (voters !== undefined && Math.floor(voters / 2) < acks) await this.#waitAtBarrier(acks, signal)
  }

  async #waitAtBarrier(acks: number, signal: AbortSignal | undefined): Promise<void> {
    const { log, replica, journal, placement, timers } = this.#host
    const id = log.incarnationId(replica.writtenLog).toString('latin1')
    const wanted = new Map([[id, log.head(replica.writtenLog).seq]])
    const endMs = timers.nowMs() + UPLOAD_WAIT_MS
    const holders = new Set<string>()
    await journal.entered()
    for (let pauseMs = POLL_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      using barrier = placement.barrier()
      // A device that answers before the entries have reached it has to be asked again.
      for (let isBehind = false; !isBehind;) {
        if (signal?.aborted) throw fail('EINTR', 'the request was canceled')
        if (timers.nowMs() > endMs) throw fail('EIO', 'too few other devices have received it')
        await delay(timers, pauseMs)
        journal.check()
        for (const [device, hasAll] of barrier.whoHas(wanted)) {
          if (hasAll) holders.add(device)
          else isBehind = true
        }
        if (holders.size >= acks) return
      }
    }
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
    const { chunks, placement } = this.#host
    const { plan } = placement.ownShare
    // A chunk that this device lacks is not lost with it.
    if (this.#demanded === undefined && chunks.placeOf(chunks.findById(id))?.seg === ELSEWHERE) return false
    if (!plan) return this.#demanded !== undefined || this.#hadKeeper
    const holders = plan.holdersOf(id)
    if (this.#demanded === undefined)
      return this.#mostConnected > 0 && holders.some((peer) => peer !== plan.peers[plan.self])
    if (holders.length > this.#demanded) return true
    throw fail(
      'EAGAIN',
      `the change is not confirmed: upload-copies demands ${this.#demanded + 1} copies, but the drive keeps only ${holders.length}; raise replication, or add a device`,
    )
  }

  /** Whether the drive keeps a second copy of any files, on a device that may be down at present. */
  #hasOtherHolder(): boolean {
    const { plan } = this.#host.placement.ownShare
    if (!plan) return this.#hadKeeper
    return plan.placement.devices.some((d, i) => i !== plan.self && !d.isDrained && d.capacityBytes > 0)
  }
}
