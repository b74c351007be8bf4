/** Reports how much is left to write while the daemon waits for a flush, which takes minutes on a slow disk. */
import type { OnProgress } from '../api.js'

const LOOK_MS = 200

/**
 * `dirtyBytes`: data that programs have written and that is not on disk yet. Work that takes less than `LOOK_MS`
 * reports no progress.
 */
export async function whileWriting<T>(
  dirtyBytes: () => number,
  onProgress: OnProgress | undefined,
  work: () => Promise<T>,
): Promise<T> {
  if (!onProgress) return work()
  let done = 0
  let left = dirtyBytes()
  const timer = setInterval(() => {
    const now = dirtyBytes()
    // The amount can also grow: with -o writeback the kernel buffers writes, and sends them at unmount.
    done += Math.max(0, left - now)
    left = now
    if (left > 0) onProgress({ phase: 'writing to the disk', done, total: done + left, unit: 'bytes' })
  }, LOOK_MS)
  try {
    return await work()
  } finally {
    clearInterval(timer)
  }
}
