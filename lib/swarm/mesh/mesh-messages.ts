/** Encodes the messages of the mesh (docs/internals/protocol.md, "Many devices"). */
import { MAX_HAVE_LOGS, MAX_MESH_DEVICES, MAX_REPORT_BYTES } from '../../limits.js'
import type { Writer } from '../../util/codec.js'
import type { Strict } from '../net/strict-reader.js'

/** The type bytes, which share one number space with all other messages (wire.ts). */
export const MESH_TYPES = { advances: 39, bulletinOffer: 40, wantBulletins: 41, bulletin: 42 } as const

/** A device is named by the start of its key. Nobody can find another key that starts with the same 8 bytes. */
export const SHORT_KEY_BYTES = 8
const HASH_BYTES = 32

/** A bulletin is a signed statement of one device, of which only the latest matters. */
export const BULLETIN_KINDS = ['links', 'report'] as const
export type BulletinKind = (typeof BULLETIN_KINDS)[number]

/** The short form of a `have`. `log` is the number of the log on this link (log-numbers.ts). */
export interface Advances {
  type: 'advances'
  logs: { log: number; seq: number; first: number; hash: Buffer }[]
}
/** The sender has these bulletins. `device` is a short key in hex. */
export interface BulletinOffer {
  type: 'bulletinOffer'
  kind: BulletinKind
  versions: { device: string; clockMs: number }[]
}
/** Answered with a `bulletin` for each of these short keys that the receiver knows. */
export interface WantBulletins {
  type: 'wantBulletins'
  kind: BulletinKind
  devices: string[]
}
/** `packed` is compressed with raw DEFLATE. */
export interface Bulletin {
  type: 'bulletin'
  kind: BulletinKind
  packed: Buffer
}
export type GossipMessage = BulletinOffer | WantBulletins | Bulletin
export type MeshMessage = Advances | GossipMessage

/** `device` is a key in hex. */
export function shortKeyOf(device: string): string {
  return device.slice(0, 2 * SHORT_KEY_BYTES)
}

export function writeShortKeys(w: Writer, keys: readonly string[]): void {
  w.uint(keys.length)
  for (const key of keys) w.fixed(Buffer.from(key, 'hex'))
}

export function readShortKeys(r: Strict): string[] {
  return r.list(0, MAX_MESH_DEVICES, SHORT_KEY_BYTES, () => r.fixed(SHORT_KEY_BYTES).toString('hex'))
}

/** Writes the message after its type byte. */
export function writeMeshMessage(w: Writer, m: MeshMessage): void {
  if (m.type === 'advances') {
    w.uint(m.logs.length)
    for (const { log, seq, first, hash } of m.logs) {
      for (const n of [log, seq, first]) w.uint(n)
      w.fixed(hash)
    }
    return
  }
  w.byte(BULLETIN_KINDS.indexOf(m.kind))
  if (m.type === 'bulletin') return w.bytes(m.packed)
  if (m.type === 'wantBulletins') return writeShortKeys(w, m.devices)
  w.uint(m.versions.length)
  for (const { device, clockMs } of m.versions) {
    w.fixed(Buffer.from(device, 'hex'))
    w.uint(clockMs)
  }
}

/** Reads the message after its type byte. Throws EIO if it is malformed. */
export function readMeshMessage(type: MeshMessage['type'], r: Strict): MeshMessage {
  if (type === 'advances') return { type, logs: r.list(1, MAX_HAVE_LOGS, 3 + HASH_BYTES, () => readAdvance(r)) }
  const kind = r.oneOf(BULLETIN_KINDS)
  if (type === 'bulletin') return { type, kind, packed: r.string(1, MAX_REPORT_BYTES) }
  if (type === 'wantBulletins') return { type, kind, devices: readShortKeys(r) }
  const versions = r.list(0, MAX_MESH_DEVICES, SHORT_KEY_BYTES + 1, () => ({
    device: r.fixed(SHORT_KEY_BYTES).toString('hex'),
    clockMs: r.uint(),
  }))
  return { type, kind, versions }
}

function readAdvance(r: Strict): Advances['logs'][number] {
  const log = r.uint()
  const seq = r.within(1, Number.MAX_SAFE_INTEGER - 1)
  return { log, seq, first: r.within(1, seq + 1), hash: r.fixed(HASH_BYTES) }
}
