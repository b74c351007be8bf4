/**
 * A new name is never there without the data that its file had. On a drive with one device only a crash could show the difference. So
 * link and rename do not wait for a small file: the workers flush it with others. Whatever is still missing when the name is
 * about to be committed, or written to the redo file, is sealed on the spot.
 *
 * Invariant: such a file does not change until the tree has all of it. So it is fresh as a whole, or one flush has taken all of it.
 */
import type { Space } from '../store/space.js'
import type { OpenFile } from './file.js'
import type { NamedFiles } from './files.js'
import type { FlushEngine } from './flush.js'

/** What a commit may have to seal: some 20 ms. */
const MAX_FILES = 512
const MAX_BYTES = 4 << 20

export interface NamedContentHost {
  readonly flusher: Pick<FlushEngine, 'overtake'>
  readonly space: Pick<Space, 'isLow'>
  readonly engine: { readonly isShared: boolean }
  readonly replica: { readonly history: { isOn(): boolean } }
}

export class NamedContent implements NamedFiles {
  readonly #p: NamedContentHost
  /** With their unflushed bytes. */
  readonly #files = new Map<OpenFile, number>()
  #bytes = 0

  constructor(host: NamedContentHost) {
    this.#p = host
  }

  get isEmpty(): boolean {
    return this.#files.size === 0
  }

  mayFollow(file: OpenFile, limitBytes: number): boolean {
    const { engine, replica, space } = this.#p
    if (this.#files.has(file)) return true
    const bytes = file.dirty.freshBytes
    if (file.flushes.length > 0 || file.error || bytes > limitBytes) return false
    if (this.#files.size >= MAX_FILES || this.#bytes + bytes > MAX_BYTES) return false
    // Other devices, and a history, would see the order of the ops.
    if (engine.isShared || replica.history.isOn() || space.isLow) return false
    this.#files.set(file, bytes)
    this.#bytes += bytes
    return true
  }

  changes(file: OpenFile): void {
    if (this.#files.size === 0 || !this.#files.has(file)) return
    this.#p.flusher.overtake(file)
    this.forget(file)
  }

  forget(file: OpenFile): void {
    const bytes = this.#files.size > 0 ? this.#files.get(file) : undefined
    if (bytes === undefined) return
    this.#files.delete(file)
    this.#bytes -= bytes
  }

  /** Brings all of them into the tree. */
  submit(): void {
    for (const file of this.#files.keys()) this.changes(file)
  }
}
