/**
 * CPace, a password-authenticated key exchange: the suite CPACE-RISTR255-SHA512 of draft-irtf-cfrg-cpace, in the
 * initiator-responder setting, with the draft's explicit key confirmation. An active attacker can test one password per
 * exchange, and an observer none. The comments give the draft's names.
 */
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { ristretto255, ristretto255_hasher } from '@noble/curves/ed25519.js'

const { Point } = ristretto255
const DSI = 'CPaceRistretto255'
const HASH_BLOCK_BYTES = 128
export const POINT_BYTES = 32
export const TAG_BYTES = 64

export interface CpaceInputs {
  /** PRS */
  password: Uint8Array
  /** CI */
  channel: Uint8Array
  /** sid */
  session: Uint8Array
}

/** What one side sends: Ya and ADa, or Yb and ADb. */
export interface Share {
  point: Uint8Array
  data: Uint8Array
}

export interface Agreement {
  /** ISK. It is the same on both sides only if their inputs are. */
  key: Buffer
  /** Proves to the other side that this one has the key. */
  tag: Buffer
  /** Checks the other side's tag in constant time. */
  isConfirmedBy(tag: Uint8Array): boolean
}

/** One side of one exchange. */
export class Cpace {
  readonly share: Share
  readonly #side: 'initiator' | 'responder'
  readonly #session: Uint8Array
  readonly #scalar: bigint

  /** `data` is authenticated, but not secret. Only test vectors pass `scalar`: 32 bytes, little-endian. */
  constructor(side: 'initiator' | 'responder', inputs: CpaceInputs, data: Uint8Array, scalar = sampleScalar()) {
    this.#side = side
    this.#session = inputs.session
    this.#scalar = BigInt(`0x${Buffer.from(scalar).reverse().toString('hex')}`)
    this.share = { point: generator(inputs).multiply(this.#scalar).toBytes(), data }
  }

  /** Returns undefined if the other side's point is invalid or the identity, in which case the exchange must end. */
  finish(theirs: Share): Agreement | undefined {
    const secret = this.#multiply(theirs.point)
    if (!secret) return undefined
    const [own, other] = [this.share, theirs].map(({ point, data }) => lvCat(point, data))
    const transcript = this.#side === 'initiator' ? [own, other] : [other, own]
    const key = sha512(lvCat(Buffer.from(`${DSI}_ISK`), this.#session, secret), ...transcript)
    const macKey = sha512(Buffer.from('CPaceMac'), this.#session, key)
    const mac = (message: Buffer): Buffer => createHmac('sha512', macKey).update(message).digest()
    return { key, tag: mac(own), isConfirmedBy: (tag) => tag.length === TAG_BYTES && timingSafeEqual(tag, mac(other)) }
  }

  /** scalar_mult_vfy */
  #multiply(encoded: Uint8Array): Uint8Array | undefined {
    let point: InstanceType<typeof Point>
    try {
      point = Point.fromBytes(encoded)
    } catch {
      return undefined
    }
    const product = point.multiply(this.#scalar)
    return product.equals(Point.ZERO) ? undefined : product.toBytes()
  }
}

/** lv_cat: each part after its length in LEB128. */
export function lvCat(...parts: Uint8Array[]): Buffer {
  return Buffer.concat(parts.flatMap((part) => [leb128(part.length), part]))
}

function leb128(value: number): Buffer {
  const bytes: number[] = []
  for (; value >= 0x80; value >>= 7) bytes.push((value & 0x7f) | 0x80)
  return Buffer.from([...bytes, value])
}

/** calculate_generator */
function generator({ password, channel, session }: CpaceInputs): InstanceType<typeof Point> {
  const dsi = Buffer.from(DSI)
  const padding = Buffer.alloc(Math.max(0, HASH_BLOCK_BYTES - 1 - lvCat(dsi, password).length))
  // Despite its name, this does not hash: it is the element derivation of RFC 9496, section 4.3.4.
  return ristretto255_hasher.deriveToCurve!(sha512(lvCat(dsi, password, padding, channel, session)))
}

/** sample_scalar: 252 random bits, which is less than the order of the group. */
function sampleScalar(): Uint8Array {
  const bytes = randomBytes(32)
  bytes[31] &= 0x0f
  return bytes
}

function sha512(...parts: Uint8Array[]): Buffer {
  return createHash('sha512').update(Buffer.concat(parts)).digest()
}
