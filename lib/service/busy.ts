/** Detects whether this process is making progress, from the kernel's count of its disk and network I/O. */
import { readFileSync } from 'node:fs'

/** Anything less is background noise: a log line, pings to other devices, the start of a small program. */
const MIN_BYTES = 64 * 1024

/**
 * Returns a function that reports whether work was done since its last call. That is always true on a system without
 * I/O counters.
 */
export function busyWatch(read: () => string = () => readFileSync('/proc/self/io', 'latin1')): () => boolean {
  // Bytes moved by system calls, plus those written to disk through mapped pages (proc(5), /proc/PID/io).
  const moved = () => {
    try {
      const said = read()
      return ['rchar', 'wchar', 'write_bytes'].reduce(
        (sum, name) => sum + Number(new RegExp(`^${name}: (\\d+)$`, 'm').exec(said)![1]),
        0,
      )
    } catch {
      return undefined
    }
  }
  let before = moved()
  return () => {
    const now = moved()
    const isBusy = now === undefined || before === undefined || now - before >= MIN_BYTES
    before = now
    return isBusy
  }
}
