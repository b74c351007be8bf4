/**
 * Prints lines for a user who watches a daemon in the foreground.
 *
 * The reader may stall (a terminal after ctrl-S, a pager) or go away. The daemon must neither block, which would freeze
 * its mount, nor fail. So lines that are not read are dropped; they are still in daemon.log.
 */
import { closeSync, constants, openSync, writeSync } from 'node:fs'
import { isatty } from 'node:tty'

/** Twice the capacity of a pipe. Anything more would be stale by the time it is read. */
const MAX_UNREAD_BYTES = 128 * 1024

/** Returns a function that writes whole lines to standard output (1) or error (2). It never throws or blocks. */
export function onlooker(to: 1 | 2): (line: string) => void {
  return isatty(to) ? terminal(to) : stream(to === 1 ? process.stdout : process.stderr)
}

/**
 * Node's writes to a terminal block. So the terminal is opened a second time with O_NONBLOCK: setting the flag on our
 * own descriptor would affect the shell, too. A terminal of another user (sudo) cannot be opened, and gets no output.
 */
function terminal(to: number): (line: string) => void {
  let fd: number | undefined
  try {
    fd = openSync(`/proc/self/fd/${to}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY)
  } catch {
    return () => {}
  }
  return (line) => {
    if (fd === undefined) return
    try {
      writeSync(fd, line)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return
      // The terminal has hung up.
      closeSync(fd)
      fd = undefined
    }
  }
}

/** Node queues writes to pipes and sockets without a limit. */
function stream(output: NodeJS.WriteStream): (line: string) => void {
  let isGone = false
  output.on('error', () => (isGone = true))
  return (line) => {
    if (!isGone && output.writableLength < MAX_UNREAD_BYTES) output.write(line)
  }
}
