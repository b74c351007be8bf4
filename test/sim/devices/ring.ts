/** The file of a simulated intent ring. A kill keeps it, and a power cut leaves each page as it was at some earlier time. */
import type { RingFile } from '../../../lib/log/intents/ring-file.js'

const PAGE_BYTES = 4096

export class SimRing {
  /** Writes fail, as on a full copy-on-write file system. */
  isFull = false
  #cached = Buffer.alloc(0)
  #onDisk = Buffer.alloc(0)

  /** For one session. */
  open(): RingFile {
    let isClosed = false
    const size = (): number => this.#cached.length
    return {
      get size() {
        return size()
      },
      mapping: undefined,
      addon: undefined,
      read: (at, length) => Buffer.from(this.#cached.subarray(at, at + length)),
      write: (at, bytes) => {
        if (!isClosed) bytes.copy(this.#cached, at, 0, this.isFull ? bytes.length >> 1 : bytes.length)
        return !isClosed && !this.isFull
      },
      resize: (bytes) => {
        if (isClosed || (this.isFull && bytes > size())) return false
        this.#cached = Buffer.concat([this.#cached], bytes)
        return true
      },
      close: () => void (isClosed = true),
    }
  }

  /** The kernel writes some or all of the pages to the disk. */
  writeBack(random: () => number): void {
    const share = random() < 0.5 ? 1 : random()
    if (random() < share) this.#onDisk = Buffer.concat([this.#onDisk], this.#cached.length)
    for (let at = 0; at < Math.min(this.#onDisk.length, this.#cached.length); at += PAGE_BYTES)
      if (random() < share) this.#cached.copy(this.#onDisk, at, at, at + PAGE_BYTES)
  }

  cut(): void {
    this.#cached = Buffer.from(this.#onDisk)
  }
}
