/** The chunks that some recipients lack. It reads each log entry once, as long as they confirm nothing new. */
import type { MailboxWaiting } from '../api/mailboxes.js'
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import { headerIn } from '../log/entry.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { HeldLog } from '../swarm/messages.js'
import { extentsOf } from '../tree/walk.js'
import { Bits } from '../util/bits.js'
import { entriesOf } from './bundles.js'
import type { MailboxHost } from './host.js'
import { idOf } from './positions.js'
import type { Recipient } from './recipients.js'
import { chunksOf } from '../log/ops.js'

/** This includes most documents and photos, and git's index. */
const SMALL_FILE_BYTES = knob('demand.SMALL_FILE_BYTES', 8 << 20, 400)
/** A request does not say which file it is for. A shorter chunk than this is probably a whole file. */
const SMALL_CHUNK_BYTES = 32 << 10
const REQUESTED = 0

/** Chunks to post, in order. */
export interface Due {
  small: number[]
  large: number[]
}

export class Demand {
  readonly #host: MailboxHost
  readonly #recipients: (Recipient & MailboxWaiting & { lacked: Bits })[]
  /** For each chunk, the inode that it was last written to, or REQUESTED. */
  readonly #chunks = new Map<number, number>()
  readonly #scanned = new Map<string, number>()
  #hasRequests = false

  constructor(host: MailboxHost, recipients: readonly Recipient[]) {
    this.#host = host
    this.#recipients = recipients.map((one) => ({
      ...one,
      changes: 0,
      bytes: 0,
      sinceMs: Infinity,
      lacked: new Bits(),
    }))
  }

  get waiting(): MailboxWaiting[] {
    return this.#recipients
      .filter(({ changes, bytes }) => changes + bytes > 0)
      .map(({ device, name, changes, bytes, sinceMs, isSubscribed }) => ({
        device,
        name,
        changes,
        bytes,
        sinceMs,
        isSubscribed,
      }))
  }

  /** The chunks that each recipient lacks. */
  get lacks(): Bits[] {
    return this.#recipients.map(({ lacked }) => lacked)
  }

  has(num: number): boolean {
    return this.#chunks.has(num) && this.#host.chunks.identity(num)?.isNeeded === true
  }

  async extendTo(heads: readonly HeldLog[], signal: AbortSignal): Promise<void> {
    const { log } = this.#host
    const pause = slicer()
    await this.#addRequests()
    for (const head of heads) {
      const id = idOf(head)
      const from = this.#scanned.get(id) ?? Math.min(...this.#recipients.map(({ chunks }) => chunks.get(id) ?? 0))
      for (const { signed } of entriesOf(log, head, Math.max(from, head.first - 1))) {
        signal.throwIfAborted()
        this.#addEntry(head, signed)
        await pause()
      }
    }
  }

  /** It is repeated, because a requested chunk may reach this device later. */
  async #addRequests(): Promise<void> {
    const { chunks } = this.#host
    const pause = slicer()
    for (const recipient of this.#recipients) {
      for (const id of recipient.wants) {
        await pause()
        const num = chunks.findById(id)
        recipient.lacked.add(num)
        if (!this.#isHere(num) || (this.#hasRequests && this.#chunks.has(num))) continue
        this.#chunks.set(num, REQUESTED)
        recipient.bytes += chunks.placeOf(num)!.len
        recipient.sinceMs = Math.min(recipient.sinceMs, recipient.wantedMs)
      }
    }
    this.#hasRequests = true
  }

  #addEntry(head: HeldLog, signed: Buffer): void {
    const { log, chunks } = this.#host
    const [id, inc, { seq, opCount, clockMs, chunks: named }] = [
      idOf(head),
      log.find(head.incarnation),
      headerIn(signed),
    ]
    this.#scanned.set(id, seq)
    const behind = this.#recipients.filter((recipient) => seq > (recipient.chunks.get(id) ?? 0))
    let bytes = 0
    for (const op of named.length > 0 && seq >= log.head(inc).first ? log.ops(inc, seq) : []) {
      if (!('ino' in op)) continue
      for (const chunk of chunksOf(op)) {
        const num = chunks.findById(chunk.id)
        if (!this.#chunks.has(num)) bytes += chunk.len
        this.#chunks.set(num, op.ino)
        for (const { lacked } of behind) lacked.add(num)
      }
    }
    for (const recipient of opCount > 0 ? behind : []) {
      recipient.changes += opCount
      recipient.bytes += bytes
      recipient.sinceMs = Math.min(recipient.sinceMs, clockMs)
    }
  }

  #isHere(num: number): boolean {
    const { chunks } = this.#host
    return (
      (chunks.placeOf(num)?.seg ?? ELSEWHERE) !== ELSEWHERE && !chunks.bad.has(num) && chunks.identity(num)!.isNeeded
    )
  }

  /** The chunks to post, in order: small files, then requests and large files, then versions that have been replaced. */
  async due(posted: ReadonlySet<number>): Promise<Due> {
    const {
      chunks,
      replica: { tree },
    } = this.#host
    const [small, large]: number[][] = [[], []]
    const [left, sizes, pause] = [new Set<number>(), new Map<number, number>(), slicer()]
    for (const [num, ino] of this.#chunks) {
      if (posted.has(num)) continue
      await pause()
      if (!this.#isHere(num)) continue
      if (ino === REQUESTED) (chunks.placeOf(num)!.len < SMALL_CHUNK_BYTES ? small : large).push(num)
      else {
        left.add(num)
        for (const one of [ino, ...(tree.rows.conflictsOf(ino) ?? [])]) sizes.set(one, tree.get(one)?.size ?? 0)
      }
    }
    // Files of about the same size stay in the order of the log, which is also that of the disk.
    const rank = (size: number): number => Math.floor(Math.log2(Math.max(size, SMALL_CHUNK_BYTES)))
    for (const [ino, size] of [...sizes].sort(([, a], [, b]) => rank(a) - rank(b))) {
      const file = tree.get(ino)
      for await (const { chunk } of file?.nlink ? extentsOf(tree, file) : [])
        if (left.delete(chunk)) (size <= SMALL_FILE_BYTES.value ? small : large).push(chunk)
      await pause()
    }
    return { small, large: [...large, ...left] }
  }
}
