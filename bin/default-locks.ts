/** The `locks` setting for a drive that a command creates. It does not apply to drives that a quorum orders. */
export async function defaultLocks(order = 'causal'): Promise<{ locks?: string }> {
  const { isMerged } = await import('../lib/order/engines.js')
  return isMerged(order) ? { locks: 'connected' } : {}
}
