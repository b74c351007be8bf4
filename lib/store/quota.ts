/**
 * A quota is a smaller disk, which statfs does not show. dfs learns of it when a write fails although the disk has room,
 * and measures what is left by writing a file. From then on, it follows the changes that statfs reports.
 */
import { randomBytes } from 'node:crypto'
import { closeSync, fsyncSync, readdirSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { isFullError } from '../errors.js'
import { diskSize, type DiskSize } from '../util/disk-size.js'
import { open, openSync, rmSync } from '../util/store-fs.js'

const PROBE_NAME = 'quota-probe'
const PIECE_BYTES = 1 << 20
/** More than any one write. If this much fits, the failure had another cause. */
const FAILURE_PROBE_BYTES = 32 << 20
/** More than the margin and the reserves of any disk. */
const GROWTH_PROBE_BYTES = 256 << 20

export class Quota {
  readonly #dir: string
  readonly #probe: string
  /** `hiddenBytes` of the disk's free space cannot be used. */
  #known: { hiddenBytes: number; totalBytes: number } | undefined

  constructor(dir: string) {
    this.#dir = dir
    this.#probe = join(dir, PROBE_NAME)
    rmSync(this.#probe, { force: true })
  }

  get isKnown(): boolean {
    return this.#known !== undefined
  }

  /** The disk as the store can use it. */
  size(): DiskSize {
    const disk = diskSize(this.#dir)
    if (!this.#known) return disk
    const freeBytes = Math.max(0, disk.freeBytes - this.#known.hiddenBytes)
    return { ...disk, freeBytes, totalBytes: Math.max(freeBytes, this.#known.totalBytes) }
  }

  /** Call it after a write has found no room. Returns whether a quota was the cause. */
  measureAfterFailure(): boolean {
    if (diskSize(this.#dir).freeBytes < FAILURE_PROBE_BYTES * 2) return false
    let [fd, fitted] = [-1, 0]
    try {
      fd = openSync(this.#probe, 'w', 0o600)
      // Some file systems compress, and NFS reports the error only at a sync.
      for (const piece = randomBytes(PIECE_BYTES); fitted < FAILURE_PROBE_BYTES;) {
        const written = writeSync(fd, piece)
        fsyncSync(fd)
        fitted += written
      }
      return false
    } catch (error) {
      if (!isFullError(error)) return false
    } finally {
      rmSync(this.#probe, { force: true })
      if (fd >= 0) closeSync(fd)
    }
    this.#setRoom(fitted)
    return true
  }

  /** Finds the room that a raised quota gives, or that other users have only seemed to take. */
  async measureGrowth(isOver: () => boolean): Promise<void> {
    let fitted = 0
    try {
      await using file = await open(this.#probe, 'w', 0o600)
      for (const piece = randomBytes(PIECE_BYTES); fitted < GROWTH_PROBE_BYTES && !isOver();) {
        const { bytesWritten } = await file.write(piece)
        await file.sync()
        fitted += bytesWritten
      }
    } catch (error) {
      if (!isFullError(error)) throw error
    } finally {
      rmSync(this.#probe, { force: true })
    }
    if (fitted >= GROWTH_PROBE_BYTES) this.#known = undefined
    else if (!isOver()) this.#setRoom(fitted)
  }

  #setRoom(roomBytes: number): void {
    const names = readdirSync(this.#dir, { recursive: true, encoding: 'utf8' })
    const sizes = names.map((name) => statSync(join(this.#dir, name), { throwIfNoEntry: false })?.size ?? 0)
    const totalBytes = sizes.reduce((sum, bytes) => sum + bytes, roomBytes)
    this.#known = { hiddenBytes: diskSize(this.#dir).freeBytes - roomBytes, totalBytes }
  }
}
