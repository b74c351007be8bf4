/** Name, size and time do not identify a file, so an upload from an earlier visit is resumed only if its contents match. */
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex } from '@noble/hashes/utils.js'
import { get, hasStatus, persistently } from './api.js'

const BLOCK_BYTES = 4 << 20

/** Whether the server has the start of this file at `url`. */
export async function isStartOf(url: string, file: File, signal: AbortSignal): Promise<boolean> {
  let received: { offset: number; hash: string }
  try {
    received = await persistently(() => get<typeof received>(url, signal), signal)
  } catch (error) {
    // The upload has expired, or was made with another login.
    if (hasStatus(error, 404) || hasStatus(error, 403)) return false
    throw error
  }
  const [start, hash] = [file.slice(0, received.offset), sha256.create()]
  for (let at = 0; at < start.size && !signal.aborted; at += BLOCK_BYTES)
    hash.update(new Uint8Array(await start.slice(at, at + BLOCK_BYTES).arrayBuffer()))
  return bytesToHex(hash.digest()) === received.hash
}
