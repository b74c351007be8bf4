/** The bulletin in which a device says where it listens, which links it has, and which further ones it needs. */
import sodium from 'sodium-native'
import { isDfsError } from '../../errors.js'
import { MAX_ADDRESS_CHARS, MAX_TOLD_ADDRESSES } from '../../limits.js'
import { Writer } from '../../util/codec.js'
import { DEVICE_BYTES, type Peer } from '../messages.js'
import { Strict } from '../net/strict-reader.js'
import { readShortKeys, writeShortKeys } from './mesh-messages.js'

const CONTEXT = Buffer.from('dfs link list 1\0')
const SIGNATURE_BYTES = 64
const MAX_PORT = 65_535
/** Leaves room for the device to count on from any clock that it has used. */
const MAX_CLOCK_MS = 2 ** 52

export interface LinkList {
  readonly device: Peer
  /** Increases with each list of the device. */
  readonly clockMs: number
  /** For TCP. 0 if the device does not listen. */
  readonly port: number
  readonly hosts: readonly string[]
  /** Short keys of the devices that it is linked to. */
  readonly links: readonly string[]
  /** Short keys of the devices that it needs a link to, besides its neighbors. */
  readonly needs: readonly string[]
  readonly needsAll: boolean
}

/** `scope` identifies the drive and its membership records. A list is valid only within it. */
export function writeLinkList(list: LinkList, scope: Buffer, secretKey: Buffer): Buffer {
  const w = new Writer(256)
  w.fixed(Buffer.from(list.device, 'hex'))
  w.uint(list.clockMs)
  w.uint(list.port)
  w.uint(list.hosts.length)
  for (const host of list.hosts) w.bytes(Buffer.from(host))
  writeShortKeys(w, list.links)
  writeShortKeys(w, list.needs)
  w.byte(Number(list.needsAll))
  const body = w.take()
  const signature = Buffer.alloc(SIGNATURE_BYTES)
  sodium.crypto_sign_detached(signature, Buffer.concat([CONTEXT, scope, body]), secretKey)
  return Buffer.concat([body, signature])
}

/** Returns undefined if the list is malformed, or not signed by its device. */
export function readLinkList(bytes: Buffer, scope: Buffer): LinkList | undefined {
  if (bytes.length <= DEVICE_BYTES + SIGNATURE_BYTES) return undefined
  const body = bytes.subarray(0, -SIGNATURE_BYTES)
  const r = new Strict(body)
  const device = r.fixed(DEVICE_BYTES)
  if (!sodium.crypto_sign_verify_detached(bytes.subarray(body.length), Buffer.concat([CONTEXT, scope, body]), device))
    return undefined
  try {
    const list = {
      device: device.toString('hex'),
      clockMs: r.within(0, MAX_CLOCK_MS),
      port: r.within(0, MAX_PORT),
      hosts: r.list(0, MAX_TOLD_ADDRESSES, 1, () => r.string(0, MAX_ADDRESS_CHARS).toString('latin1')),
      links: readShortKeys(r),
      needs: readShortKeys(r),
      needsAll: r.flag(),
    }
    return r.left === 0 ? list : undefined
  } catch (e) {
    if (isDfsError(e, 'EIO')) return undefined
    throw e
  }
}
