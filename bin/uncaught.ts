/** Ends a daemon after an exception that nothing has caught. */
import type { Drive } from '../lib/drive.js'
import { isForeign } from '../lib/faults/causes.js'
import type { Daemon } from '../lib/service/daemon.js'
import type { DaemonLog } from '../lib/service/log.js'
import { within } from '../lib/util/wait.js'
import { exit } from './exit.js'
import { isDfsError } from '../lib/errors.js'

const SAVE_MS = 5000

/**
 * Any part of the process may be inconsistent after such an exception, so it exits without closing the drive. Its mounts
 * stay in place for the next daemon.
 */
export function exitOnUncaught(
  daemon: Daemon,
  log: DaemonLog,
  drive: () => Pick<Drive, 'tasks' | 'sync' | 'journal'>,
): void {
  let isExiting = false
  const onFault = (error: unknown): void => {
    log.fault('running the daemon', error)
    // A store that has stopped commits nothing more, and is already being closed or reopened.
    if (isDfsError(error, 'STORE_STOPPED') || drive().journal.stopped) return
    const maySave = !isExiting && isForeign(error)
    isExiting = true
    drive().tasks.noteFatal(error)
    const end = (): never => {
      try {
        log.line('daemon exiting after an internal error')
        // A thread that waits for one of the mounts would keep the process from exiting.
        daemon.leaveMounts()
      } finally {
        exit(1)
      }
    }
    if (maySave) within(SAVE_MS, drive().sync()).then(end, end)
    else end()
  }
  process.on('uncaughtException', onFault)
  process.on('unhandledRejection', onFault)
}
