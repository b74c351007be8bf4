/** Tells bugs in dfs from the errors of its surroundings, and describes errors without the user's data. */
import { codeOf, isDfsError } from '../errors.js'

const OF_DISK = /^(EIO|ENOSPC|EDQUOT|EROFS|EFBIG|EUCLEAN|SQLITE_(IOERR|FULL|CORRUPT|NOTADB|READONLY|CANTOPEN).*)$/
const EXPECTED = /^(E[A-Z0-9]+|EAI_\w+|ABORT_ERR|ERR_STREAM_PREMATURE_CLOSE|SQLITE_(BUSY|NOMEM).*)$/
const MAX_FRAMES = 12
const MAX_FRAME_CHARS = 160
/** The folder of the compiled program. */
const OWN_CODE = new URL('../..', import.meta.url).href

/** Whether an error is unexpected: it does not come from the system or a back end, and is not meant for the user. */
export function isBug(error: unknown): boolean {
  if (!(error instanceof Error)) return true
  if (isDfsError(error) || 'fault' in error || 'syscall' in error || error.name === 'AbortError') return false
  return !EXPECTED.test(codeIn(error)) && !isDiskError(error)
}

/** Whether an error goes back to a disk that has failed, is full, or holds a damaged index. */
export function isDiskError(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  if (error.cause !== undefined) return isDiskError(error.cause)
  // dfs also uses EIO for data that it cannot decode.
  if (isDfsError(error)) return ['ENOSPC', 'STORE_DAMAGED', 'STORE_STOPPED'].includes(error.code)
  return OF_DISK.test(codeIn(error))
}

/**
 * Whether the complete stack trace of an error shows no code of dfs, as with an unhandled error of a socket. Such an
 * error cannot have interrupted a change to the drive.
 */
export function isForeign(error: unknown): boolean {
  const frames = framesOf(error)
  return frames.length > 0 && frames.length < Error.stackTraceLimit && !frames.some((one) => one.includes(OWN_CODE))
}

/** Describes an error without its message, which may name a file. */
export function traceOf(error: unknown): { detail: string; stack: string[] } {
  if (!(error instanceof Error)) return { detail: typeof error, stack: [] }
  if (isDfsError(error) && error.cause instanceof Error) return traceOf(error.cause)
  return { detail: `${error.name} ${codeIn(error)}`.trim(), stack: shortStack(framesOf(error)) }
}

/** Keeps the first frames, and removes the place of the installation, which may contain the user's name. */
export function shortStack(frames: string[]): string[] {
  return frames.slice(0, MAX_FRAMES).map((frame) =>
    frame
      .replace(OWN_CODE, '')
      .replace(/(?<=^|[( ])(file:)?\/(.*\/node_modules\/|.*\/)/, '')
      .slice(0, MAX_FRAME_CHARS),
  )
}

function framesOf(error: unknown): string[] {
  if (!(error instanceof Error)) return []
  // A message can have lines that look like frames.
  const lines = (error.stack ?? '').split('\n').slice(error.message.split('\n').length)
  return lines.flatMap((line) => /^\s+at (.*)$/.exec(line)?.[1] ?? [])
}

function codeIn(error: Error): string {
  const code: unknown = 'code' in error && codeOf(error)
  return typeof code === 'string' && /^\w+$/.test(code) ? code : ''
}
