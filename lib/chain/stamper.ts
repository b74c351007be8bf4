/**
 * Writes stamps of files to the log. A stamp is a salted hash of a file's content, which can later prove that the
 * content existed (proof.ts). A file is stamped once it has been idle for a moment. Hashing takes at most 10% of the
 * time, and 4% while programs keep the main thread busy.
 */
import blake from '@napi-rs/blake-hash'
import { turn, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import type { DriveKeys } from '../keys/derive.js'
import { INO_HIGH } from '../log/ops.js'
import type { ChainEngine } from '../order/chain/engine.js'
import { stampOf } from '../order/chain/stamps.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { treeSealer } from '../tree/sealer.js'
import type { TreeSealer } from '../tree/tree.js'
import { Alarm } from '../util/alarm.js'

const REST_MS = 1000
const LOOK_MS = 1000
/** Longest delay of a stamp while programs keep changing the drive. */
const MAX_WAIT_MS = 30_000
/** After hashing, the stamper pauses for this multiple of the time that it took. */
const REST_TIMES = 9
const BUSY_REST_TIMES = 24
/** The event loop utilization above which the main thread counts as busy. */
const BUSY = 0.5
/** Larger files are stamped only when a proof is requested. */
const MAX_BYTES = 64 << 20
const PIECE_BYTES = 1 << 20
/** Limit on the files that wait for a stamp. Further files are skipped. */
const MAX_WAITING = 100_000
const PURPOSE = Buffer.from('dfs stamp')

export interface StamperHost {
  readonly timers: Timers
  readonly keys: DriveKeys
  readonly replica: Replica
  readonly files: Pick<Files, 'find' | 'flush'>
  readonly reader: Pick<ReadEngine, 'read'>
}

export interface Content {
  size: number
  hash: Buffer
  version: number
}

export class Stamper {
  readonly #p: StamperHost
  readonly #engine: ChainEngine
  readonly #sealer: Pick<TreeSealer, 'xattrKey'>
  /** The time of the last write, by inode. */
  readonly #waiting = new Map<number, number>()
  readonly #ticker: Alarm
  #working: Promise<void> | undefined
  #endRest: () => void = () => {}
  /** The time of the last change by any program. */
  #changedMs = 0
  #isClosed = false

  constructor(host: StamperHost, engine: ChainEngine) {
    this.#p = host
    this.#engine = engine
    this.#sealer = treeSealer(host.keys)
    engine.submitted.on((op) => {
      if (op.type === 'stamp' || op.type === 'block') return
      this.#changedMs = host.timers.nowMs()
      if (op.type !== 'content' || this.#waiting.size >= MAX_WAITING) return
      // Keep the map ordered by the time of the last write.
      this.#waiting.delete(op.ino)
      this.#waiting.set(op.ino, this.#changedMs)
    })
    this.#ticker = new Alarm(host.timers).every(LOOK_MS, () => {
      if (this.#waiting.size > 0) {
        this.#working ??= this.#run()
          .catch((e: Error) => {
            if (!host.replica.journal.stopped) process.emitWarning(`cannot stamp files: ${e.message}`)
          })
          .finally(() => {
            this.#working = undefined
          })
      }
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    this.#endRest()
    await this.#working
  }

  async #run(): Promise<void> {
    const {
      timers,
      replica: { tree, journal },
    } = this.#p
    for (const [ino, writtenMs] of this.#waiting) {
      const nowMs = timers.nowMs()
      if (this.#isClosed || journal.stopped || this.#engine.isHeld) return
      if (nowMs - writtenMs < REST_MS) return
      if (nowMs - this.#changedMs < REST_MS && nowMs - writtenMs < MAX_WAIT_MS) return
      this.#waiting.delete(ino)
      const inode = tree.get(ino)
      if (!inode?.isFile || inode.nlink === 0 || inode.size > MAX_BYTES || this.#p.files.find(ino)?.isDirty) continue
      const content = await this.hash(inode).catch(() => undefined)
      if (content && !this.#isClosed && !journal.stopped && !this.#engine.isHeld) this.#say(inode, content)
      const tookMs = timers.nowMs() - nowMs
      const before = performance.eventLoopUtilization()
      await this.#rest(tookMs * REST_TIMES)
      const { utilization } = performance.eventLoopUtilization(before)
      if (utilization > BUSY) await this.#rest(tookMs * (BUSY_REST_TIMES - REST_TIMES))
    }
  }

  /** Sleeps for `ms`, or until `close` is called. */
  #rest(ms: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isClosed) return resolve()
      const cancel = this.#p.timers.after(ms, resolve)
      this.#endRest = () => {
        cancel()
        resolve()
      }
    })
  }

  /** Submits a stamp op, and returns its id. */
  #say(inode: Inode, { size, hash, version }: Content): number {
    const id = this.#p.replica.journal.newOpId()
    this.#engine.submitNow({
      type: 'stamp',
      ino: inode.ino,
      version,
      stamp: this.stamp(inode.ino, { size, hash, version }),
    })
    return id
  }

  /**
   * Stamps a file's current content on demand, for example a large file or one that another device wrote. Returns the
   * id of the op, and the content's hash.
   */
  async make(inode: Inode): Promise<{ id: number; content: Content }> {
    if (!this.#p.keys.canWrite) {
      throw fail(
        'EROFS',
        'the file has no stamp yet, and this device is read-only; create the proof on a device with the full key',
      )
    }
    const content = await this.hash(inode)
    return { id: this.#say(inode, content), content }
  }

  /** Throws EBUSY if the file changes while it is read. */
  async hash(inode: Inode): Promise<Content> {
    const { version, size } = inode
    const hasher = new blake.Blake3Hasher()
    for (let at = 0; at < size;) {
      for (const part of await this.#p.reader.read(inode, at, Math.min(PIECE_BYTES, size - at))) {
        hasher.update(part)
        at += part.length
      }
      if (size > PIECE_BYTES) await turn()
      if (inode.version !== version || inode.size !== size) {
        throw fail('EBUSY', 'the file changed while it was being read')
      }
    }
    return { size, hash: hasher.digestBuffer(), version }
  }

  /** All devices that can read the drive derive the same salt. */
  salt(ino: number, version: number): Buffer {
    const context = Buffer.concat([this.#idOf(ino), this.#idOf(version)])
    return Buffer.concat(
      [0, 1].map((half) => this.#sealer.xattrKey(context, Buffer.concat([PURPOSE, Buffer.from([half])]))),
    )
  }

  stamp(ino: number, { size, hash, version }: Content): Buffer {
    return stampOf({ salt: this.salt(ino, version), device: this.writerOf(version), size, hash })
  }

  /** The device that wrote a version. */
  writerOf(version: number): Buffer {
    return this.#p.replica.log.deviceOf(Math.floor(version / INO_HIGH))
  }

  #idOf(id: number): Buffer {
    const counter = Buffer.alloc(6)
    counter.writeUIntLE(id % INO_HIGH, 0, 6)
    return Buffer.concat([this.#p.replica.log.incarnationId(Math.floor(id / INO_HIGH)), counter])
  }
}
