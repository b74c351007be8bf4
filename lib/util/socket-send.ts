/** Reads sealed content, decrypts it and writes it to a socket on native threads (mount/native/send.c). Linux only. */
import { fail } from '../errors.js'
import { addon } from './addon.js'

/** How long the threads wait for the receiver to accept a MiB. Slower receivers are served by the event loop. */
const WAIT_MS = 20

interface Addon {
  sendExtents(
    socket: number,
    key: Uint8Array,
    ad: Uint8Array,
    extents: Uint8Array,
    paths: readonly string[],
    waitMs: number,
  ): Promise<number>
}

/**
 * Returns the number of bytes sent, which falls short if the receiver is slow or content fails authentication.
 * `extents` are packed, and refer to segments by their index in `paths`. Nothing else may write to the socket
 * meanwhile. Throws EIO if the connection has ended.
 */
export async function sendExtents(
  socket: number,
  key: Uint8Array,
  ad: Uint8Array,
  extents: Uint8Array,
  paths: readonly string[],
): Promise<number> {
  const sent = await (addon() as Addon).sendExtents(socket, key, ad, extents, paths, WAIT_MS)
  if (sent < 0) throw fail('EIO', 'the connection is closed')
  return sent
}
