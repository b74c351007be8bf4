/**
 * What was read of objects, in blocks of BLOCK_BYTES, each a file with a checksum: whatever a crash or the disk does to one, it is fetched
 * again. The one not used for longest goes first.
 */
import blakeHash from '@napi-rs/blake-hash'
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

/** A request costs as much time as half a MiB on a fast line, and what lies beside a small file is often read next. */
export const BLOCK_BYTES = 512 << 10
const CHECK_BYTES = 16

export class BlockCache {
  readonly #dir: string
  /** Names of the files, the least recently used first, and their bytes. */
  readonly #blocks = new Map<string, number>()
  /** On their way to the disk. */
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

  /** On the disk; of those of a former session the most that it can be. */
  get bytes(): number {
    return this.#bytes
  }

  /** Undefined: not there, or damaged. */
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

  /** A full disk is no fault: then it is not kept. */
  async put(object: string, block: number, data: Buffer): Promise<void> {
    const name = nameOf(object, block)
    if (this.#blocks.has(name)) return
    this.#note(name, data.length + CHECK_BYTES)
    this.#writing.set(name, data)
    await writeFile(join(this.#dir, name), [data, checksum(data)], { mode: 0o600 }).catch(() => this.#drop(name))
    this.#writing.delete(name)
    // It was dropped while it was written.
    if (!this.#blocks.has(name)) await rm(join(this.#dir, name), { force: true }).catch(() => {})
  }

  /** Nothing reads the object any more. */
  forget(object: string, objectBytes: number): void {
    for (let block = 0; block * BLOCK_BYTES < objectBytes; block++)
      if (this.#blocks.has(nameOf(object, block))) this.#drop(nameOf(object, block))
  }

  /** Removes the one that was not used for longest; false: there is none. */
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

/** The last part of an object's name is as good as unique. */
function nameOf(object: string, block: number): string {
  return `${object.slice(object.lastIndexOf('/') + 1)}-${block}`
}

function checksum(data: Buffer): Buffer {
  return blakeHash.blake3(data).subarray(0, CHECK_BYTES)
}
