/** Promises that wait on `Timers`, so that the simulator controls them. */
import { systemTimers, type Timers } from '../clock.js'

/** Resolves after `delayMs`. */
export function delay(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((resolve) => void timers.after(delayMs, resolve))
}

/** Resolves after the callbacks that are already waiting on the event loop. */
export function nextTurn(timers: Timers): Promise<void> {
  return new Promise((resolve) => timers.soon(resolve))
}

/** Settles as `work` does, or rejects with the signal's reason. The work continues either way. */
export function unlessAborted<T>(signal: AbortSignal, work: Promise<T> | T): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>()
  const abort = (): void => reject(signal.reason)
  if (signal.aborted) abort()
  else signal.addEventListener('abort', abort, { once: true })
  Promise.resolve(work).then(resolve, reject)
  return promise.finally(() => signal.removeEventListener('abort', abort))
}

/** Settles as `work` does, or resolves to undefined after `limitMs`. The work continues either way. */
export function within<T>(limitMs: number, work: Promise<T>, timers = systemTimers): Promise<T | undefined> {
  let cancel: () => void
  const late = new Promise<undefined>((resolve) => (cancel = timers.after(limitMs, () => resolve(undefined))))
  return Promise.race([work, late]).finally(() => cancel())
}
