/** The open files of a mount, by the kernel's handle numbers, and whether each bypasses the page cache. */
import type { OpenFile } from '../lib/file/file.js'

export interface Handle {
  file: OpenFile
  mayWrite: boolean
  /** The file was opened with O_APPEND. */
  appends: boolean
  /** Reads and writes bypass the kernel's page cache. */
  isDirect: boolean
}

export class OpenHandles {
  /** Indexed by handle number. A Map would be rehashed repeatedly as files are opened and closed. */
  readonly #handles: (Handle | undefined)[] = [undefined]
  readonly #free: number[] = []

  get all(): number[] {
    return this.#handles.flatMap((handle, fh) => (handle ? [fh] : []))
  }

  file(fh: number): OpenFile | undefined {
    return this.#handles[fh]?.file
  }

  mayWrite(fh: number): boolean {
    return this.#handles[fh]?.mayWrite === true
  }

  isDirect(fh: number): boolean {
    return this.#handles[fh]?.isDirect === true
  }

  /** Returns the number of the handle. */
  open(handle: Handle): number {
    const fh = this.#free.pop() ?? this.#handles.length
    this.#handles[fh] = handle
    return fh
  }

  /** Keeps these numbers, which are in ascending order, for `restore`. Call it before the first `open`. */
  reserve(numbers: readonly number[]): void {
    for (const fh of numbers) {
      while (this.#handles.length < fh) this.#free.push(this.#handles.push(undefined) - 1)
      this.#handles.push(undefined)
    }
  }

  restore(fh: number, handle: Handle): void {
    this.#handles[fh] = handle
  }

  release(fh: number): Handle | undefined {
    const handle = this.#handles[fh]
    if (!handle) return undefined
    this.#handles[fh] = undefined
    this.#free.push(fh)
    return handle
  }
}
