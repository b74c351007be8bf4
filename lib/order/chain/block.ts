/**
 * A block is its miner's signed statement of which log entries come next in the order.
 *
 * For each log it names the last entry that it places. Each entry contains the hash of its predecessor, so this covers
 * all earlier entries. The header commits to the rest of the block by hashes, so a proof needs only headers
 * (docs/internals/formats.md, "Block").
 */
import blake from '@napi-rs/blake-hash'
import sodium from 'sodium-native'
import { fail } from '../../errors.js'
import { Reader, Writer } from '../../util/codec.js'

const VERSION = 1
const DOMAIN = Buffer.from('dfs block 1\0')
const SIGNATURE_BYTES = 64
const MAX_HEADS = 1 << 16
/** The work of a hash is measured by this many leading bits, read as a number. */
const MEASURED_BITS = 48
/** More work could not be measured. */
export const MAX_WORK = 2 ** 40
export const NO_STAMPS = Buffer.alloc(32)

/** The last entry of a log that a block places. */
export interface Head {
  incarnation: Buffer
  seq: number
  hash: Buffer
}

export interface BlockHeader {
  drive: Buffer
  /** Hash of the previous block, or the drive's genesis hash in the first block. */
  previous: Buffer
  /** 1, 2, 3, ... */
  height: number
  /** Milliseconds since 1970. */
  timeMs: number
  /** The device that made it. */
  miner: Buffer
  /** The average number of hashes needed to find such a block. */
  work: number
  /** The number of ops that it places, not counting blocks and device names. */
  changes: number
  /** BLAKE3 of the encoded heads. */
  headsHash: Buffer
  /** Merkle root of the stamps of the files that it places (stamps.ts). */
  stamps: Buffer
}

export interface Block extends BlockHeader {
  heads: Head[]
  hash: Buffer
  /** The signed header, with its nonce and signature. A proof contains only this part of the block. */
  signed: Buffer
}

export function encodeHeads(heads: readonly Head[]): Buffer {
  const w = new Writer(16 + heads.length * 56)
  w.uint(heads.length)
  for (const { incarnation, seq, hash } of heads) {
    w.fixed(incarnation)
    w.uint(seq)
    w.fixed(hash)
  }
  return w.take()
}

export function headsHashOf(encoded: Buffer): Buffer {
  return blake.blake3(encoded)
}

export function encodeBlockHeader(h: BlockHeader): Buffer {
  const w = new Writer(256)
  w.byte(VERSION)
  w.fixed(h.drive)
  w.fixed(h.previous)
  w.uint(h.height)
  w.uint(h.timeMs)
  w.fixed(h.miner)
  w.uint(h.work)
  w.uint(h.changes)
  w.fixed(h.headsHash)
  w.fixed(h.stamps)
  return w.take()
}

/** The digest of the header, which is hashed with each nonce. */
export function sealOf(header: Buffer): Buffer {
  return blake.blake3(Buffer.concat([DOMAIN, header]))
}

export function hashWith(seal: Buffer, nonce: number): Buffer {
  const bytes = Buffer.allocUnsafe(seal.length + 8)
  seal.copy(bytes)
  writeNonce(bytes, nonce, seal.length)
  return blake.blake3(bytes)
}

function writeNonce(bytes: Buffer, nonce: number, at: number): void {
  bytes.writeUIntLE(nonce, at, 6)
  bytes.writeUInt16LE(0, at + 6)
}

/** Whether a hash proves this amount of work. */
export function shows(hash: Buffer, work: number): boolean {
  return hash.readUIntBE(0, MEASURED_BITS / 8) < 2 ** MEASURED_BITS / work
}

/** Tries `count` nonces starting at `from`, and returns the first that proves the work. */
export function findNonce(seal: Buffer, work: number, from: number, count: number): number | undefined {
  const bytes = Buffer.allocUnsafe(seal.length + 8)
  seal.copy(bytes)
  const limit = 2 ** MEASURED_BITS / work
  for (let nonce = from; nonce < from + count; nonce++) {
    writeNonce(bytes, nonce, seal.length)
    if (blake.blake3(bytes).readUIntBE(0, MEASURED_BITS / 8) < limit) return nonce
  }
  return undefined
}

/** Signs a header whose nonce was found. Returns the encoded block for an op. */
export function signBlock(header: Buffer, nonce: number, heads: readonly Head[], secretKey: Buffer): Buffer {
  const signature = Buffer.allocUnsafe(SIGNATURE_BYTES)
  sodium.crypto_sign_detached(signature, Buffer.concat([DOMAIN, hashWith(sealOf(header), nonce)]), secretKey)
  const w = new Writer(header.length + 128 + heads.length * 56)
  w.bytes(header)
  w.uint(nonce)
  w.fixed(signature)
  w.fixed(encodeHeads(heads))
  return w.take()
}

/** Throws EIO if the block is malformed, or if its work, heads or signature are wrong. */
export function openBlock(bytes: Buffer): Block {
  const r = new Reader(bytes)
  const { header, hash, signedBytes } = openSigned(r, bytes)
  const heads: Head[] = []
  const headsAt = bytes.length - r.left
  for (let n = r.count(MAX_HEADS); n > 0; n--) {
    heads.push({ incarnation: r.fixed(16), seq: r.uint(), hash: r.fixed(32) })
  }
  if (r.left !== 0) throw fail('EIO', 'invalid block: unexpected bytes at the end')
  if (!headsHashOf(bytes.subarray(headsAt)).equals(header.headsHash)) {
    throw fail('EIO', 'invalid block: its entries do not match its header')
  }
  return { ...header, heads, hash, signed: Buffer.from(signedBytes) }
}

/** Decodes and verifies a header without its block, as found in a proof. */
export function openHeader(signed: Buffer): BlockHeader & { hash: Buffer } {
  const r = new Reader(signed)
  const { header, hash } = openSigned(r, signed)
  if (r.left !== 0) throw fail('EIO', 'invalid block: unexpected bytes after the header')
  return { ...header, hash }
}

function openSigned(r: Reader, bytes: Buffer): { header: BlockHeader; hash: Buffer; signedBytes: Buffer } {
  const encoded = r.bytes(1024)
  const nonce = r.uint()
  const signature = r.fixed(SIGNATURE_BYTES)
  const signedBytes = bytes.subarray(0, bytes.length - r.left)
  const header = decodeBlockHeader(encoded)
  if (nonce >= 2 ** 48) throw fail('EIO', 'invalid block: the nonce is out of range')
  const hash = hashWith(sealOf(encoded), nonce)
  if (!shows(hash, header.work)) throw fail('EIO', 'invalid block: insufficient proof of work')
  if (!sodium.crypto_sign_verify_detached(signature, Buffer.concat([DOMAIN, hash]), header.miner)) {
    throw fail('EIO', 'invalid block: wrong signature')
  }
  return { header, hash, signedBytes }
}

/** Throws EIO for a malformed header. */
export function decodeBlockHeader(bytes: Buffer): BlockHeader {
  const r = new Reader(bytes)
  const version = r.byte()
  if (version !== VERSION) throw fail('EIO', `invalid block: unknown version ${version}`)
  const header: BlockHeader = {
    drive: r.fixed(32),
    previous: r.fixed(32),
    height: r.uint(),
    timeMs: r.uint(),
    miner: r.fixed(32),
    work: r.uint(),
    changes: r.uint(),
    headsHash: r.fixed(32),
    stamps: r.fixed(32),
  }
  if (r.left !== 0 || header.work < 1 || header.work > MAX_WORK || header.height < 1) {
    throw fail('EIO', 'invalid block: malformed header')
  }
  return header
}
