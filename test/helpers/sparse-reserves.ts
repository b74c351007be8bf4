/**
 * A store writes 92 MiB of zeros when it is opened, so that it owns blocks if its disk fills up. That is most of the CPU
 * time that a small drive costs. The runner's scratch folder in memory never fills up, so holes do as well there.
 * Stores on any other file system, such as the disk and the small disks of the tests, get real blocks.
 *
 * Import this module before any module of a store.
 */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { promisify } from 'node:util'

const TMPFS_MAGIC = 0x01021994
const MIN_FREE_BYTES = 4 * 2 ** 30
const PREALLOCATED = /\/(reserve|reserve\.content|redo|index\.db-wal)$/
/** The buffer from which a store fills these files. */
const ZEROS = Buffer.alloc(1 << 20)

const scratchDevice = fs.statSync(tmpdir()).dev

/** If these arguments of a write append zeros to a preallocated file, appends a hole instead and returns its length. */
function appendHole(fd: number, ...[data, offset, length, position]: unknown[]): number | undefined {
  if (!Buffer.isBuffer(data) || data.length !== ZEROS.length || offset !== 0 || typeof length !== 'number') return
  const { dev, size } = fs.fstatSync(fd)
  if (dev !== scratchDevice || size !== position) return
  if (!PREALLOCATED.test(fs.readlinkSync(`/proc/self/fd/${fd}`)) || !data.equals(ZEROS)) return
  fs.ftruncateSync(fd, size + length)
  return length
}

const { type, bavail, bsize } = fs.statfsSync(tmpdir())
if (type === TMPFS_MAGIC && bavail * bsize >= MIN_FREE_BYTES) {
  type Write<Result> = (fd: number, ...args: unknown[]) => Result
  const writeSync = fs.writeSync as Write<number>
  const write = fs.write as Write<void>
  const writeAsync = promisify(fs.write) as Write<Promise<unknown>>
  const replacements: Record<string, Write<unknown>> = {
    writeSync: (fd, ...args) => appendHole(fd, ...args) ?? writeSync(fd, ...args),
    write: Object.assign((fd: number, ...args: unknown[]) => write(fd, ...args), {
      [promisify.custom]: async (fd: number, ...args: unknown[]) => {
        const bytesWritten = appendHole(fd, ...args)
        return bytesWritten === undefined ? writeAsync(fd, ...args) : { bytesWritten, buffer: args[0] }
      },
    }),
  }
  Object.assign(fs, replacements)
  syncBuiltinESMExports()
}
