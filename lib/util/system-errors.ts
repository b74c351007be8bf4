/**
 * Turns system errors about disks, limits and permissions into messages that say what to do. They are not bugs in dfs.
 */
import { installationProblem, problemIn } from './installation.js'
import { codeOf, fail, understood, type DfsError, type DfsErrorCode } from '../errors.js'

const REFUSALS: Record<string, [DfsErrorCode, string]> = {
  EROFS: [
    'EIO',
    'the disk is mounted read-only, but dfs needs to write to it; remount it read-write, or copy the store to a writable disk',
  ],
  EMFILE: ['EIO', 'too many open files; raise the limit with ulimit -n 4096'],
  ENFILE: ['EIO', 'too many files are open on this machine; close some programs, or raise fs.file-max'],
  EACCES: ['EACCES', 'permission denied; run the command as the user who owns it'],
  EPERM: ['EPERM', 'operation not permitted; run the command as the user who owns it'],
  ENOSPC: ['ENOSPC', 'the disk is full; free some space'],
  EDQUOT: ['ENOSPC', 'disk quota exceeded; free some space'],
  EIO: ['EIO', 'input/output error, so the disk may be failing; check dmesg'],
  ENOMEM: ['EIO', 'out of memory; close some programs'],
  ENOTCONN: ['EIO', 'the path is on a mount whose daemon has exited; mount it again'],
  ECONNABORTED: ['EIO', 'the path is on a mount whose daemon has exited; mount it again'],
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
  const [errorCode, why] = REFUSALS[SQLITE[/^SQLITE_([A-Z]+)/.exec(code)?.[1] ?? ''] ?? codeOf(error)] ?? []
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
