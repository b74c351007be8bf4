/**
 * What a device says of itself in the handshake: which key it holds, its name,
 * and its certificate if it has one.
 */
import type { KeyKind } from '../keys/capability.js'
import { MAX_TOLD_ENDED, type DeviceView } from '../replica/members/fencing.js'
import { Reader, Writer } from '../util/codec.js'
import { MAX_DEVICE_NAME_BYTES } from '../limits.js'
import { MAX_CERTIFICATE_BYTES } from './messages.js'
import { PASS_BYTES } from '../membership/identities.js'
import { OWN_VERSION, type Version } from '../protocol.js'
import { announcedNames, releaseOf } from './announced-names.js'
import { MAX_TAG_BYTES } from '../membership/isolation.js'

export interface Hello extends Version {
  kind: KeyKind
  name: string
  certificate: Buffer | undefined
  /** Of a device that may write. A storage device repeats that of its snapshot. */
  view?: DeviceView
  /** It takes byte streams (lib/swarm/streams/). */
  takesStreams?: boolean
  /** Absent before the drive's first removal. */
  standing?: HelloStanding | undefined
  /** As Isolation.tag. */
  isolation?: Buffer
}

export interface HelloStanding {
  /** As Membership.digest. */
  digest: Buffer
  /** As Membership.pass. */
  pass: Buffer | undefined
  /** As RemovedLogs.hasRejected. */
  hasRejected: boolean
}

/** Precedes the tag of an isolated device. No protocol has this number. */
const ISOLATED = 0
const MAX_NAMES = 64
const MAX_NAME_BYTES = 32
/** In the place of a view, for a device that has none. */
const NO_VIEW: DeviceView = { writers: 0, first: Buffer.alloc(32), ended: [] }
const KINDS: KeyKind[] = ['full', 'read-only', 'storage']

/** The layout is the same in every protocol, so that any two devices can exchange membership records. Letters store it too. */
export function writeHello(given: Omit<Hello, keyof Version> & Partial<Version>): Buffer {
  const h = { ...OWN_VERSION, ...given }
  const w = new Writer(256)
  if (h.isolation?.length) {
    w.byte(ISOLATED)
    w.bytes(h.isolation)
  }
  w.byte(h.protocol)
  w.byte(KINDS.indexOf(h.kind))
  w.bytes(Buffer.from(h.name).subarray(0, MAX_DEVICE_NAME_BYTES))
  w.bytes(h.certificate ?? Buffer.alloc(0))
  writeView(w, h.view ?? NO_VIEW)
  const names = announcedNames(h.release)
  w.uint(names.length)
  for (const name of names) w.bytes(Buffer.from(name))
  if (h.takesStreams || h.standing) w.byte(Number(h.takesStreams === true))
  if (h.standing) {
    w.fixed(h.standing.digest)
    w.bytes(h.standing.pass ?? Buffer.alloc(0))
    w.byte(Number(h.standing.hasRejected))
  }
  return w.take()
}

/** Undefined for what no dfs writes. Later versions may add fields at the end. */
export function readHello(bytes: Buffer): Hello | undefined {
  try {
    const isIsolated = bytes[0] === ISOLATED
    const r = new Reader(bytes.subarray(Number(isIsolated)))
    const isolation = isIsolated ? r.bytes(MAX_TAG_BYTES) : undefined
    const protocol = r.byte()
    if (protocol === ISOLATED) return undefined
    const kind = KINDS[r.byte()]
    const name = r.bytes(MAX_DEVICE_NAME_BYTES).toString()
    const certificate = r.bytes(MAX_CERTIFICATE_BYTES)
    const view = r.left > 0 ? readView(r) : undefined
    const names = r.left > 0 ? Array.from({ length: r.count(MAX_NAMES) }, () => r.bytes(MAX_NAME_BYTES).toString()) : []
    const takesStreams = r.left > 0 && r.byte() === 1
    const standing = r.left > 0 ? readStanding(r) : undefined
    return kind && { protocol, release: releaseOf(names), kind, name, certificate: certificate.length ? certificate : undefined, ...(view && view.writers > 0 && { view }), ...(takesStreams && { takesStreams }), ...(standing && { standing }), ...(isolation && { isolation }) }
  } catch {
    return undefined
  }
}

function readStanding(r: Reader): HelloStanding {
  const digest = r.fixed(32)
  const pass = r.bytes(PASS_BYTES)
  return { digest, pass: pass.length > 0 ? pass : undefined, hasRejected: r.byte() === 1 }
}

export function writeView(w: Writer, view: DeviceView): void {
  w.uint(view.writers)
  w.fixed(view.first)
  const ended = view.ended.slice(0, MAX_TOLD_ENDED)
  w.uint(ended.length)
  for (const id of ended) w.fixed(id)
}

export function readView(r: Reader): DeviceView {
  const writers = r.uint()
  const first = r.fixed(32)
  const ended: Buffer[] = []
  for (let n = r.count(MAX_TOLD_ENDED); n > 0; n--) ended.push(r.fixed(16))
  return { writers, first, ended }
}
