import { closeSync, fsyncSync, openSync } from 'node:fs'

/** Makes a file's content durable, or the names in a directory. Blocks this thread. */
export function fsyncPath(path: string): void {
  const fd = openSync(path, 'r')
  try {
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
}
