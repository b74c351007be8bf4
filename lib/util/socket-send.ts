/** Threads that read sealed content, open it and write it to a socket (mount/native/send.c). Linux only. */
import { fail } from '../errors.js'
import { addon } from './addon.js'

/** How long the other end may keep them waiting with a MiB. A slow one is the event loop's business. */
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
 * Gives how many bytes went: fewer than there are when the other end is slow, or something is not as it was sealed. `extents`: packed, of
 * segments by their places in `paths`. Nobody else may write to the socket meanwhile. EIO: the connection has ended.
 */
export async function sendExtents(
  socket: number,
  key: Uint8Array,
  ad: Uint8Array,
  extents: Uint8Array,
  paths: readonly string[],
): Promise<number> {
  const sent = await (addon() as Addon).sendExtents(socket, key, ad, extents, paths, WAIT_MS)
  if (sent < 0) throw fail('EIO', 'the connection has ended')
  return sent
}
