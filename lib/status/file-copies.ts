/** Counts the devices that have the contents of a file, for `dfs status FILE`. */
import type { ChunkHolder, FileCopies } from '../api.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { MAX_FILE_CHUNKS } from '../limits.js'
import { listChunks, type FileChunksHost } from '../placement/file-chunks.js'
import type { Inode } from '../tree/inode.js'

/**
 * See DriveApi.copiesOf. `isInLog`: all changes to the file are in log entries. The reports of other devices are
 * compared with the log, so they would appear to cover a change that is not in it yet.
 */
export async function copiesOfFile(p: FileChunksHost, file: Inode, isInLog: boolean): Promise<FileCopies> {
  const own = encodeZ32(p.device.publicKey)
  if (!isInLog) return { copies: 1, isOnlyHere: true, devices: [{ device: own, name: p.replica.deviceName }] }
  const { plan } = p.ownShare
  let copies = Infinity
  let isOnlyHere = false
  let devices: ChunkHolder[] | undefined
  for (let from: number | null = 0; from !== null;) {
    const { chunks, next } = await listChunks(p, file, from, MAX_FILE_CHUNKS)
    for (const { id, holders } of chunks) {
      const others = holders.filter(({ device }) => device !== own)
      const isKept = plan ? plan.isMine(Buffer.from(id, 'hex')) : p.cache.keepsEverything
      // A cached chunk may be evicted as soon as another device has it.
      const counted = isKept || others.length === 0 ? holders : others
      copies = Math.min(copies, counted.length)
      isOnlyHere ||= others.length === 0 && holders.length > 0
      devices = (devices ?? counted).filter(({ device }) => counted.some((holder) => holder.device === device))
    }
    from = next
  }
  return { copies: devices ? copies : null, isOnlyHere, devices: devices ?? [] }
}
