/**
 * Shared memory in blocks that begin on a page and are used again. Direct I/O
 * (O_DIRECT) asks for the first, and the second saves a page fault each 4 KiB.
 *
 * All blocks lie in one WebAssembly memory: the one kind of memory of JavaScript
 * that threads share and that begins on a page. Pages which nobody has touched
 * take no room, so a block may be larger than what is mostly put into it.
 */

import { addon } from './addon.js'
import { IdleMemory } from './idle-memory.js'

/** Offset, length and memory of direct I/O are multiples of this: the page size, and no disk has larger sectors. */
export const PAGE_BYTES = 4096

/** Of @types/node, which leaves WebAssembly to the DOM's types. */
declare const WebAssembly: {
  Memory: new (limits: { initial: number; maximum: number; shared: true }) => { buffer: SharedArrayBuffer }
}
const WASM_PAGE_BYTES = 65536

/** Of x64, and of arm64 with pages of 4 KiB. */
const HUGE_PAGE_BYTES = 2 << 20

/** Where the first one begins, if there are any. */
function hugePages(memory: Buffer): number {
  try {
    return Math.max(0, (addon() as { useHugePages(bytes: Buffer): number }).useHugePages(memory))
  } catch {
    return 0
  }
}

/** `n` rounded up to whole pages. */
export function pageEnd(n: number): number {
  return Math.ceil(n / PAGE_BYTES) * PAGE_BYTES
}

/**
 * `target[at...] = source`, all of it. set() and copy() go by words, or single bytes, as soon as one of the two is shared
 * memory (each of them as one atomic access), which takes many times as long; fill() of as many bytes does not.
 */
export function copyInto(target: Buffer, at: number, source: Uint8Array): void {
  if (source.length > 0) target.fill(source, at, at + source.length)
}

export interface Block {
  readonly memory: SharedArrayBuffer
  /** Where the block begins in `memory`; a page boundary. */
  readonly start: number
  readonly bytes: Buffer
}

export class BlockPool {
  readonly blockBytes: number
  readonly #count: number
  /** The block given back last goes out first: its pages are there. */
  #free: Block[] | undefined
  readonly #idle = new IdleMemory(() => (this.#free ?? []).map(({ bytes }) => bytes))

  /** Memory is asked for with the first block. */
  constructor(blockBytes: number, count: number) {
    this.blockBytes = pageEnd(blockBytes)
    this.#count = count
  }

  /** Undefined when all are out, or the system gives no such memory: the caller makes do with other memory. */
  take(): Block | undefined {
    const block = (this.#free ??= this.#make()).pop()
    this.#idle.used(this.#free.length)
    return block
  }

  release(block: Block): void {
    if (this.#free!.includes(block)) throw new Error('invariant: block released twice')
    this.#idle.used(this.#free!.length)
    this.#free!.push(block)
  }

  #make(): Block[] {
    const pages = Math.ceil((this.blockBytes * this.#count + HUGE_PAGE_BYTES) / WASM_PAGE_BYTES)
    let memory: SharedArrayBuffer
    try {
      memory = new WebAssembly.Memory({ initial: pages, maximum: pages, shared: true }).buffer
    } catch {
      // A bound on address space, say (ulimit -v).
      return []
    }
    const first = hugePages(Buffer.from(memory))
    return Array.from({ length: this.#count }, (_, i) => {
      const start = first + i * this.blockBytes
      return { memory, start, bytes: Buffer.from(memory, start, this.blockBytes) }
    }).reverse()
  }
}
