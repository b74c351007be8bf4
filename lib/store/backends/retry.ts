/** Trying again what may work in a moment, less and less often, and not at the same time as everybody else. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Backoff } from '../../util/backoff.js'
import { BackendError, faultOf } from './backend.js'

const FIRST_MS = 200
const MAX_MS = 30_000

/** How long to wait after failure number `failures` (from 1): random, so that devices which failed together do not return together. */
export function backoffMs(failures: number, error?: unknown): number {
  const asked = error instanceof BackendError ? error.waitMs : 0
  return Math.max(asked, Backoff.delayMs(FIRST_MS, MAX_MS, failures - 1) * (0.5 + Math.random() / 2))
}

/** Calls `work` until it succeeds, fails for good, or would have to go on for longer than `forMs`. */
export async function retrying<T>(work: () => Promise<T>, forMs: number, signal: AbortSignal): Promise<T> {
  const endMs = performance.now() + forMs
  for (let failures = 1; ; failures++) {
    try {
      return await work()
    } catch (error) {
      const waitMs = backoffMs(failures, error)
      if (signal.aborted || faultOf(error) !== 'temporary' || performance.now() + waitMs > endMs) throw error
      await sleep(waitMs, undefined, { signal })
    }
  }
}
