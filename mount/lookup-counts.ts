/**
 * How often the kernel was told of each inode, less what it has forgotten: an
 * unlinked inode lives until this is zero. An open-addressing table over typed
 * arrays: 12 bytes a slot, so that a million cached inodes cost some 24 MB.
 */
import type { Region } from './kept/shared-memory.js'

const MIN_SLOTS = 1024
const SLOT_BYTES = 12
/** A count stops here. The kernel forgets all lookups of an inode at once when it evicts the inode. */
const MAX_COUNT = 2 ** 32 - 1

export class HeldInodes {
  #keys = new Float64Array(0)
  #counts = new Uint32Array(0)
  #used = 0
  readonly #region: Region | undefined

  /**
   * With a `region`, the table outlives the process, and continues the one that is there. A kill at any point leaves
   * every inode in some slot, though perhaps in two, or not where a search would find it.
   */
  constructor(region?: Region) {
    this.#region = region
    if (region?.memory) this.#use(region.memory)
    this.#resize(Math.max(MIN_SLOTS, this.#keys.length))
  }

  all(): Float64Array {
    return this.#keys.filter((_, i) => this.#counts[i]! > 0)
  }

  get size(): number { return this.#used }

  has(ino: number): boolean {
    return this.#counts[this.#slot(ino)]! > 0
  }

  add(ino: number, count = 1): void {
    const i = this.#slot(ino)
    const before = this.#counts[i]!
    this.#keys[i] = ino
    this.#counts[i] = Math.min(before + count, MAX_COUNT)
    if (before > 0) return
    if (++this.#used * 2 > this.#keys.length) this.#resize(this.#keys.length * 2)
  }

  /** True: the kernel no longer knows it. */
  drop(ino: number, count: number): boolean {
    const i = this.#slot(ino)
    const now = this.#counts[i]!
    if (now === 0) return false
    if (now > count) {
      this.#counts[i] = now - count
      return false
    }
    this.#remove(i)
    this.#used--
    if (this.#keys.length > MIN_SLOTS && this.#used * 8 < this.#keys.length) this.#resize(this.#keys.length / 2)
    return true
  }

  #slot(ino: number): number {
    const mask = this.#keys.length - 1
    let i = hash(ino) & mask
    while (this.#counts[i]! > 0 && this.#keys[i] !== ino) i = (i + 1) & mask
    return i
  }

  /** Moves later members of the run back, so that no look-up stops short. */
  #remove(hole: number): void {
    const mask = this.#keys.length - 1
    this.#counts[hole] = 0
    for (let i = (hole + 1) & mask; this.#counts[i]! > 0; i = (i + 1) & mask) {
      const home = hash(this.#keys[i]!) & mask
      if (((i - home) & mask) < ((i - hole) & mask)) continue
      this.#keys[hole] = this.#keys[i]!
      this.#counts[hole] = this.#counts[i]!
      this.#counts[i] = 0
      hole = i
    }
  }

  #resize(slots: number): void {
    const keys = this.#keys
    const counts = this.#counts
    const fill = (memory: ArrayBuffer) => {
      this.#use(memory)
      this.#used = 0
      for (let i = 0; i < keys.length; i++) {
        if (counts[i] === 0) continue
        const at = this.#slot(keys[i]!)
        if (this.#counts[at] === 0) this.#used++
        this.#keys[at] = keys[i]!
        this.#counts[at] = counts[i]!
      }
    }
    if (this.#region) this.#region.replace(slots * SLOT_BYTES, fill)
    else fill(new ArrayBuffer(slots * SLOT_BYTES))
  }

  #use(memory: ArrayBuffer): void {
    const slots = memory.byteLength / SLOT_BYTES
    this.#keys = new Float64Array(memory, 0, slots)
    this.#counts = new Uint32Array(memory, this.#keys.byteLength, slots)
  }
}

function hash(ino: number): number {
  return Math.imul((ino | 0) ^ Math.imul(Math.floor(ino / 4294967296), 0x85ebca6b), 0x9e3779b1) >>> 8
}
