import type { CreateOptions } from '../lib/drive.js'

/** The settings for a drive that a command creates. */
export async function driveDefaults(order = 'causal'): Promise<CreateOptions> {
  const { isMerged } = await import('../lib/order/engines.js')
  return {
    previews: 'local',
    uploadCopies: 'auto',
    ...(process.getuid?.() === 0 && { owners: 'keep' }),
    ...(isMerged(order) && { locks: 'connected', lateFiles: 'keep', wholeFolders: 'on', setAside: 'auto' }),
  }
}
