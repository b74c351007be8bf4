/** Puts the changes to files into the intent ring (lib/log/intents/), or gets them into an op before their reply. */
import type { Time, Timers } from '../clock.js'
import type { Intents } from '../log/intents/intents.js'
import type { FileChange } from '../log/intents/records.js'
import type { Journal } from '../log/journal.js'
import { NEVER_LINKED, type Inode } from '../tree/inode.js'
import type { OpenFile } from './file.js'

/** Up to this many bytes that the ring cannot take become an op without waiting for the disk. */
const INLINE_BYTES = 32 << 10
/** A longer write takes several records. An append must stay in one. */
const PART_BYTES = 2 << 20
/** To make room, the changes beyond this share of the ring are flushed. */
const OLD_SHARE = 0.25

export interface RecordedChangesHost {
  /** The part of Files that this module uses. */
  readonly files: {
    find(ino: number): OpenFile | undefined
    flushSmall(file: OpenFile, limitBytes: number): Promise<void> | undefined
    flushSoon(files: OpenFile[]): void
    flushAll(): Promise<void>
  }
  readonly journal: Pick<Journal, 'intents' | 'touched' | 'end' | 'stopped'>
  readonly timers: Pick<Timers, 'soon'>
  /** Whether a flush of this file does more than change it, so that a replay of its writes would not be the same. */
  readonly isSpecial: (inode: Inode) => boolean
}

export class RecordedChanges {
  readonly intents: Intents
  /** Set while a change from before a crash is being repeated. It has a record already. */
  replaying: { time: Time; done(): void } | undefined
  readonly #host: RecordedChangesHost
  #isMakingRoom = false

  constructor(host: RecordedChangesHost) {
    this.#host = host
    this.intents = host.journal.intents
    this.intents.filling.on(() => this.#makeRoomSoon())
  }

  /** Returns whether the change may be answered. Otherwise the reply must wait for `flush`. */
  record(file: OpenFile, kind: FileChange['kind'], time: Time, from = 0, to = 0, data?: Uint8Array): boolean {
    if (this.replaying) this.replaying.done()
    if (this.replaying || !this.intents.isOn) return true
    const { inode } = file
    if (this.#host.isSpecial(inode)) return false
    // A file that has never had a name ends with the process, unless a mount keeps it open.
    if (inode.flags & NEVER_LINKED && !file.isKept) return true
    const isClosed = kind === 'close' || file.writers === 0
    const put = (at: number, part: Uint8Array | undefined): boolean =>
      this.intents.recordChange(inode.ino, { kind, time, from: from + at, to, isClosed, data: part })
    if (kind !== 'write' || data!.length <= PART_BYTES) return put(0, data)
    // A flush in its place would move the boundaries of chunks, and equal files would no longer share them.
    for (let at = 0; at < data!.length; at += PART_BYTES)
      if (!put(at, data!.subarray(at, at + PART_BYTES))) return false
    return true
  }

  /** As `record`, for an event that matters only to the replay of the file's other changes. */
  recordEvent(file: OpenFile | undefined, kind: 'date' | 'close', time: Time): boolean {
    return !file || !this.intents.changes.has(file.inode.ino) || this.record(file, kind, time)
  }

  /** Makes all changes to the file safe without records of their own. Returns undefined if that is done. */
  flush(file: OpenFile): Promise<void> | undefined {
    const flushed = this.#host.files.flushSmall(file, INLINE_BYTES)
    if (flushed) return flushed.then(() => this.intents.secureAll())
    this.intents.secureAll()
    return undefined
  }

  /** The disk is full. Resolves with whether the ring has given space back. Undefined if it has none to give. */
  shrinkRing(): Promise<boolean> | undefined {
    const { files, journal } = this.#host
    if (!this.intents.isGrown) return undefined
    const shrink = (): boolean => {
      journal.touched('derived')
      journal.end()
      this.intents.shrink()
      return !this.intents.isGrown
    }
    return files.flushAll().then(shrink, () => false)
  }

  #makeRoomSoon(): void {
    if (this.#isMakingRoom) return
    this.#isMakingRoom = true
    this.#host.timers.soon(() => {
      this.#makeRoom()
        // The journal has stopped, which every caller learns from it.
        .catch(() => {})
        .finally(() => (this.#isMakingRoom = false))
    })
  }

  async #makeRoom(): Promise<void> {
    const { files, journal } = this.#host
    if (journal.stopped) return
    const old = [...this.intents.changes.all]
      .filter(({ from }) => this.intents.isOlderThan(from, OLD_SHARE))
      .flatMap(({ ino }) => files.find(ino) ?? [])
    // While such a file cannot be stored, a commit would free nothing.
    if (old.some((file) => file.error && file.flushes.length === 0)) return
    files.flushSoon(old.filter((file) => file.flushes.length === 0))
    await Promise.all(old.flatMap((file) => file.flushes[0]?.done ?? []))
    journal.touched('derived')
    journal.end()
  }
}
