/**
 * What a daemon needs later, loaded when it starts: by then its program may have been replaced, or be gone for the seconds that
 * `npm ci` takes. Threads: lib/util/threads.ts.
 */
import { keepThreads } from '../lib/util/threads.js'

/** Before the store is opened. The driver that is not there, or not for this system, is missed when somebody mounts with it. */
export function preload(): void {
  keepThreads()
  if (process.platform === 'linux')
    void import('../mount/kernel/mount.js')
      .then(async () => {
        ;(await import('../mount/native/index.js')).native()
      })
      .catch(() => {})
}
