/**
 * An LRU cache of object data, in blocks of BLOCK_BYTES. Each block is a file with a checksum, so a block that a crash
 * or the disk has damaged is fetched again.
 */
import blakeHash from '@napi-rs/blake-hash'
import { readdirSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { mkdirSync, rm, rmSync, writeFile } from '../../util/store-fs.js'

/** On a fast line a request takes as long as half a MiB of data, and a small file's neighbours are often read next. */
export const BLOCK_BYTES = 512 << 10
const CHECK_BYTES = 16

export class BlockCache {
  readonly #dir: string
  /** File sizes by name, least recently used first. */
  readonly #blocks = new Map<string, number>()
  /** Blocks that are being written to disk. */
  readonly #writing = new Map<string, Buffer>()
  #bytes = 0

  constructor(dir: string) {
    this.#dir = dir
    mkdirSync(dir, { recursive: true, mode: 0o700 })
    for (const name of readdirSync(dir)) {
      if (/^[0-9a-f]{32}-\d+$/.test(name)) this.#note(name, BLOCK_BYTES + CHECK_BYTES)
      else rmSync(join(dir, name), { force: true, recursive: true })
    }
  }

  /** Disk usage. Blocks from an earlier run are counted at the maximum size. */
  get bytes(): number {
    return this.#bytes
  }

  /** Returns undefined if the block is absent or damaged. */
  async get(object: string, block: number): Promise<Buffer | undefined> {
    const name = nameOf(object, block)
    const bytes = this.#blocks.get(name)
    if (bytes === undefined) return undefined
    this.#forget(name)
    this.#note(name, bytes)
    const written = this.#writing.get(name)
    if (written) return written
    const file = await readFile(join(this.#dir, name)).catch(() => undefined)
    const data = file?.subarray(0, -CHECK_BYTES)
    if (data && checksum(data).equals(file!.subarray(-CHECK_BYTES))) return data
    this.#drop(name)
    return undefined
  }

  /** A full disk is not an error: the block is simply not cached. */
  async put(object: string, block: number, data: Buffer): Promise<void> {
    const name = nameOf(object, block)
    if (this.#blocks.has(name)) return
    this.#note(name, data.length + CHECK_BYTES)
    this.#writing.set(name, data)
    await writeFile(join(this.#dir, name), [data, checksum(data)], { mode: 0o600 }).catch(() => this.#drop(name))
    this.#writing.delete(name)
    // The block was dropped during the write.
    if (!this.#blocks.has(name)) await rm(join(this.#dir, name), { force: true }).catch(() => {})
  }

  /** Drops all blocks of an object that is no longer read. */
  forget(object: string, objectBytes: number): void {
    for (let block = 0; block * BLOCK_BYTES < objectBytes; block++)
      if (this.#blocks.has(nameOf(object, block))) this.#drop(nameOf(object, block))
  }

  /** Removes the least recently used block. Returns false if the cache is empty. */
  dropOldest(): boolean {
    const [name] = this.#blocks.keys()
    if (name === undefined) return false
    this.#drop(name)
    return true
  }

  #note(name: string, bytes: number): void {
    this.#blocks.set(name, bytes)
    this.#bytes += bytes
  }

  #forget(name: string): void {
    this.#bytes -= this.#blocks.get(name) ?? 0
    this.#blocks.delete(name)
  }

  #drop(name: string): void {
    this.#forget(name)
    void rm(join(this.#dir, name), { force: true }).catch(() => {})
  }
}

/** The last part of an object's name is unique in practice. */
function nameOf(object: string, block: number): string {
  return `${object.slice(object.lastIndexOf('/') + 1)}-${block}`
}

function checksum(data: Buffer): Buffer {
  return blakeHash.blake3(data).subarray(0, CHECK_BYTES)
}
