/** Tells how much is still to be written, while a daemon does something that waits for it: on a slow disk that takes minutes. */
import type { OnProgress } from '../api.js'

const LOOK_MS = 200

/** `dirtyBytes`: what programs have written and the disk does not have yet. Less than `LOOK_MS` is not worth a word. */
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
    // It also grows: the kernel gathers writes with -o writeback, and gives them when the folder is unmounted.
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
