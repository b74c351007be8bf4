/**
 * Lets background threads of a daemon yield to its other threads.
 *
 * The kernel's scheduler knows best how busy programs are, whereas a limit on requests would have to guess which
 * resource is scarce. An unprivileged user cannot lower a niceness again, so it also applies when a program reads from
 * another device. Without autogroups, that stream would drop to a third of its speed next to two busy loops. A daemon
 * in the foreground of a terminal shares its session with the other programs in that terminal.
 */
import { readFileSync, readlinkSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { basename } from 'node:path'

/**
 * Added to the process's niceness. The thread gets about a tenth of the CPU time of a competing thread, plus all idle
 * time.
 */
const NICER = 10
const NICEST = 19
/** If '1', niceness only applies among the threads of one session, such as a daemon's (sched(7), autogroups). */
const AUTOGROUP = '/proc/sys/kernel/sched_autogroup_enabled'

/**
 * Lowers the priority of the calling thread (on Linux, niceness is per thread). Call this when the thread starts. When
 * CPU time is scarce, the thread then yields to reads and writes on the drive, but not to the machine's other work.
 */
export function giveWay(): void {
  try {
    if (readFileSync(AUTOGROUP, 'latin1').trim() !== '1') return
    const thread = Number(basename(readlinkSync('/proc/thread-self')))
    setPriority(thread, Math.min(NICEST, getPriority(thread) + NICER))
  } catch {
    // Not Linux, or a kernel without autogroups.
  }
}
