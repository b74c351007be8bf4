/** What the main thread and the network's thread say to each other. Bytes are transferred, copies, or lie in lent memory (shared-messages.ts). */
import { ownsMemory } from '../../util/transfer.js'
import type { LentMemory, Place } from './shared-messages.js'
import type { Circle, DhtTuning, LinkFault, Meeting, NetStatus, Steering, Via } from './link.js'
import type { SharedLimits } from './link-limit.js'
import type { Door } from './meeting-doors.js'
import type { LaneIndex } from './packet.js'

/** What the thread begins with. */
export interface NetSetup {
  device: { publicKey: Uint8Array; secretKey: Uint8Array }
  driveId: Uint8Array
  topic: Uint8Array
  proofKey: Uint8Array
  port: number
  host: string | undefined
  peers: string[]
  kept: { device: string; addresses: string[] }[]
  bootstrap: string[] | undefined
  tcp: boolean
  dht: boolean
  servesDht: boolean
  tuning: DhtTuning
  mdns: boolean
  /** Where members look for those of other devices; undefined: there are none. */
  members: { peer: string; path: string }[] | undefined
  httpSocket: string | undefined
  circle: Circle | undefined
  meeting: Meeting | undefined
  limits?: SharedLimits | undefined
  /** For large messages that come. */
  lent: LentMemory | undefined
}

export type ToWorker =
  | { type: 'send'; link: number; lane: LaneIndex; bytes: Uint8Array }
  | { type: 'file'; link: number; head: Uint8Array; path: string; offset: number; length: number }
  /** Messages of this lane have been taken; what they cost of the window. */
  | { type: 'taken'; link: number; lane: LaneIndex; costBytes: number }
  | { type: 'close'; link: number; reason: string }
  | { type: 'listen'; peer: string; path: string }
  /** As Link.acceptMember. */
  | { type: 'accept'; link: number; stream: number; path: string | undefined }
  | { type: 'hello'; id: number; bytes: Uint8Array }
  | { type: 'peer'; address: string }
  | { type: 'circle'; circle: Circle | undefined }
  | { type: 'tune'; tuning: DhtTuning }
  | { type: 'steer'; steering: Steering }
  /** All meeting places that share the port from now on. */
  | { type: 'doors'; doors: Door[] }
  | { type: 'status'; id: number }
  | { type: 'stop' }

export type FromWorker =
  | { type: 'ready'; port: number }
  | { type: 'failed'; message: string }
  | { type: 'hello'; id: number }
  | { type: 'link'; link: number; peer: Uint8Array; hello: Uint8Array; handshakeHash: Uint8Array; via: Via; address: string; reachedAt: string[]; rttMs: number }
  | { type: 'message'; link: number; lane: LaneIndex; bytes: Uint8Array }
  /** As `message`, in lent memory. */
  | { type: 'lent'; link: number; lane: LaneIndex; place: Place }
  /** So many bytes have left the queue for the network since the last time. */
  | { type: 'sent'; link: number; bytes: number }
  | { type: 'unsent'; link: number; head: Uint8Array; message: string; bytes: number }
  | { type: 'rtt'; link: number; rttMs: number; via: Via; address: string }
  | { type: 'closed'; link: number; reason: string }
  | { type: 'fault'; fault: LinkFault }
  /** Another process has the key of this device, and keeps it. */
  | { type: 'twin' }
  | { type: 'status'; id: number; status: NetStatus }
  | { type: 'stopped' }

/** Below this a copy is cheaper than a transfer. */
const TRANSFER_BYTES = 16 * 1024

/** Collects what is said in one turn, so that many small messages cross in one. */
export class Outbox<T> {
  #list: T[] = []
  #transfer: Uint8Array[] = []
  readonly #post: (list: T[], transfer: Uint8Array[]) => void
  #isScheduled = false

  constructor(post: (list: T[], transfer: Uint8Array[]) => void) {
    this.#post = post
  }

  push(message: T, transfer?: Uint8Array): void {
    this.#list.push(message)
    if (transfer && transfer.length >= TRANSFER_BYTES) this.#transfer.push(transfer)
    if (this.#isScheduled) return
    this.#isScheduled = true
    queueMicrotask(() => this.flush())
  }

  flush(): void {
    this.#isScheduled = false
    if (this.#list.length === 0) return
    const list = this.#list
    const transfer = this.#transfer
    this.#list = []
    this.#transfer = []
    this.#post(list, transfer)
  }
}

/** The bytes as something that may be given away: they themselves if they are large and alone in their memory, else a copy. */
export function giveable(bytes: Uint8Array): Uint8Array {
  return ownsMemory(bytes) && (bytes.length >= TRANSFER_BYTES || Object.getPrototypeOf(bytes) === Uint8Array.prototype) ? bytes : Uint8Array.from(bytes)
}
