/**
 * A proof that a file's content existed in a drive at a given time. It can be verified without the drive or its key,
 * and contains:
 * - the salt of the file's stamp, and the Merkle path from the stamp to the root in a block;
 * - the headers of that block and of the following ones, each signed by its miner;
 * - the certificates of these devices, signed by the drive;
 * - the signature of the device that made the proof, over the fields that no block covers.
 * It reveals nothing about other files.
 */
import sodium from 'sodium-native'
import { fail, isDfsError } from '../errors.js'
import { readCertificate } from '../keys/certificate.js'
import type { Device } from '../keys/device.js'
import { decodeZ32, encodeZ32 } from '../keys/zbase32.js'
import { openHeader } from '../order/chain/block.js'
import { climb, stampOf, type Step } from '../order/chain/stamps.js'
import { isMisread, NOT_UTF8 } from '../util/text.js'

const PROOF_FORMAT = 'dfs-proof'
const VERSION = 1
export const MAX_BLOCKS = 100_000
/** Longest Merkle path. It is enough for more files than can exist. */
const MAX_WAY = 64
const SALT_BYTES = 32
const SIGNATURE_BYTES = 64
const STATEMENT_DOMAIN = 'dfs proof statement 1\0'

export interface Proof {
  format: typeof PROOF_FORMAT
  version: number
  drive: string
  /** The file's path when the proof was made. */
  name: string
  size: number
  writer: string
  salt: string
  way: { hash: string; isLeft: boolean }[]
  blocks: string[]
  certificates: string[]
  /** The number of devices that could write to the drive when the proof was made, according to its maker. */
  writers: number
  /** Absent in the proofs of commit 2c43fe2, and in those of a read-only device. */
  maker?: { device: string; signature: string }
}

export interface ProofParts {
  drive: Buffer
  name: string
  size: number
  writer: Buffer
  salt: Buffer
  way: Step[]
  blocks: Buffer[]
  certificates: Buffer[]
  writers: number
  /** Its certificate must be among `certificates`. */
  maker: Pick<Device, 'publicKey' | 'secretKey'> | undefined
}

export function writeProof({ drive, writer, salt, way, blocks, certificates, maker, ...rest }: ProofParts): string {
  const text = (bytes: Buffer) => bytes.toString('base64')
  const proof: Proof = {
    format: PROOF_FORMAT,
    version: VERSION,
    drive: encodeZ32(drive),
    ...rest,
    writer: encodeZ32(writer),
    salt: text(salt),
    way: way.map(({ hash, isLeft }) => ({ hash: text(hash), isLeft })),
    blocks: blocks.map(text),
    certificates: certificates.map(text),
  }
  if (maker) {
    const signature = Buffer.alloc(SIGNATURE_BYTES)
    sodium.crypto_sign_detached(signature, statementOf(proof), maker.secretKey)
    proof.maker = { device: encodeZ32(maker.publicKey), signature: text(signature) }
  }
  return `${JSON.stringify(proof, null, 1)}\n`
}

/** The statement that the maker signs. The salt and the first block bind it to one stamp. */
function statementOf({ drive, name, writer, writers, salt, blocks }: Proof): Buffer {
  return Buffer.from(STATEMENT_DOMAIN + JSON.stringify([drive, name, writer, writers, salt, blocks[0]]))
}

interface Member {
  device: string
  name: string
}

export interface Verified {
  drive: string
  /** The latest of the signers' times. Every signer attests that the content existed by then. */
  timeMs: number
  height: number
  /** Attested by `maker`. Without a maker no signature covers it: any member can put another's name into a stamp. */
  writer: Member
  /** The devices that signed the block or a later one, each with the time of the first block that it signed. */
  signers: (Member & { timeMs: number })[]
  /** The number of blocks that follow the stamp's block. */
  confirms: number
  /** The device that made and signed the proof, and the number of writers that it reports. */
  maker: (Member & { writers: number }) | null
  /** Whether the signers are more than half of `maker.writers`. */
  isMajority: boolean
}

/**
 * Verifies a proof against `content`, the size and BLAKE3 hash of a file. Throws EINVAL with the reason if the proof is
 * invalid or is for other content.
 */
export function verifyProof(text: string, content: { size: number; hash: Buffer }): Verified {
  const proof = parse(text)
  const drive = decode(proof.drive)
  const writer = decode(proof.writer)
  const names = new Map<string, string>()
  for (const bytes of proof.certificates) {
    const certificate = readCertificate(Buffer.from(bytes, 'base64'), drive)
    if (!certificate) throw wrong('it contains a certificate that the drive did not sign')
    if (certificate.role === 'full') names.set(certificate.device.toString('hex'), certificate.name)
  }
  const member = (device: Buffer) => {
    const name = names.get(device.toString('hex'))
    if (name === undefined) throw wrong('it refers to a device without including its certificate')
    return { device: encodeZ32(device), name }
  }
  if (content.size !== proof.size) {
    throw wrong(`it is for a file of ${proof.size} bytes, but this file has ${content.size}`)
  }
  const salt = Buffer.from(proof.salt, 'base64')
  if (salt.length !== SALT_BYTES) throw wrong('its salt has the wrong length')
  const stamp = stampOf({ salt, device: writer, ...content })
  const headers = proof.blocks.map((signed) => {
    try {
      return openHeader(Buffer.from(signed, 'base64'))
    } catch (e) {
      throw isDfsError(e) ? wrong(e.message) : e
    }
  })
  const [first] = headers
  if (!first) throw wrong('it contains no blocks')
  const way = proof.way.map(({ hash, isLeft }) => ({ hash: Buffer.from(hash, 'base64'), isLeft }))
  if (!climb(stamp, way).equals(first.stamps)) throw wrong('it is for different file contents, or it was modified')
  const signers = new Map<string, Verified['signers'][0]>()
  headers.forEach((h, i) => {
    const before = headers[i - 1]
    if (!h.drive.equals(drive)) throw wrong('it contains a block from another drive')
    if (before && !(h.previous.equals(before.hash) && h.height === before.height + 1 && h.timeMs > before.timeMs)) {
      throw wrong('its blocks are not consecutive')
    }
    if (Number.isNaN(new Date(h.timeMs).getTime())) throw wrong('it contains a block with an invalid time')
    const miner = h.miner.toString('hex')
    if (!signers.has(miner)) signers.set(miner, { ...member(h.miner), timeMs: h.timeMs })
  })
  const signed = [...signers.values()]
  const maker = proof.maker ? { ...member(makerOf(proof, proof.maker)), writers: proof.writers } : null
  return {
    drive: encodeZ32(drive),
    timeMs: signed.at(-1)!.timeMs,
    height: first.height,
    writer: member(writer),
    signers: signed,
    confirms: headers.length - 1,
    maker,
    isMajority: maker !== null && signed.length > maker.writers / 2,
  }
}

/** Verifies the maker's signature, and returns its public key. */
function makerOf(proof: Proof, maker: NonNullable<Proof['maker']>): Buffer {
  const key = decode(maker.device)
  const signature = Buffer.from(maker.signature, 'base64')
  const isSigned =
    signature.length === SIGNATURE_BYTES && sodium.crypto_sign_verify_detached(signature, statementOf(proof), key)
  if (!isSigned) throw wrong('it was modified after it was signed')
  return key
}

function parse(text: string): Proof {
  let proof: Partial<Proof> | null
  try {
    proof = JSON.parse(text) as Partial<Proof> | null
  } catch {
    throw wrong(isMisread(text) ? `it ${NOT_UTF8}` : 'it is not valid JSON')
  }
  if (proof?.format !== PROOF_FORMAT) throw wrong('it is not a dfs proof; create one with dfs log PATH --proof FILE')
  if (proof.version !== VERSION) {
    throw fail(
      'EINVAL',
      `the proof has format version ${String(proof.version).slice(0, 9)}, which this version of dfs does not support; upgrade dfs`,
    )
  }
  const isText = (value: unknown) => typeof value === 'string'
  const areTexts = (list: unknown) => Array.isArray(list) && list.length <= MAX_BLOCKS && list.every(isText)
  const { way, maker } = proof
  const isGood =
    [proof.drive, proof.writer, proof.salt].every(isText) &&
    [proof.size, proof.writers].every((n) => Number.isSafeInteger(n)) &&
    areTexts(proof.blocks) &&
    areTexts(proof.certificates) &&
    Array.isArray(way) &&
    way.length <= MAX_WAY &&
    way.every((step) => isText((step as { hash?: unknown } | null)?.hash)) &&
    (maker === undefined || (isText(maker?.device) && isText(maker.signature)))
  if (!isGood) throw wrong('a field is missing or invalid')
  return proof as Proof
}

function decode(id: string): Buffer {
  try {
    const bytes = decodeZ32(id)
    if (bytes.length === 32) return bytes
  } catch {
    /* reported below */
  }
  throw wrong('it contains an invalid id')
}

function wrong(why: string) {
  return fail('EINVAL', `the proof is not valid: ${why}`)
}
