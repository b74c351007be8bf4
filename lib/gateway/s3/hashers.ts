/** The checksum algorithms of S3. `Hashers` computes several of them in one pass over a body. */
import { createHash } from 'node:crypto'
import zlib from 'node:zlib'
import { Crc, isCrc } from './crc.js'

export const CHECKSUMS = ['crc32', 'crc32c', 'crc64nvme', 'sha1', 'sha256', 'sha512', 'md5'] as const
export type Checksum = (typeof CHECKSUMS)[number]
export type Algorithm = Checksum
export type Sums = Partial<Record<Algorithm, Buffer>>

interface Hasher {
  update(data: Uint8Array): unknown
  digest(): Buffer
}

export class Hashers {
  readonly #all: readonly (readonly [Algorithm, Hasher])[]

  constructor(algorithms: readonly Algorithm[]) {
    this.#all = algorithms.map((name) => [name, hasherFor(name)] as const)
  }

  update(data: Uint8Array): void {
    for (const [, hasher] of this.#all) hasher.update(data)
  }

  digest(): Sums {
    return Object.fromEntries(this.#all.map(([name, hasher]) => [name, hasher.digest()]))
  }
}

function hasherFor(name: Algorithm): Hasher {
  if (name === 'crc32') return new Crc32()
  return isCrc(name) ? new Crc(name) : createHash(name)
}

/** Uses zlib, which is many times faster than `Crc`. */
class Crc32 implements Hasher {
  #value = 0
  update(data: Uint8Array): void {
    this.#value = zlib.crc32(data, this.#value)
  }
  digest(): Buffer {
    const out = Buffer.alloc(4)
    out.writeUInt32BE(this.#value)
    return out
  }
}
