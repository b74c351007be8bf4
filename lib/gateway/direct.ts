/**
 * Large downloads for fast clients: the drive's threads write to the socket, and the event loop only directs them. That
 * saves the loop two copies of each byte, which is more than half the cost of a download.
 */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { FileHandle } from '../api.js'
import { addon } from '../util/addon.js'

/** After each step of this size, the server checks that the client is still connected. */
const STEP_BYTES = 64 << 20
/** Limit on concurrent direct downloads. Each uses three threads and 12 MiB. Further ones go through the event loop. */
const MAX_DIRECT = 2
/** Smaller downloads are not worth the overhead. */
export const MIN_DIRECT_BYTES = 4 << 20

interface Descriptors {
  duplicate(fd: number): number
  close(fd: number): number
}

let active = 0

/**
 * Sends bytes starting at `from`, and returns the offset reached. The caller sends the rest the usual way. All earlier
 * writes must have been flushed.
 */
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
  // The duplicate keeps referring to this connection, even if Node closes the socket and its number is reused.
  const own = duplicate(found)
  let at = from
  try {
    if (own < 0) return from
    while (at < to && !out.destroyed) {
      const step = Math.min(STEP_BYTES, to - at)
      const sent = await file.sendTo(own, at, step)
      at += sent
      // Reset the idle timeout: data is flowing, although the event loop writes nothing.
      socket.setTimeout(socket.timeout ?? 0)
      if (sent < step) return at
    }
    return at
  } finally {
    active--
    if (own >= 0) close(own)
  }
}

/** Returns undefined if the addon is not available. */
function descriptorCalls(): Descriptors | undefined {
  try {
    return addon() as Descriptors
  } catch {
    return undefined
  }
}

/** Node has no public API for a socket's descriptor. */
function descriptorOf(socket: Socket): number | undefined {
  const fd = (socket as Socket & { _handle?: { fd?: number } })._handle?.fd
  return fd !== undefined && fd >= 0 ? fd : undefined
}
