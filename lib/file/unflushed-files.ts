/**
 * Answers the journal's questions about unflushed writes. The journal uses the answers to end log entries between
 * files, so that other devices get a new file together with its content.
 */
import type { Timers } from '../clock.js'
import { IDLE_MS } from '../log/in-making.js'
import type { PendingContent } from '../log/pending-content.js'
import { SMALL_FILE_BYTES } from './file.js'
import type { Files } from './files.js'
import type { FlushEngine } from './flush.js'
import type { NamedContent } from './named-content.js'

export interface UnflushedFilesHost {
  readonly files: Pick<Files, 'find' | 'flushAll' | 'appends'>
  readonly flusher: Pick<FlushEngine, 'inline' | 'submitWritten'>
  readonly named: Pick<NamedContent, 'isEmpty' | 'submit'>
  readonly timers: Pick<Timers, 'nowMs'>
}

export class UnflushedFiles implements PendingContent {
  readonly #p: UnflushedFilesHost

  constructor(host: UnflushedFilesHost) {
    this.#p = host
  }

  isBeingWritten(ino: number, sinceMs: number): boolean {
    const file = this.#p.files.find(ino)
    if (!file || file.error) return false
    if (file.flushes.length > 0) return true
    if (file.writers > 0) return this.#p.timers.nowMs() - Math.max(file.lastWrite, sinceMs) < IDLE_MS
    return file.isFresh && !file.isSmall
  }

  flush(ino: number): void {
    const file = this.#p.files.find(ino)
    if (!file?.isFresh || file.error || file.flushes.length > 0 || !file.isSmall) return
    try {
      this.#p.flusher.inline(file, SMALL_FILE_BYTES)
    } catch {
      /* The next sync of the file retries, and reports the error. */
    }
  }

  flushAll(): Promise<void> {
    return this.#p.files.flushAll()
  }
  get isOwed(): boolean {
    return !this.#p.named.isEmpty
  }
  get hasSyncedAppends(): boolean {
    return this.#p.files.appends?.file !== undefined
  }
  submitOwed(): void {
    this.#p.named.submit()
    this.#p.files.appends?.submit()
  }
  submitWritten(): Promise<void> | undefined {
    return this.#p.flusher.submitWritten()
  }
}
