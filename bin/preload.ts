/**
 * Loads at startup the modules that a daemon needs later. By then its program may have been replaced, or be missing
 * while `npm ci` runs. For threads, see lib/util/threads.ts.
 */
import { runningProgram } from '../lib/util/program.js'
import { keepThreads } from '../lib/util/threads.js'

/** Call it before the store is opened. A missing or incompatible driver is reported only when a mount needs it. */
export function preload(): void {
  keepThreads()
  void runningProgram()
  if (process.platform === 'linux')
    void import('../mount/kernel/mount.js')
      .then(async () => {
        ;(await import('../mount/native/index.js')).native()
      })
      .catch(() => {})
}
