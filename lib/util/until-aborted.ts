/** Settles as `work` does, or throws the reason of `signal` as soon as that is aborted. The work continues either way. */
export async function untilAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  let onAbort = (): void => {}
  const aborted = new Promise<void>((resolve) => (onAbort = resolve))
  if (signal.aborted) onAbort()
  signal.addEventListener('abort', onAbort)
  await Promise.race([work, aborted]).finally(() => signal.removeEventListener('abort', onAbort))
  signal.throwIfAborted()
  return work
}
