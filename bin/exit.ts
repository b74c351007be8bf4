/** Ends the process, also when its terminal has hung up. */
import { closeSync, fstatSync } from 'node:fs'
import { isatty } from 'node:tty'

/**
 * Node gives terminals back as it found them, and aborts where one does not take that (ResetStdio in src/node.cc): EIO of one that has
 * hung up. It leaves descriptors alone that were closed.
 */
export function exit(code: number): never {
  for (const fd of [0, 1, 2]) {
    try {
      // A terminal that hung up is none any more.
      if (fstatSync(fd).isCharacterDevice() && !isatty(fd)) closeSync(fd)
    } catch {
      /* closed already */
    }
  }
  process.exit(code)
}
