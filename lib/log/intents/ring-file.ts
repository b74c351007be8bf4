/** The file `intents`. It is never synced: its purpose is to be in the page cache when the process dies. */
import { closeSync, constants, fstatSync, ftruncateSync, readSync, writeSync } from 'node:fs'
import { dirname } from 'node:path'
import { isFullError } from '../../errors.js'
import { ringAddon, type Mapping, type RingAddon } from '../../seal/intents.js'
import { overwritesInPlace } from '../../store/index/in-place.js'
import { openSync } from '../../util/store-fs.js'

export const INTENTS_FILE = 'intents'
/** The largest size of the file: twice the bytes that programs may have unflushed. */
export const MAX_RING_BYTES = 64 << 20

/** No method throws for lack of space. The simulator has its own implementation. */
export interface RingFile {
  readonly size: number
  /** If it is set, writing to the first `size` bytes of it cannot fail. */
  readonly mapping: Mapping | undefined
  /** Undefined if records are to be sealed without the addon. */
  readonly addon: RingAddon | undefined
  /** Returns fewer bytes at the end of the file. */
  read(at: number, length: number): Buffer
  /** Returns whether all bytes were written. */
  write(at: number, bytes: Buffer): boolean
  /** Returns whether the file has that size now. */
  resize(bytes: number): boolean
  /** May be called twice. */
  close(): void
}

export class DiskRingFile implements RingFile {
  size = 0
  mapping: Mapping | undefined
  readonly addon: RingAddon | undefined
  /** Negative if the file is closed, or could not be created. */
  #fd = -1

  /** `addon`: null does without it. */
  constructor(path: string, addon: RingAddon | null = ringAddon() ?? null) {
    this.addon = addon ?? undefined
    try {
      this.#fd = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600)
    } catch (error) {
      // A disk without free inodes. Every change is then committed before its reply.
      if (!isFullError(error)) throw error
      return
    }
    this.size = Math.min(fstatSync(this.#fd).size, MAX_RING_BYTES)
    // A mapped page that needs a new block raises SIGBUS on a full disk. A copy of the file may have holes.
    if (overwritesInPlace(dirname(path)) && this.#allocate(Math.max(this.size, 1)))
      this.mapping = this.addon!.mapFile(this.#fd, MAX_RING_BYTES)
  }

  read(at: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafe(length)
    return bytes.subarray(0, this.#fd < 0 ? 0 : readSync(this.#fd, bytes, 0, length, at))
  }

  write(at: number, bytes: Buffer): boolean {
    try {
      return writeSync(this.#fd, bytes, 0, bytes.length, at) === bytes.length
    } catch {
      return false
    }
  }

  resize(bytes: number): boolean {
    if (this.mapping && bytes > this.size && !this.#allocate(bytes)) {
      // ext4 keeps the blocks that it has found.
      this.#truncate(this.size)
      return false
    }
    if (!this.#truncate(bytes)) return false
    this.size = bytes
    return true
  }

  #allocate(bytes: number): boolean {
    return this.addon?.fallocate(this.#fd, 0, 0, bytes) === 0
  }

  #truncate(bytes: number): boolean {
    try {
      ftruncateSync(this.#fd, bytes)
      return true
    } catch {
      return false
    }
  }

  close(): void {
    if (this.mapping) this.addon!.unmapFile(this.mapping)
    if (this.#fd >= 0) closeSync(this.#fd)
    this.mapping = undefined
    this.#fd = -1
    this.size = 0
  }
}
