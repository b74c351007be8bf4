/** The CRCs that S3 clients send, all reflected: CRC-32C (RFC 3720, B.4), CRC-64/NVME and CRC-32. */

const TABLE_SIZE = 256
/** Slicing-by-8: each step processes eight bytes. */
const SLICES = 8

/** Lookup tables, split into 32-bit halves. `high` is all zeros for a 32-bit CRC. */
class Tables {
  readonly low = new Int32Array(SLICES * TABLE_SIZE)
  readonly high = new Int32Array(SLICES * TABLE_SIZE)

  constructor(polynomial: bigint) {
    for (let i = 0; i < TABLE_SIZE; i++) {
      let value = BigInt(i)
      for (let bit = 0; bit < 8; bit++) value = value & 1n ? (value >> 1n) ^ polynomial : value >> 1n
      this.#put(i, value)
    }
    for (let i = TABLE_SIZE; i < this.low.length; i++) {
      const before = this.#get(i - TABLE_SIZE)
      this.#put(i, (before >> 8n) ^ this.#get(Number(before & 0xffn)))
    }
  }

  #put(i: number, value: bigint): void {
    this.low[i] = Number(value & 0xffffffffn)
    this.high[i] = Number(value >> 32n)
  }

  #get(i: number): bigint {
    return (BigInt(this.high[i] >>> 0) << 32n) | BigInt(this.low[i] >>> 0)
  }
}

const KINDS = {
  crc32: { bytes: 4, polynomial: 0xedb88320n },
  crc32c: { bytes: 4, polynomial: 0x82f63b78n },
  crc64nvme: { bytes: 8, polynomial: 0x9a6c9329ac4bc9b5n },
} as const
const tables = new Map<string, Tables>()

export class Crc {
  readonly #tables: Tables
  readonly #bytes: number
  #low = -1
  #high: number

  constructor(kind: keyof typeof KINDS) {
    const { bytes, polynomial } = KINDS[kind]
    this.#bytes = bytes
    this.#high = bytes === 8 ? -1 : 0
    const known = tables.get(kind) ?? new Tables(polynomial)
    tables.set(kind, known)
    this.#tables = known
  }

  update(data: Uint8Array): void {
    const { low: L, high: H } = this.#tables
    let low = this.#low
    let high = this.#high
    let i = 0
    for (const end = data.length - 7; i < end; i += 8) {
      const a = low ^ (data[i] | (data[i + 1] << 8) | (data[i + 2] << 16) | (data[i + 3] << 24))
      const b = high ^ (data[i + 4] | (data[i + 5] << 8) | (data[i + 6] << 16) | (data[i + 7] << 24))
      const p = 1792 + (a & 255)
      const q = 1536 + ((a >>> 8) & 255)
      const r = 1280 + ((a >>> 16) & 255)
      const s = 1024 + (a >>> 24)
      const t = 768 + (b & 255)
      const u = 512 + ((b >>> 8) & 255)
      const v = 256 + ((b >>> 16) & 255)
      const w = b >>> 24
      low = L[p] ^ L[q] ^ L[r] ^ L[s] ^ L[t] ^ L[u] ^ L[v] ^ L[w]
      high = H[p] ^ H[q] ^ H[r] ^ H[s] ^ H[t] ^ H[u] ^ H[v] ^ H[w]
    }
    for (; i < data.length; i++) {
      const at = (low ^ data[i]) & 255
      low = ((low >>> 8) | (high << 24)) ^ L[at]
      high = (high >>> 8) ^ H[at]
    }
    this.#low = low
    this.#high = high
  }

  digest(): Buffer {
    const out = Buffer.alloc(8)
    out.writeInt32BE(~this.#high, 0)
    out.writeInt32BE(~this.#low, 4)
    return out.subarray(8 - this.#bytes)
  }
}

export function isCrc(name: string): name is keyof typeof KINDS {
  return Object.hasOwn(KINDS, name)
}

/**
 * Computes the CRC of a concatenation from the CRCs and lengths of its pieces, like zlib's crc32_combine: appending n
 * bytes multiplies the CRC so far by x^(8n), modulo the polynomial. The highest bit of a value stands for x^0.
 */
export class CrcJoiner {
  readonly #bytes: number
  readonly #polynomial: bigint
  readonly #one: bigint
  #value = 0n
  /** Caches the last factor, because most pieces have the same length. */
  #last = { length: -1, factor: 0n }

  constructor(kind: keyof typeof KINDS) {
    this.#bytes = KINDS[kind].bytes
    this.#polynomial = KINDS[kind].polynomial
    this.#one = 1n << BigInt(this.#bytes * 8 - 1)
  }

  append(crc: Buffer, length: number): void {
    if (length !== this.#last.length) this.#last = { length, factor: this.#factorFor(length) }
    this.#value = this.#multiply(this.#value, this.#last.factor) ^ BigInt(`0x0${crc.toString('hex')}`)
  }

  digest(): Buffer {
    return Buffer.from(this.#value.toString(16).padStart(2 * this.#bytes, '0'), 'hex')
  }

  #factorFor(length: number): bigint {
    let factor = this.#one
    for (let left = length, square = this.#one >> 8n; left > 0; left = Math.floor(left / 2)) {
      if (left % 2 === 1) factor = this.#multiply(factor, square)
      square = this.#multiply(square, square)
    }
    return factor
  }

  #multiply(a: bigint, b: bigint): bigint {
    let product = 0n
    for (let bit = this.#one, term = b; bit > 0n; bit >>= 1n) {
      if (a & bit) product ^= term
      term = term & 1n ? (term >> 1n) ^ this.#polynomial : term >> 1n
    }
    return product
  }
}
