/**
 * How the quorum uses the links between devices. Implemented in lib/swarm/streams/ and lib/swarm/net/member-streams.ts.
 */
import type { Duplex } from 'node:stream'
import type { Port } from '../../../util/port.js'

/**
 * Where a stream leads on the other device: to its member's peer socket (`member`), to its member's client socket
 * (`client`), or to its daemon (`daemon`, see request.ts).
 */
export const STREAM_ENDS = ['member', 'client', 'daemon'] as const
export type StreamEnd = (typeof STREAM_ENDS)[number]
/** The kinds of stream that the main thread handles. */
export type OpenedEnd = Exclude<StreamEnd, 'member'>

/** Another device that is connected. */
export interface DeviceLink {
  /** z-base-32 of its public key. */
  readonly id: string
  readonly name: string
  /** Undefined if the device is not enrolled. */
  readonly role: 'full' | 'read-only' | 'storage' | undefined
  readonly rttMs: number
  open(end: OpenedEnd): Duplex
}

/** Handles the streams that other devices open. */
export interface StreamHost {
  /**
   * Called when the network starts. `listen` lets this device's member reach the member of device `id` through the Unix
   * socket at `path`.
   */
  begin(listen: (id: string, path: string) => void): void
  /** The keys, in hex, of the devices to which this one needs direct links. */
  readonly needed: readonly string[]
  /** Links devices (keys in hex) that are reached only through others. */
  readonly dialing: Port<{ reach(devices: readonly string[]): Promise<void> | undefined }>
  up(link: DeviceLink): void
  down(link: DeviceLink): void
  /** Accepts a stream that `link` has opened. Destroying the stream notifies the other side. */
  accept(link: DeviceLink, end: OpenedEnd, stream: Duplex): void
  /**
   * Called when another device's member connects. Returns the Unix socket of this device's member, or undefined to
   * refuse the connection.
   */
  memberSocket(link: DeviceLink): Promise<string | undefined>
}
