/** Retries temporary failures with exponential backoff and jitter. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Backoff } from '../../util/backoff.js'
import { BackendError, faultOf } from './backend.js'

const FIRST_MS = 200
const MAX_MS = 30_000

/**
 * The delay after failure number `failures` (from 1). It is random, so that devices that failed together do not retry
 * together.
 */
export function backoffMs(failures: number, error?: unknown): number {
  const asked = error instanceof BackendError ? error.waitMs : 0
  return Math.max(asked, Backoff.delayMs(FIRST_MS, MAX_MS, failures - 1) * (0.5 + Math.random() / 2))
}

/**
 * Calls `work` until it succeeds, fails permanently, or the next retry would come more than `forMs` after `sinceMs`. By
 * default, that is the time of the first failure, so that long work is retried too.
 */
export async function retrying<T>(
  work: () => Promise<T>,
  forMs: number,
  signal: AbortSignal,
  sinceMs?: number,
): Promise<T> {
  for (let failures = 1; ; failures++) {
    try {
      return await work()
    } catch (error) {
      const endMs = (sinceMs ??= performance.now()) + forMs
      const waitMs = backoffMs(failures, error)
      if (signal.aborted || faultOf(error) !== 'temporary' || performance.now() + waitMs > endMs) throw error
      await sleep(waitMs, undefined, { signal })
    }
  }
}
