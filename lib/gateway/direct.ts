/**
 * Large downloads of quick clients: threads of the drive write to the socket, and the event loop only says what. That saves it two copies of
 * each byte, more than half of what a download costs.
 */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { FileHandle } from '../api.js'
import { addon } from '../util/addon.js'

/** Then it is looked whether the client is still there. */
const STEP_BYTES = 64 << 20
/** At once: each has three threads, and 12 MiB. More go the event loop's way. */
const MAX_DIRECT = 2
/** Below this it is not worth it. */
export const MIN_DIRECT_BYTES = 4 << 20

interface Descriptors {
  duplicate(fd: number): number
  close(fd: number): number
}

let active = 0

/** Sends from `from` on, and gives how far it came: the rest goes the usual way. All that was written before is out. */
export async function sendDirectly(file: FileHandle, out: ServerResponse, from: number, to: number): Promise<number> {
  const { socket } = out
  // The descriptor of a TLS socket lies below the encryption.
  if (!file.sendTo || !socket || socket instanceof TLSSocket || active >= MAX_DIRECT) return from
  const found = descriptorOf(socket)
  if (found === undefined) return from
  const descriptors = descriptorCalls()
  if (!descriptors) return from
  const { duplicate, close } = descriptors
  active++
  // Whatever becomes of the socket, this one stays its own until it is closed.
  const own = duplicate(found)
  let at = from
  try {
    if (own < 0) return from
    while (at < to && !out.destroyed) {
      const step = Math.min(STEP_BYTES, to - at)
      const sent = await file.sendTo(own, at, step)
      at += sent
      // It moves, though the event loop writes nothing.
      socket.setTimeout(socket.timeout ?? 0)
      if (sent < step) return at
    }
    return at
  } finally {
    active--
    if (own >= 0) close(own)
  }
}

/** Undefined where there is no addon. */
function descriptorCalls(): Descriptors | undefined {
  try {
    return addon() as Descriptors
  } catch {
    return undefined
  }
}

/** Node has no public name for it. */
function descriptorOf(socket: Socket): number | undefined {
  const fd = (socket as Socket & { _handle?: { fd?: number } })._handle?.fd
  return fd !== undefined && fd >= 0 ? fd : undefined
}
