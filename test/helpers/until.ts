import { setTimeout as sleep } from 'node:timers/promises'

export interface UntilOptions {
  /** A safeguard against hangs. Tests must not rely on it as a time bound. */
  limitMs?: number
  /** The shortest pause between two attempts. */
  everyMs?: number
}

type NotYet = undefined | false

/**
 * Polls `condition` until it returns a truthy value, and returns that value. An attempt that throws counts as
 * "not yet". After `limitMs` it throws an error that names `what`, and the error of the last attempt if there was one.
 */
export async function until<T>(
  what: string,
  condition: () => T | NotYet | Promise<T | NotYet>,
  { limitMs = 90_000, everyMs = 20 }: UntilOptions = {},
): Promise<T> {
  const startMs = performance.now()
  for (;;) {
    const askedMs = performance.now()
    let cause: unknown
    try {
      const value = await condition()
      if (value) return value
    } catch (error) {
      cause = error
    }
    const nowMs = performance.now()
    if (nowMs - startMs > limitMs) {
      const last = cause instanceof Error ? `; last error: ${cause.message}` : ''
      throw new Error(`waited ${limitMs / 1000} s in vain: ${what}${last}`, { cause })
    }
    // Leave CPU time for the awaited work: pause for longer than the attempt took, and longer as the wait grows.
    const tookMs = nowMs - askedMs
    await sleep(Math.max(everyMs, tookMs, Math.min(4 * tookMs, 600), Math.min((nowMs - startMs) / 20, 200)))
  }
}
