/**
 * Turns system errors about disks, limits and permissions into messages that say what to do. They are not bugs in dfs.
 */
import { installationProblem, problemIn } from './installation.js'
import { fail, understood, type DfsError, type DfsErrorCode } from '../errors.js'

const REFUSALS: Record<string, [DfsErrorCode, string]> = {
  EROFS: ['EIO', 'its disk is mounted read-only, and dfs has to write there; mount it for writing, or copy the store'],
  EMFILE: ['EIO', 'it may not open as many files as it needs; allow more with ulimit -n 4096'],
  ENFILE: ['EIO', 'too many files are open on this machine; end some programs, or raise fs.file-max'],
  EACCES: ['EACCES', 'permission denied; run the command as the user who owns it'],
  EPERM: ['EPERM', 'not permitted; run the command as the user who owns it'],
  ENOSPC: ['ENOSPC', 'its disk is full; free some space'],
  EDQUOT: ['ENOSPC', 'the quota of this user is used up; free some space'],
  EIO: ['EIO', 'its disk fails; see dmesg'],
  ENOMEM: ['EIO', 'there is not enough memory; end some programs'],
  ENOTCONN: ['EIO', 'it lies on a mount whose daemon has ended; mount that again'],
  ECONNABORTED: ['EIO', 'it lies on a mount whose daemon has ended; mount that again'],
}
const SQLITE: Record<string, string> = { READONLY: 'EROFS', CANTOPEN: 'EACCES', FULL: 'ENOSPC', NOMEM: 'ENOMEM' }

/**
 * Whether an error means that a mount's daemon has exited. Calls in flight at that moment fail with ECONNABORTED, and
 * all later calls with ENOTCONN.
 */
export function isFromDeadMount(error: unknown): boolean {
  const code = (error as { code?: unknown } | null)?.code
  return code === 'ENOTCONN' || code === 'ECONNABORTED'
}

/** Like `understood`, but also explains system errors and a broken installation. */
export function explained(error: unknown): DfsError | undefined {
  const problem = installationProblem(error)
  if (problem !== undefined) return fail('DAEMON_FAILED', problem, error)
  const known = understood(error)
  if (known) return known
  const { code, path, message } = (error ?? {}) as NodeJS.ErrnoException
  if (typeof code !== 'string') return undefined
  const [errorCode, why] = REFUSALS[SQLITE[/^SQLITE_([A-Z]+)/.exec(code)?.[1] ?? ''] ?? code] ?? []
  if (errorCode === undefined) return undefined
  // Some errors name their file in the message alone.
  const file = path ?? /'(\/[^']*)'/.exec(message)?.[1]
  return fail(errorCode, `${file ?? 'the store'}: ${why}`, error)
}

/** Like `explained`, for the last lines that a process wrote before it exited. */
export function explainedText(text: string): string | undefined {
  const code = /\b(EMFILE|ENFILE|EROFS|ENOSPC|ENOMEM)\b/.exec(text)?.[1]
  if (code !== undefined) return REFUSALS[code][1]
  if (/heap out of memory|Cannot allocate memory/.test(text)) return REFUSALS['ENOMEM'][1]
  return problemIn(text) ?? /^(?:\w*Error|dfs): .*$/m.exec(text)?.[0]
}
