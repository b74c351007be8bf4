/** Creates a small local file with synchronous calls, which cost far less than trips through the thread pool. */
import { closeSync, fchmodSync, fchownSync, ftruncateSync, futimesSync, openSync, writeSync } from 'node:fs'
import type { Path } from '../api.js'
import type { SmallFile } from '../api/file-batches.js'
import { namedNow } from './host.js'
import { dataRanges } from './sparse.js'

/** Throws EEXIST if the name is taken, even by a symlink. */
export function writeNow(path: Path, { mode, atimeMs, mtimeMs, owner, data }: SmallFile): void {
  namedNow(path, () => {
    const fd = openSync(path, 'wx', 0o600)
    try {
      let at = 0
      for (const [start, end] of dataRanges(data))
        for (at = start; at < end;) at += writeSync(fd, data, at, end - at, at)
      if (at < data.length) ftruncateSync(fd, data.length)
      if (owner) fchownSync(fd, owner.uid, owner.gid)
      // After chown, which clears the setuid and setgid bits.
      fchmodSync(fd, mode)
      // Node takes a negative number for the present time, but not a string.
      futimesSync(fd, String(atimeMs / 1000), String(mtimeMs / 1000))
    } finally {
      closeSync(fd)
    }
  })
}
