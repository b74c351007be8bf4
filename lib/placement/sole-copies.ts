/**
 * Finds the content that exists only on this device, according to the reports of the others. Each report lists the
 * groups of which its device has every chunk, and how much of each log the device had at that time (report.ts). A chunk
 * that a later entry names counts as only here until the next report.
 *
 * A device with a cache has no complete group, a guest is not trusted, and a device that is set aside, lost or doubted
 * does not count.
 */
import type { DriveStatus, OnlyHere } from '../api.js'
import { slicer, turn, type Timers } from '../clock.js'
import { knob } from '../knobs.js'
import { headerIn } from '../log/entry.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { extentsOf } from '../tree/walk.js'
import { Bits } from '../util/bits.js'
import { Survey } from '../util/survey.js'
import { groupCountOf, groupIn, hasGroup, wholeGroups } from './held-groups.js'
import type { KnownCopies } from './known-copies.js'
import type { OwnShare } from './own-share.js'
import type { Report } from './report.js'
import type { Reports } from './reports.js'
import type { Device } from '../keys/device.js'
import type { Replica } from '../replica/replica.js'
import { isStatement } from '../tree/settings.js'
import { chunksOf } from '../log/ops.js'

/** Limits for one turn of the event loop. */
const SLICE_ROWS = knob('sole-copies.SLICE_ROWS', 1024)
const SLICE_BYTES = knob('sole-copies.SLICE_BYTES', 1 << 20, 256)
/** Maximum number of paths that are reported. */
const MAX_PATHS = 5
/** Key in the index of the last state in which nothing was only on this device. */
const META = 'handed_over'

/** How long the status waits for the search. */
const STATUS_MS = 500

export interface SoleCopiesHost {
  readonly db: Database
  readonly device: Device
  readonly chunks: ChunkTable
  readonly timers: Timers
  readonly placement: { readonly copies: Pick<KnownCopies, 'remaining'> }
  readonly replica: Pick<Replica, 'tree' | 'log' | 'journal' | 'members' | 'fencing' | 'localLog'>
  readonly ownShare: Pick<OwnShare, 'plan'>
  readonly reports: Pick<Reports, 'of' | 'stageOf'>
  /** `head`: the number of entries of our own log that a connected device has. */
  readonly receipts: { readonly head: number }
}

/** The chunks that are only on this device, by number. */
export interface Sole {
  readonly nums: Bits
  /** Total content size of these chunks. */
  bytes: number
  /** By local log index: all these chunks were named by entries after these. Undefined if any entry may name them. */
  readonly since: ReadonlyMap<number, number> | undefined
}

/** A holder of every chunk in some groups that was named up to the positions in `logs` (by incarnation, as latin1). */
interface Cover {
  /** A bitmap of these groups. */
  groups: Uint8Array
  logs: ReadonlyMap<string, number>
  /** The holder's id in hex. It also has the chunks that its own entries have named since. */
  device?: string
}

/** `reports`: the clock of each device's last report at that time. */
interface Memo {
  logs: [incarnation: string, seq: number][]
  reports: [device: string, clockMs: number][]
}

export class SoleCopies {
  readonly #p: SoleCopiesHost
  /** `basis`: the inputs of the result, as they were when the search began. */
  readonly #survey: Survey<{ files: number; bytes: number; basis: string }>

  constructor(parts: SoleCopiesHost) {
    this.#p = parts
    this.#survey = new Survey(parts.timers, async () => {
      const basis = this.#basis()
      return { ...(await this.files(await this.find())), basis }
    })
  }

  /** Whether any other device could have copies. */
  get hasOthers(): boolean {
    const {
      db,
      device,
      reports,
      replica: { members, fencing },
    } = this.#p
    // The copy of a backup never connects to the devices that it lists.
    if (db.getMeta('backup_copy_ms') !== undefined) return false
    const isGone = (key: Buffer): boolean => fencing.isAway(key) || reports.stageOf(key.toString('hex')) === 'left'
    return members.all().some((c) => !c.device.equals(device.publicKey) && !isGone(c.device))
  }

  /** Ids in hex of the other devices whose copies count. */
  #others(): string[] {
    return this.#p.placement.copies.remaining(this.#p.device.publicKey).map((d) => d.key.toString('hex'))
  }

  /** Searches the index for live chunks that are here and, as far as is known, nowhere else. */
  async find(): Promise<Sole> {
    const covers = this.#covers()
    const nums = new Bits()
    const { covered, used, isCovered } = this.#combine(covers)
    const since = this.#since(used)
    const out: Sole = { nums, bytes: 0, since: isCovered ? since : undefined }
    if (!isCovered) await this.#scan(out, covered)
    if (covers.length > 0) await this.#named(out, covers, since)
    // A device that has the old chunks of a repack has the same bytes.
    const [{ repacks }, pause] = [this.#p.replica.tree.rows, slicer()]
    for (const repack of repacks.all()) {
      const sources = nums.has(repack.chunk) ? repacks.sourcesOf(repack) : []
      const isElsewhereToo = ({ chunk }: { chunk: number }): boolean =>
        !nums.has(chunk) && this.#p.chunks.placeOf(chunk)?.seg !== ELSEWHERE
      if (sources.length > 0 && sources.every(isElsewhereToo)) this.drop(out, repack.chunk)
      await pause()
    }
    return out
  }

  /**
   * Returns undefined if the result is not known, or no other device could have copies. A count above zero may be
   * slightly out of date; zero always describes the current state.
   */
  async status(): Promise<DriveStatus['onlyHere']> {
    if (!this.hasOthers) return undefined
    const basis = this.#basis()
    const isOutdated = (last: { files: number; basis: string }) => last.files === 0 && last.basis !== basis
    const found = await this.#survey.get(STATUS_MS, isOutdated)
    return found && !isOutdated(found) ? { files: found.files, bytes: found.bytes, changes: this.changes() } : undefined
  }

  #basis(): string {
    const {
      reports,
      replica: { log },
    } = this.#p
    return JSON.stringify([[...log.heads()], this.#others().map((peer) => [peer, reports.of(peer)?.clockMs])])
  }

  /**
   * Counts the log entries with changes that no other device has: our own, and those of devices that are gone. With
   * `skipsStatements`, the result is 0 for a device that has only joined and made statements about itself.
   */
  changes({ skipsStatements = false } = {}): number {
    const {
      replica: { log, journal, localLog },
      receipts,
    } = this.#p
    const here = new Set(this.#others())
    const covers = this.#covers(true)
    let n = 0
    for (const [inc, seq] of log.heads()) {
      // The author of a log has its entries.
      if (seq === 0 || here.has(log.deviceOf(inc).toString('hex'))) continue
      const id = log.incarnationId(inc).toString('latin1')
      // A device accepts a log only after the logs that it continues.
      if (receipts.head > 0 && localLog.lineage.slice(0, -1).includes(inc)) continue
      let known = inc === journal.incarnation ? receipts.head : 0
      for (const { logs } of covers) known = Math.max(known, logs.get(id) ?? 0)
      if (known >= seq) continue
      const from = Math.max(known + 1, log.head(inc).first)
      const entries = log.stored(inc, from, SLICE_BYTES.value)
      n += Math.max(0, seq - from + 1 - entries.length)
      for (const [i, { signed }] of entries.entries()) {
        // An entry without ops only states what its device has seen, so nothing is lost with it.
        if (headerIn(signed).opCount === 0) continue
        // Entries are decrypted only up to the first real change.
        if (n > 0 || !skipsStatements || !log.ops(inc, from + i).every(isStatement)) n++
      }
    }
    return n
  }

  /**
   * Records that nothing was only here at these log positions. The record saves another search for as long as the
   * reports of the other devices do not change.
   */
  remember(logs: ReadonlyMap<string, number>): void {
    const {
      db,
      replica: { journal },
      reports,
    } = this.#p
    if (journal.stopped) return
    const memo: Memo = {
      logs: [...logs],
      reports: this.#others().map((peer) => [peer, reports.of(peer)?.clockMs ?? 0]),
    }
    db.setMeta(META, JSON.stringify(memo))
    journal.touched('derived')
  }

  #remembered(): Cover | undefined {
    const { db, reports } = this.#p
    const text = db.getMeta(META)
    if (typeof text !== 'string') return undefined
    const memo = JSON.parse(text) as Memo
    const here = new Set(this.#others())
    if (!memo.reports.every(([peer, clockMs]) => here.has(peer) && (reports.of(peer)?.clockMs ?? 0) === clockMs))
      return undefined
    return { groups: this.#emptyBitmap().fill(0xff), logs: new Map(memo.logs) }
  }

  /** The most up-to-date cover comes first. `all` includes covers without a complete group. */
  #covers(all = false): Cover[] {
    const { ownShare, reports } = this.#p
    const covers: { cover: Cover; lag: number }[] = []
    const add = (cover: Cover) => {
      const lag = this.#lag(cover.logs)
      if (all || lag !== undefined) covers.push({ cover, lag: lag ?? Infinity })
    }
    const remembered = this.#remembered()
    if (remembered) add(remembered)
    for (const peer of this.#others()) {
      const report: Report | undefined = reports.of(peer)
      if (report && (all || report.whole.some((bits) => bits !== 0)))
        add({ groups: wholeGroups(report, ownShare.plan), logs: report.logs, device: peer })
    }
    return covers.sort((a, b) => a.lag - b.lag).map((c) => c.cover)
  }

  /** The number of entries beyond `logs`, or undefined if some of them have been dropped here. */
  #lag(logs: ReadonlyMap<string, number>): number | undefined {
    const { log } = this.#p.replica
    let lag = 0
    for (const [inc, seq] of log.heads()) {
      const known = logs.get(log.incarnationId(inc).toString('latin1')) ?? 0
      if (known >= seq) continue
      if (known + 1 < log.head(inc).first) return undefined
      lag += seq - known
    }
    return lag
  }

  #emptyBitmap(): Uint8Array {
    return new Uint8Array(groupCountOf(this.#p.ownShare.plan) / 8)
  }

  /** The groups that any cover has, and the covers that add a group to those before them. */
  #combine(covers: readonly Cover[]): { covered: Uint8Array; used: Cover[]; isCovered: boolean } {
    const covered = this.#emptyBitmap()
    const used = covers.filter(({ groups }) => {
      let added = 0
      for (let i = 0; i < covered.length; i++) {
        added |= groups[i] & ~covered[i]
        covered[i] |= groups[i]
      }
      return added !== 0
    })
    return { covered, used, isCovered: Buffer.compare(covered, this.#emptyBitmap().fill(0xff)) === 0 }
  }

  /** The position in each log that all the `used` covers had reached. */
  #since(used: readonly Cover[]): Map<number, number> {
    const { log } = this.#p.replica
    const since = new Map<number, number>()
    for (const [inc, seq] of log.heads()) {
      const id = log.incarnationId(inc).toString('latin1')
      let known = seq
      for (const { logs } of used) known = Math.min(known, logs.get(id) ?? 0)
      since.set(inc, known)
    }
    return since
  }

  /** Adds all chunks of the groups that no cover has completely. */
  async #scan(out: Sole, covered: Uint8Array): Promise<void> {
    const { chunks } = this.#p
    for (let from = 0; ;) {
      const rows = chunks.scan(from, SLICE_ROWS.value)
      for (const { num, id, len, seg, isNeeded } of rows) {
        from = num
        if (isNeeded && seg !== ELSEWHERE && !hasGroup(covered, this.#groupOf(id)) && out.nums.add(num))
          out.bytes += len
      }
      if (rows.length < SLICE_ROWS.value) return
      await turn()
    }
  }

  /** Adds the chunks named by entries that no cover of the chunk's group had seen. */
  async #named(out: Sole, covers: readonly Cover[], since: ReadonlyMap<number, number>): Promise<void> {
    const {
      chunks,
      replica: { log },
    } = this.#p
    const pause = slicer()
    for (const [inc, known] of since) {
      const incarnation = log.incarnationId(inc).toString('latin1')
      const author = log.deviceOf(inc).toString('hex')
      const reached = covers.map((cover) => (cover.device === author ? Infinity : (cover.logs.get(incarnation) ?? 0)))
      for await (const { seq, signed } of this.#entries(inc, known)) {
        for (const id of headerIn(signed).chunks) {
          const group = this.#groupOf(id)
          if (covers.some((cover, i) => reached[i] >= seq && hasGroup(cover.groups, group))) continue
          const num = chunks.findById(id)
          const row = num > 0 ? chunks.get(num) : undefined
          if (row && row.seg !== ELSEWHERE && chunks.identity(num)!.isNeeded && out.nums.add(num)) out.bytes += row.len
        }
        const wait = pause()
        if (wait) await wait
      }
    }
  }

  async *#entries(inc: number, known: number): AsyncGenerator<{ seq: number; signed: Buffer }> {
    const { log } = this.#p.replica
    const { seq: last } = log.head(inc)
    for (let at = Math.max(known + 1, log.head(inc).first); at <= last;) {
      const entries = log.stored(inc, at, SLICE_BYTES.value)
      if (entries.length === 0) return
      for (const { signed } of entries) yield { seq: at++, signed }
      await turn()
    }
  }

  #groupOf(id: Buffer): number {
    return groupIn(this.#p.ownShare.plan, id)
  }

  /** The files that contain these chunks. Chunks that belong to no named file are removed from `sole`. */
  async files(sole: Sole): Promise<Pick<OnlyHere, 'files' | 'bytes' | 'paths'>> {
    const { tree } = this.#p.replica
    const out: Pick<OnlyHere, 'files' | 'bytes' | 'paths'> = { files: 0, bytes: 0, paths: [] }
    if (sole.nums.size === 0) return out
    const named = new Bits()
    const seen = new Set<number>()
    const look = async (ino: number) => {
      const inode = tree.get(ino)
      if (!inode || inode.nlink === 0 || seen.has(inode.ino)) return
      seen.add(inode.ino)
      let bytes = 0
      for await (const { chunk, len } of extentsOf(tree, inode)) {
        if (!sole.nums.has(chunk)) continue
        named.add(chunk)
        bytes += len
      }
      if (bytes === 0) return
      out.files++
      out.bytes += bytes
      if (out.paths.length < MAX_PATHS) out.paths.push(this.#pathOf(inode.ino, inode.parent))
    }
    let n = 0
    for await (const ino of sole.since ? this.#written(sole, sole.since) : this.#holding(sole.nums)) {
      await look(ino)
      if (++n % SLICE_ROWS.value === 0) await turn()
    }
    for (let num = sole.nums.next(0); num >= 0; num = sole.nums.next(num + 1)) if (!named.has(num)) this.drop(sole, num)
    return out
  }

  /** Removes a chunk that is also elsewhere, or is not needed. Returns false if it was not in `sole`. */
  drop(sole: Sole, num: number): boolean {
    if (!sole.nums.delete(num)) return false
    sole.bytes -= this.#p.chunks.get(num)?.len ?? 0
    return true
  }

  #pathOf(ino: number, parent: number): Buffer {
    const { tree } = this.#p.replica
    const place = tree.rows.findName(parent, ino)
    const dir = place && tree.get(place.parent)
    if (!dir) return Buffer.from('?')
    const path = tree.dirPath(dir)
    return Buffer.concat([Buffer.from(path === '/' ? path : `${path}/`), tree.openName(place.key, place.name)])
  }

  /** The inodes to which entries after `since` have written these chunks. */
  async *#written({ nums }: Sole, since: ReadonlyMap<number, number>): AsyncGenerator<number> {
    const {
      chunks,
      replica: { log, tree },
    } = this.#p
    const isSole = (id: Buffer) => nums.has(chunks.findById(id))
    const found = new Set<number>()
    const pause = slicer()
    for (const [inc, known] of since) {
      for await (const { seq, signed } of this.#entries(inc, known)) {
        const wait = pause()
        if (wait) await wait
        if (!headerIn(signed).chunks.some(isSole)) continue
        for (const op of log.ops(inc, seq))
          if ('ino' in op && chunksOf(op).some((c) => isSole(c.id))) found.add(tree.rows.resolve(op.ino))
      }
    }
    yield* found
    // A conflict copy has no content op of its own.
    for (const [copy, { of }] of tree.rows.conflicts) if (found.has(of)) yield copy
  }

  /** The inodes that contain these chunks, whichever entry wrote them. */
  async *#holding(nums: Bits): AsyncGenerator<number> {
    const extents = this.#p.db.sql
      .prepare('SELECT ino, off, chunk FROM extent WHERE (ino, off) > (?, ?) ORDER BY ino, off LIMIT ?')
      .raw(true)
    for (let at: [number, number] = [-1, -1]; ;) {
      const rows = extents.all(...at, SLICE_ROWS.value) as [number, number, number][]
      for (const [ino, , chunk] of rows) if (nums.has(chunk)) yield ino
      if (rows.length < SLICE_ROWS.value) return
      at = [rows[rows.length - 1][0], rows[rows.length - 1][1]]
      await turn()
    }
  }
}
