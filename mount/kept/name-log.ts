/**
 * The names about which the kernel's cache may be wrong if the daemon dies now. The kernel cannot be told to check all
 * of its names: FUSE_NOTIFY_INC_EPOCH drops them, which breaks getcwd(3) and detaches the mounts inside the drive.
 *
 * The region has the length of the text, and the text: names as KernelNotifier writes them, each followed by a zero byte.
 */
import type { Region } from './shared-memory.js'

const LENGTH_BYTES = 4
const MIN_BYTES = 16_384

export class NameLog {
  readonly #region: Region
  #bytes!: Buffer
  /** Updated with a single store, after the text. */
  #length!: Uint32Array

  constructor(region: Region) {
    this.#region = region
    this.#use(region.memory ?? region.replace(MIN_BYTES))
  }

  get bytes(): number {
    return this.#length[0]
  }

  all(): string[] {
    return [...new Set(this.#bytes.toString('latin1', 0, this.bytes).split('\0').slice(0, -1))]
  }

  add(at: string): void {
    const end = this.bytes + at.length + 1
    if (end > this.#bytes.length) {
      const before = new Uint8Array(this.#region.memory!)
      this.#use(this.#region.replace(2 * before.length, (memory) => new Uint8Array(memory).set(before)))
    }
    this.#bytes.write(`${at}\0`, this.bytes, 'latin1')
    this.#length[0] = end
  }

  clear(): void {
    if (this.#bytes.length > MIN_BYTES) this.#use(this.#region.replace(MIN_BYTES))
    else this.#length[0] = 0
  }

  #use(memory: ArrayBuffer): void {
    this.#length = new Uint32Array(memory, 0, 1)
    this.#bytes = Buffer.from(memory, LENGTH_BYTES)
  }
}
