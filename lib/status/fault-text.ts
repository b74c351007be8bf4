/** Describes faults and suspended tasks for `dfs status`, `dfs doctor` and the daemon's log. */
import type { Finding } from '../api.js'
import type { Fault, FaultStatus } from '../api/faults.js'
import { TASKS } from '../faults/activity.js'
import { formatSpan, listOf } from './wording.js'

const REPORT = 'run `dfs doctor --report` and attach the file to a bug report'
const CAUSES: Record<Fault['cause'], { text: string; advice: string }> = {
  bug: { text: 'an internal error, which is a bug in dfs', advice: REPORT },
  freeze: { text: 'a freeze, which is a bug in dfs', advice: REPORT },
  crash: { text: 'a crash, which is a bug in dfs', advice: REPORT },
  disk: { text: 'an I/O error', advice: 'check the disk of the store and its free space, then run `dfs fsck`' },
  killed: {
    text: 'a kill signal, possibly for lack of memory',
    advice: 'if you did not kill the daemon, see the kernel log (`dmesg`)',
  },
  died: { text: 'a crash or a kill signal', advice: 'see `dfs service logs` or the kernel log (`dmesg`)' },
  startup: { text: 'an error', advice: 'run `dfs mount DIR`, which reports the problem if it persists' },
  link: { text: 'invalid data', advice: `dfs reconnects by itself; if this repeats, ${REPORT}` },
}

const OBSTACLES = new Map([
  ['PASSPHRASE_NEEDED', 'it needs the passphrase'],
  ['PASSPHRASE_WRONG', 'it needs the passphrase'],
  ['MOUNTPOINT_BUSY', 'another file system is mounted on or inside its mount point'],
])

export function faultText({ cause, detail, tasks, isFatal }: Fault): string {
  if (cause === 'startup') return `the daemon could not be restarted (${OBSTACLES.get(detail) ?? detail})`
  if (cause === 'link') return `a connection to another device ended because of ${CAUSES.link.text} (${detail})`
  const work = listOf(tasks.map((task) => TASKS[task].title))
  const { text } = causeOf(cause)
  return isFatal
    ? `the drive was interrupted by ${text} (${detail}${work && `; task: ${work}`})`
    : `${work || 'a request or a connection'} failed with ${text} (${detail})`
}

/** A warning about the latest fault that closed the drive, and one about any later fault. */
export function faultWarnings({ recent }: FaultStatus, nowMs: number): string[] {
  const fatal = recent.filter(({ isFatal }) => isFatal)
  return [...new Set([...fatal.slice(-1), ...recent.slice(-1)])].map((fault) => {
    const count = fault.isFatal && fatal.length > 1 ? `, after at least ${fatal.length - 1} more within a day` : ''
    // The intent ring survives anything else.
    const loss =
      fault.isFatal && ['died', 'disk'].includes(fault.cause)
        ? '; the last writes before that may be missing unless they were synced'
        : ''
    const age = formatSpan(Math.max(0, nowMs - fault.atMs))
    return `${age} ago, ${faultText(fault)}${count}${loss}; ${causeOf(fault.cause).advice}`
  })
}

export function suspensionFindings({ suspended }: FaultStatus, nowMs: number): Finding[] {
  return suspended.map(({ task, cause, retryAtMs }) => ({
    level: 'warning',
    code: 'suspended',
    title: task === 'receiving' ? 'Not receiving' : 'Work suspended',
    text: `dfs has suspended ${TASKS[task].title} after ${causeOf(cause).text}.`,
    advice: `It tries again in ${formatSpan(Math.max(0, retryAtMs - nowMs))}, after an upgrade, or when you run \`dfs resume\`.`,
  }))
}

/** A later version of dfs may have recorded a cause that this one does not know. */
function causeOf(cause: Fault['cause']): { text: string; advice: string } {
  return CAUSES[cause] ?? CAUSES.bug
}
