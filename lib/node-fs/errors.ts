/** Errors in the form that node:fs throws them. */
import { constants } from 'node:os'
import { isDfsError } from '../errors.js'

/** Creates an error with a Node-specific code. */
export function nodeError(code: string, message: string): Error & { code: string } {
  return Object.assign(new Error(message), { code })
}

/** Throws the same error as Node's functions if the signal is aborted. */
export function checkAborted(signal: AbortSignal | undefined | null): void {
  if (signal?.aborted) throw abortError(signal)
}

export function abortError({ reason }: AbortSignal): Error {
  const error = new Error('The operation was aborted', { cause: reason })
  return Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' })
}

/**
 * Adds the fields that Node sets on a failed call (errno, syscall and the paths), unless a nested call has set them.
 */
export function described(error: unknown, syscall: string, path?: unknown, dest?: unknown): unknown {
  if (!isDfsError(error) || 'syscall' in error || !(error.code in constants.errno)) return error
  const errno = -constants.errno[error.code as keyof typeof constants.errno]
  const paths = { ...(path !== undefined && { path: textOf(path) }), ...(dest !== undefined && { dest: textOf(dest) }) }
  return Object.assign(error, { errno, syscall, ...paths })
}

function textOf(path: unknown): string {
  return Buffer.isBuffer(path) ? path.toString() : String(path)
}
