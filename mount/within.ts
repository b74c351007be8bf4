/**
 * Waits until the kernel has taken in notifications, for at most `ms`: they may themselves wait for a lock that the
 * request in hand holds, or for a READ that waits for a peer.
 */
export function within(ms: number, drained: Promise<void>): Promise<void> {
  let timer: NodeJS.Timeout
  const late = new Promise<void>((resolve) => { timer = setTimeout(resolve, ms) })
  return Promise.race([drained, late]).finally(() => clearTimeout(timer))
}
