/** The setting `locks` of a drive that a command creates. A drive whose order a quorum decides does not have it. */
export async function defaultLocks(order = 'causal'): Promise<{ locks?: string }> {
  const { isMerged } = await import('../lib/order/engines.js')
  return isMerged(order) ? { locks: 'connected' } : {}
}
