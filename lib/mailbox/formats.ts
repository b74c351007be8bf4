/** The objects of a mailbox: docs/internals/formats.md, "Mailbox". The readers throw EIO for malformed bytes. */
import { randomBytes } from 'node:crypto'
import sodium from 'sodium-native'
import type { Target } from '../backup/target.js'
import { fail, isDfsError } from '../errors.js'
import type { Device } from '../keys/device.js'
import { SIGNATURE_BYTES } from '../seal/entry.js'
import type { StoredObject } from '../store/backends/backend.js'
import { readHello, writeHello, type Hello } from '../swarm/hello.js'
import type { HeldLog, SignedEntry } from '../swarm/messages.js'
import { blake3 } from '../util/blake3.js'
import { Reader, Writer } from '../util/codec.js'
import { idOf, type Position } from './positions.js'

/** No device writes a larger object, so none is loaded into memory. */
export const MAX_OBJECT_BYTES = 32 << 20
const MAX_ITEMS = 1 << 17
/** These two limit nested lists, whose items take a byte in an object and a hundred in memory. */
const MAX_LOGS_TIMES_BUNDLES = 1 << 20
const MAX_BUNDLE_ENTRIES = 1 << 18

export type Kind = 'letter' | 'members' | 'entries' | 'pack'
export const OBJECT_NAME = /^[\da-f]{16}\/(letter|members|entries|pack)\d{14}[\da-f]{16}$/

export const folderOf = (device: Buffer): string => `${device.toString('hex', 0, 8)}/`

export function newName(device: Buffer, kind: Kind, clockMs: number): string {
  return folderOf(device) + kind + String(Math.floor(clockMs)).padStart(14, '0') + randomBytes(8).toString('hex')
}

/** An object with the entries between two positions. Everything that they have seen is at or before `to`. */
export interface Bundle {
  name: string
  from: Position
  to: Position
}

/** A bundle's entries of one log. They follow the entry `seq`, which has `hash`. */
export interface Run extends HeldLog {
  entries: SignedEntry[]
}

/** The state of a device. Its newest letter replaces all earlier ones. */
export interface Letter {
  clockMs: number
  /** Its signed holding report, or empty. */
  report: Buffer
  hello: Hello
  /** It no longer uses the mailbox. */
  hasLeft: boolean
  certificates: Buffer[]
  heads: HeldLog[]
  bundles: Bundle[]
  packs: string[]
  /** The ids of chunks that it lacks. */
  wants: Buffer[]
  /** The objects of other devices that it could not read. */
  damaged: string[]
  /** The last reports of discarded devices. */
  departures: Buffer[]
}

function writeList<T>(w: Writer, items: readonly T[], write: (item: T) => void): void {
  w.uint(items.length)
  for (const item of items) write(item)
}

function readList<T>(r: Reader, read: () => T, limit = MAX_ITEMS): T[] {
  return Array.from({ length: r.count(Math.min(limit, MAX_ITEMS)) }, read)
}

function writeHead(w: Writer, { incarnation, device, hash, first, seq }: HeldLog): void {
  for (const bytes of [incarnation, device, hash]) w.fixed(bytes)
  w.uint(first)
  w.uint(seq)
}

function readHead(r: Reader): HeldLog {
  return { incarnation: r.fixed(16), device: r.fixed(32), hash: r.fixed(32), first: r.uint(), seq: r.uint() }
}

export function writeLetter(letter: Letter): Buffer {
  const w = new Writer()
  const bytes = (value: string | Buffer): void => w.bytes(Buffer.from(value))
  w.uint(letter.clockMs)
  bytes(letter.report)
  bytes(writeHello(letter.hello))
  w.byte(Number(letter.hasLeft))
  writeList(w, letter.heads, (head) => writeHead(w, head))
  writeList(w, letter.bundles, ({ name, from, to }) => {
    bytes(name)
    for (const position of [from, to]) for (const head of letter.heads) w.uint(position.get(idOf(head)) ?? 0)
  })
  // Protocol 1 ignores the number in the hello, and refuses a letter for an unknown name in this list.
  const needs = [`protocol-${letter.hello.protocol}`]
  for (const names of [needs, letter.packs, letter.damaged]) writeList(w, names, bytes)
  writeList(w, letter.certificates, bytes)
  writeList(w, letter.wants, (id) => w.fixed(id))
  writeList(w, letter.departures, bytes)
  return w.take()
}

/** Later versions may add fields at the end. */
export function readLetter(r: Reader): Letter {
  const bytes = (): Buffer => r.bytes(MAX_OBJECT_BYTES)
  const [clockMs, report, hello, hasLeft] = [r.uint(), bytes(), readHello(bytes()), r.byte() === 1]
  if (!hello) throw fail('EIO', 'malformed letter')
  const heads = readList(r, () => readHead(r))
  const ids = heads.map(idOf)
  const position = (): Position => new Map(ids.map((id) => [id, r.uint()]))
  const bundle = (): Bundle => ({ name: bytes().toString(), from: position(), to: position() })
  const bundles = readList(r, bundle, MAX_LOGS_TIMES_BUNDLES / heads.length)
  const [, packs, damaged] = Array.from({ length: 3 }, () => readList(r, bytes).map(String))
  const [certificates, wants] = [readList(r, bytes), readList(r, () => r.fixed(32))]
  return {
    clockMs,
    report,
    hello,
    hasLeft,
    heads,
    bundles,
    packs,
    damaged,
    certificates,
    wants,
    departures: readList(r, bytes),
  }
}

export function writeRuns(runs: readonly Run[]): Buffer {
  const w = new Writer()
  writeList(w, runs, (run) => {
    writeHead(w, run)
    writeList(w, run.entries, ({ signed, sealed }) => [signed, sealed].forEach((bytes) => w.bytes(bytes)))
  })
  return w.take()
}

export function readRuns(r: Reader): Run[] {
  const entry = (): SignedEntry => ({ signed: r.bytes(MAX_OBJECT_BYTES), sealed: r.bytes(MAX_OBJECT_BYTES) })
  let left = MAX_BUNDLE_ENTRIES
  return readList(r, () => {
    const run = { ...readHead(r), entries: readList(r, entry, left) }
    left -= run.entries.length
    return run
  })
}

export function writeRecords(records: readonly { bytes: Buffer }[]): Buffer {
  const w = new Writer()
  writeList(w, records, ({ bytes }) => w.bytes(bytes))
  return w.take()
}

export function readRecords(r: Reader): Buffer[] {
  return readList(r, () => r.bytes(MAX_OBJECT_BYTES))
}

const signedPart = (name: string, body: Buffer): Buffer =>
  Buffer.concat([Buffer.from(`dfs mailbox 1\0${name}\0`), blake3(body)])

/** Membership records are sealed in the first epoch, because they carry the keys of the later ones. */
export function putSigned(target: Target, { secretKey }: Device, name: string, body: Buffer): Promise<StoredObject> {
  const signature = Buffer.alloc(SIGNATURE_BYTES)
  sodium.crypto_sign_detached(signature, signedPart(name, body), secretKey)
  const isInFirstEpoch = name.includes('/members')
  return target.put(name, target.seal(name, Buffer.concat([signature, body]), { isInFirstEpoch }))
}

/** Undefined unless the object is there, intact, and signed by `sender`. */
export async function readSigned<T>(
  target: Target,
  sender: Buffer,
  object: StoredObject,
  read: (r: Reader) => T,
): Promise<T | undefined> {
  try {
    const plain = await target.readRecord(object)
    return plain && parseSigned(plain, sender, object.name, read)
  } catch (error) {
    // A removed device can seal an object with an unknown version.
    if (isDfsError(error, 'EOPNOTSUPP')) return undefined
    throw error
  }
}

function parseSigned<T>(plain: Buffer, sender: Buffer, name: string, read: (r: Reader) => T): T | undefined {
  const [signature, body] = [plain.subarray(0, SIGNATURE_BYTES), plain.subarray(SIGNATURE_BYTES)]
  if (body.length === 0 || !sodium.crypto_sign_verify_detached(signature, signedPart(name, body), sender))
    return undefined
  try {
    return read(new Reader(body))
  } catch (error) {
    if (isDfsError(error, 'EIO')) return undefined
    throw error
  }
}
