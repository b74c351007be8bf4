/** The open files of a mount, by the numbers that the kernel has for them, and which of them bypass its cache. */
import type { OpenFile } from '../lib/file/file.js'

export interface Handle {
  file: OpenFile
  mayWrite: boolean
  /** It was opened with O_APPEND. */
  appends: boolean
  /** Its bytes do not go through the kernel's cache. */
  isDirect: boolean
}

export class OpenHandles {
  /** By number. A map would be built anew again and again, as files are opened and closed. */
  readonly #handles: (Handle | undefined)[] = [undefined]
  readonly #free: number[] = []

  get all(): number[] {
    return this.#handles.flatMap((handle, fh) => (handle ? [fh] : []))
  }

  file(fh: number): OpenFile | undefined {
    return this.#handles[fh]?.file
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

  release(fh: number): Handle | undefined {
    const handle = this.#handles[fh]
    if (!handle) return undefined
    this.#handles[fh] = undefined
    this.#free.push(fh)
    return handle
  }
}
