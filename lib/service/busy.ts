/** Whether this process gets on with its work: what it reads and writes, on disks and for other devices, by the kernel's count. */
import { readFileSync } from 'node:fs'

/** Less is talk: a line of the log, pings to other devices, the start of a small program. */
const MIN_BYTES = 64 * 1024

/** Gives a function that says whether work was done since it was called last. Where the system does not count, there always was. */
export function busyWatch(read: () => string = () => readFileSync('/proc/self/io', 'latin1')): () => boolean {
  // What calls move, and what mapped pages bring to the disk (proc(5), /proc/PID/io).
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
