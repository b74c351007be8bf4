/** Wraps the target drive of a copy, and hashes new files as they are written, so that by-hash.ts finds them. */
import { createHash } from 'node:crypto'
import type { DriveApi, FileHandle } from '../api.js'
import { turn } from '../clock.js'
import { fail, isDfsError } from '../errors.js'

type Output = Pick<FileHandle, 'write' | 'truncate'>

const ZEROS = Buffer.alloc(1 << 20)

export function hashing(drive: DriveApi, signal: AbortSignal): DriveApi {
  const open: DriveApi['open'] = async (path, flags, mode) => {
    const file = await drive.open(path, flags, mode)
    return flags === 'wx' ? hashedUntilClosed(file, signal, (hash) => drive.keepHash?.(path, hash)) : file
  }
  return new Proxy(drive, {
    get(target, name) {
      if (name === 'open') return open
      const value: unknown = Reflect.get(target, name, target)
      return typeof value === 'function' ? (value.bind(target) as unknown) : value
    },
  })
}

/** Wraps a new file that is written sequentially, possibly with holes. */
export function hashed(file: Output, signal: AbortSignal): Output & { digest(): string } {
  const hash = createHash('sha256')
  let at = 0
  // A hole may be terabytes long.
  const skipTo = async (offset: number): Promise<void> => {
    while (at < offset) {
      const zeros = ZEROS.subarray(0, offset - at)
      hash.update(zeros)
      at += zeros.length
      if (at < offset) await turn()
      if (signal.aborted) throw fail('EINTR', 'the copy was canceled')
    }
  }
  return {
    async write(offset, data) {
      await skipTo(offset)
      hash.update(data)
      at += data.length
      await file.write(offset, data)
    },
    async truncate(size) {
      await skipTo(size)
      await file.truncate(size)
    },
    digest: () => hash.digest('hex'),
  }
}

function hashedUntilClosed(
  file: FileHandle,
  signal: AbortSignal,
  keep: (hash: string) => Promise<void> | undefined,
): FileHandle {
  const output = hashed(file, signal)
  let isClosed = false
  return {
    ...output,
    stat: () => file.stat(),
    read: (offset, length) => file.read(offset, length),
    sync: (options) => file.sync(options),
    async close() {
      await file.close()
      if (isClosed) return
      isClosed = true
      try {
        await keep(output.digest())
      } catch (error) {
        // The file was removed or is being written to, so it gets no hash.
        if (!isDfsError(error, 'ENOENT') && !isDfsError(error, 'EBUSY')) throw error
      }
    },
  }
}
