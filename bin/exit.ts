/** Exits the process, even if its terminal has hung up. */
import { closeSync, fstatSync } from 'node:fs'
import { isatty } from 'node:tty'

/**
 * On exit, Node restores the state of terminals and aborts if that fails (ResetStdio in src/node.cc). A terminal that
 * has hung up fails with EIO. Node skips closed descriptors, so such terminals are closed first.
 */
export function exit(code: number): never {
  for (const fd of [0, 1, 2]) {
    try {
      // After a hangup, isatty() returns false.
      if (fstatSync(fd).isCharacterDevice() && !isatty(fd)) closeSync(fd)
    } catch {
      /* closed already */
    }
  }
  process.exit(code)
}
