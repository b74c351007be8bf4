import { ReadStream } from 'node:fs'

/**
 * Returns `process.stdin` for a reader that may destroy it, as leaving a `for await` loop does.
 *
 * If standard input is a file, Node would then close descriptor 0. The next socket or file would get that number, and
 * libuv aborts the process when it closes one of the first three descriptors. Pipes and terminals stay open anyway.
 */
export function standardInput(): NodeJS.ReadStream {
  const { stdin } = process
  if (stdin instanceof ReadStream) stdin._destroy = (error, done): void => done(error)
  return stdin
}
