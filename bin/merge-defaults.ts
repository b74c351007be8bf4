/** The settings for a drive that a command creates. They do not apply to drives that a quorum orders. */
export async function mergeDefaults(
  order = 'causal',
): Promise<{ locks?: string; lateFiles?: string; wholeFolders?: string }> {
  const { isMerged } = await import('../lib/order/engines.js')
  return isMerged(order) ? { locks: 'connected', lateFiles: 'keep', wholeFolders: 'on' } : {}
}
