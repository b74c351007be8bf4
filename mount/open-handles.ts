/** The open files of a mount, by the numbers that the kernel has for them, and which of them pass its cache by. */
import type { OpenFile } from '../lib/file/file.js'

const O_WRONLY = 1, O_ACCMODE = 3

interface Handle {
  file: OpenFile
  /** `file.mountReads` when it was opened. */
  reads: number
  mayWrite: boolean
  /** Its bytes do not go through the kernel's cache: they are appended, or fill a file that was empty. */
  direct: 'appends' | 'fills' | undefined
}

export class OpenHandles {
  /** By number. A map would be built anew again and again, as files are opened and closed. */
  readonly #handles: (Handle | undefined)[] = [undefined]
  readonly #free: number[] = []

  get all(): number[] { return this.#handles.flatMap((handle, fh) => (handle ? [fh] : [])) }

  file(fh: number): OpenFile | undefined { return this.#handles[fh]?.file }

  isDirect(fh: number): boolean { return this.#handles[fh]?.direct !== undefined }

  /**
   * `flags`: of open(2). `appends`: it is to append past the kernel's cache. `isEmpty`: the file is. To fill the cache's pages costs more than all
   * that dfs does with the bytes. So what is written to an empty file by a handle that cannot read passes the cache by; a reader who comes
   * next fills it.
   */
  open(file: OpenFile, flags: number, appends: boolean, isEmpty: boolean): { fh: number; directIo: boolean } {
    const fh = this.#free.pop() ?? this.#handles.length
    const fills = !appends && isEmpty && file.opens === 1 && (flags & O_ACCMODE) === O_WRONLY
    this.#handles[fh] = { file, reads: file.mountReads, mayWrite: (flags & O_ACCMODE) !== 0, direct: appends ? 'appends' : fills ? 'fills' : undefined }
    return { fh, directIo: appends || fills }
  }

  release(fh: number): Handle | undefined {
    const handle = this.#handles[fh]
    if (!handle) return undefined
    this.#handles[fh] = undefined
    this.#free.push(fh)
    return handle
  }

  /** A READ came by `fh`: from here on the cache has pages of its file. */
  read(fh: number): void {
    const handle = this.#handles[fh]
    if (handle) handle.file.mountReads++
  }

  /** Whether what is written by `fh` has to be taken out of the cache. */
  isReadBeside(fh: number): boolean {
    const handle = this.#handles[fh]
    return handle?.direct === 'fills' && handle.file.mountReads !== handle.reads
  }
}
