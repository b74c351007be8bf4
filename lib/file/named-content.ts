/**
 * A new name never appears without the data that its file had. On a drive with one device, only a crash could reveal a
 * violation. So link and rename do not wait for a small file: the workers flush it together with others. Data that is
 * still unflushed when the name is about to be committed, or written to the redo file, is sealed synchronously.
 *
 * Invariant: such a file does not change until the tree has all of its data. So either all of that data is fresh, or a
 * single flush has taken all of it.
 */
import { knob } from '../knobs.js'
import type { Space } from '../store/space.js'
import type { OpenFile } from './file.js'
import type { NamedFiles } from './files.js'
import type { FlushEngine } from './flush.js'

/** Limits on the data that a commit may have to seal, which takes about 20 ms. */
const MAX_FILES = knob('named-content.MAX_FILES', 512)
const MAX_BYTES = 4 << 20

export interface NamedContentHost {
  readonly flusher: Pick<FlushEngine, 'overtake'>
  readonly space: Pick<Space, 'isLow'>
  readonly engine: { readonly isShared: boolean }
  readonly replica: { readonly history: { isOn(): boolean } }
}

export class NamedContent implements NamedFiles {
  readonly #p: NamedContentHost
  /** The files, each with its number of unflushed bytes. */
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
    if (this.#files.size >= MAX_FILES.value || this.#bytes + bytes > MAX_BYTES) return false
    // Other devices and the history would expose the order of the ops.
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

  /** Brings the data of all these files into the tree. */
  submit(): void {
    for (const file of this.#files.keys()) this.changes(file)
  }
}
