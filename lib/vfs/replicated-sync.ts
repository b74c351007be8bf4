/**
 * What a sync covers that other devices are to have made durable as well: an
 * entry of our log with all before it, and chunks.
 *
 * Of a file: all chunks under its extents, whoever wrote them, when it is synced
 * for the first time; then those that were named since. So a small write to a
 * large file costs no walk over it, and a sync does not wait for what others
 * write beside it. Of the whole drive: what the entries of our own log name, as
 * far back as they are kept, then those since.
 *
 * Invariants: of a file in `#files` that was walked, each chunk under its extents
 * was acknowledged, or is in `since`, or was dropped from it with the file. At
 * most MAX_FILES files and MAX_CHUNKS chunks are remembered; what is forgotten is
 * walked again.
 */
import { fail, isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import { headerIn } from '../log/entry.js'
import type { EntryPlace, Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { Op } from '../log/ops.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { BoundedMap } from '../util/bounded-map.js'
import { Port } from '../util/port.js'

const MAX_FILES = knob('replicated-sync.MAX_FILES', 4096)
const MAX_CHUNKS = knob('replicated-sync.MAX_CHUNKS', 65_536)
/** Read at a time. */
const EXTENTS = knob('replicated-sync.EXTENTS', 1024)
const LOG_BYTES = knob('replicated-sync.LOG_BYTES', 256 << 10, 256)

/** What somebody who syncs wants of others. */
export interface AckOptions {
  /** Other devices that are to have it, 0 to MAX_ACKS. */
  acks: number
  /** On a drive with a chain: blocks that are to follow the one that has it. */
  confirms?: number | undefined
  /** EIO when for so long nothing more of it came. */
  waitMs: number
  /** EINTR when it is aborted. */
  signal?: AbortSignal | undefined
  /** Any connected device takes the place of a holder that is absent or silent. */
  takesAnyHolder?: boolean | undefined
  /** With `takesAnyHolder`: the wait ends with EAGAIN once no connected device can take a copy. */
  isOptional?: boolean | undefined
}

export interface AckGoal extends AckOptions {
  /** Local index of our log, and how far it is to be had. */
  log: number
  seq: number
  ids: Iterable<Buffer>
}

/** Who knows what others have. */
export interface AckSource {
  /** True: each has it. False: some is of no use any more, or is told anew; look again what there is. EIO, EINTR. */
  wait(goal: AckGoal): Promise<boolean>
  /** Whether a connected device may take a copy: neither it nor this one is paused, and it has not just refused one. */
  readonly hasTaker: boolean
}

export interface ReplicatedSyncHost {
  tree: Tree
  chunks: ChunkTable
  log: Log
  journal: Journal
  receipts: AckSource
  replica: { readonly writtenLog: number; readonly localLog: { readonly lineage: readonly number[] } }
}

/** The port through which a sync waits for the blocks of a chain. */
export interface Confirmations {
  /** Resolves when so many blocks follow the one that has an op. */
  confirmed(op: number, confirms: number, signal?: AbortSignal): Promise<void>
}

interface Known {
  /** For so many devices. */
  acks: number
  isOptional: boolean
  isWalked: boolean
  readonly since: Map<string, Buffer>
}

export class ReplicatedSync {
  readonly blocks = new Port<Confirmations>({ confirmed: () => Promise.reject(new Error('invariant: confirmations without a chain')) })
  /** With strong order, small chunks travel in the calls, so that each voter has them. */
  readonly quorum = new Port<{ hasOneVoter(): boolean }>({ hasOneVoter: () => false })
  readonly #p: ReplicatedSyncHost
  readonly #files = new BoundedMap<number, Known>(MAX_FILES.value, (known) => { this.#chunks -= known.since.size })
  #chunks = 0
  /** Our log up to here is acknowledged with all that it names. */
  #drive = { log: -1, seq: 0, acks: 0 }

  constructor(parts: ReplicatedSyncHost) {
    this.#p = parts
  }

  /** Resolves when `wish` is met for what the file holds after `flush`, and for all changes of names and attributes before. */
  async file(inode: Inode, wish: AckOptions, flush: () => Promise<void> | void): Promise<void> {
    // If content is overwritten meanwhile, nobody fetches it, and others may have neither the old nor the new. So the
    // wait begins again with what is there now.
    for (let isMet = false; !isMet;) {
      await flush()
      const place = wish.isOptional ? { log: this.#p.journal.incarnation, seq: 0 } : await this.#entered(wish)
      // Nobody else has heard of one without a name.
      const known = inode.nlink > 0 ? this.#known(inode.ino, wish) : undefined
      const since = known?.isWalked ? [...known.since] : undefined
      const all = since ? since.map(([, id]) => id) : known ? this.#under(inode) : []
      const ids = wish.isOptional ? Iterator.from(all).filter((id) => this.#mayBeOnlyHere(id)) : all
      try {
        isMet = wish.acks === 0 || await this.#p.receipts.wait({ ...wish, ...place, ids })
      } catch (e) {
        if (known && !known.isWalked) this.#forget(inode.ino)
        throw e
      }
      if (isMet) await this.#confirmed(wish)
      if (!isMet || !known) continue
      known.isWalked = true
      for (const [key] of since ?? []) if (known.since.delete(key) && this.#files.get(inode.ino) === known) this.#chunks--
    }
  }

  /** With strong order, after the quorum has the file's ops: waits for a second copy of its content, if a device can take one. */
  async secondCopy(inode: Inode, wish: AckOptions): Promise<void> {
    try {
      if (this.#p.receipts.hasTaker) await this.file(inode, wish, () => {})
    } catch (e) {
      if (!isDfsError(e, 'EAGAIN')) throw e
    }
  }

  #mayBeOnlyHere(id: Buffer): boolean {
    const { chunks } = this.#p
    const seg = chunks.placeOf(chunks.findById(id))?.seg ?? ELSEWHERE
    return seg === 0 ? this.quorum.to.hasOneVoter() : seg !== ELSEWHERE
  }

  /** As `file`, for all that this device has written. */
  async drive(wish: AckOptions, flush: () => Promise<void>): Promise<void> {
    for (let isMet = false; !isMet;) {
      await flush()
      const place = await this.#entered(wish)
      // Where a quorum decides, it has the names; what they name is in the log that all devices share.
      const { log: logs, replica: { writtenLog } } = this.#p
      const written = writtenLog === place.log ? place : { log: writtenLog, seq: logs.head(writtenLog).seq }
      const { log, seq, acks } = this.#drive
      isMet = wish.acks === 0 || await this.#p.receipts.wait({ ...wish, ...place, ids: this.#namedSince(acks >= wish.acks ? { log, seq } : undefined, written) })
      if (isMet) await this.#confirmed(wish)
      if (isMet && (log !== written.log || acks !== wish.acks || written.seq > seq)) this.#drive = { ...written, acks: wish.acks }
    }
  }

  /** A content op of our own was applied. */
  wrote(op: Op & { type: 'content' }): void {
    const known = this.#files.size > 0 ? this.#files.get(op.ino) : undefined
    if (!known) return
    for (const { id } of op.chunks) {
      const key = id.toString('latin1')
      if (known.since.has(key)) continue
      known.since.set(key, id)
      this.#chunks++
    }
    if (this.#chunks <= MAX_CHUNKS.value) return
    this.#files.clear()
    this.#chunks = 0
  }

  /** Ops of others were applied, or ours anew. */
  changed(changes: ChangeSet): void {
    if (this.#files.size === 0) return
    // A second copy is needed only of this device's own writes, which a shared log also returns as changes.
    for (const ino of [...changes.inodes.keys(), ...changes.ranges.keys()]) if (!this.#files.get(ino)?.isOptional) this.#forget(ino)
  }

  /** Until all that was written here so far has its blocks. */
  async #confirmed({ confirms = 0, signal }: AckOptions): Promise<void> {
    if (confirms > 0) await this.blocks.to.confirmed(this.#p.journal.newOpId() - 1, confirms, signal)
  }

  async #entered(wish: AckOptions): Promise<{ log: number; seq: number }> {
    // The redo file is not used here, since only this device sees its ops. The batch becomes an entry, and several
    // waits share one commit and sync.
    const place = await this.#p.journal.entered()
    if (wish.signal?.aborted) throw fail('EINTR', 'the wait for other devices was interrupted')
    return place
  }

  /** From here on its chunks are noted. */
  #known(ino: number, { acks, isOptional = false }: AckOptions): Known {
    const known = this.#files.get(ino)
    if (known && known.acks >= acks && known.isOptional === isOptional) return known
    this.#forget(ino)
    const fresh: Known = { acks, isOptional, isWalked: false, since: new Map() }
    this.#files.set(ino, fresh)
    return fresh
  }

  #forget(ino: number): void {
    const known = this.#files.get(ino)
    if (!known) return
    this.#files.delete(ino)
    this.#chunks -= known.since.size
  }

  /** Of all chunks of the file, those of neighbours once. */
  *#under(inode: Inode): Generator<Buffer> {
    const { tree, chunks } = this.#p
    let last = -1
    for (let at = 0; ;) {
      const extents = tree.rows.extents(inode.ino, at, Infinity, EXTENTS.value)
      for (const { chunk, off, len } of extents) {
        at = off + len
        if (chunk === last) continue
        last = chunk
        const identity = chunks.identity(chunk)
        if (identity) yield identity.id
      }
      if (extents.length === 0) return
    }
  }

  /** The chunks of the entries after `done`, up to `to`. Rollovers may lie in between. */
  *#namedSince(done: EntryPlace | undefined, to: EntryPlace): Generator<Buffer> {
    const { lineage } = this.#p.replica.localLog
    const earlier = lineage.includes(to.log) ? lineage.filter((inc) => inc >= (done?.log ?? 0) && inc < to.log) : []
    for (const end of [...earlier.map((log) => ({ log, seq: this.#p.log.head(log).seq })), to]) {
      yield* this.#named(end, end.log === done?.log ? done.seq + 1 : 1)
    }
  }

  *#named({ log: inc, seq }: { log: number; seq: number }, from: number): Generator<Buffer> {
    // Every device has stated that it has the entries that were cut from the log, so their chunks are not asked about
    // again.
    const { log } = this.#p
    for (let at = Math.max(from, log.head(inc).first); at <= seq;) {
      const entries = log.stored(inc, at, LOG_BYTES.value)
      if (entries.length === 0) return
      for (const { signed } of entries.slice(0, seq - at + 1)) yield* headerIn(signed).chunks
      // What was cut from the log meanwhile all have.
      at = Math.max(at + entries.length, log.head(inc).first)
    }
  }
}
