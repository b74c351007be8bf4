import type { CreateOptions } from '../lib/drive.js'

/** Where the defaults of a new drive differ from the meaning of an absent setting. */
export const DEFAULTS = { retention: 'auto', previews: 'local', 'upload-copies': 'auto' } as const
/** The same for the settings that apply only if a drive merges its changes. */
export const MERGED_DEFAULTS = {
  locks: 'connected',
  'late-files': 'keep',
  'whole-folders': 'on',
  'set-aside': 'auto',
} as const

/** The settings for a drive that a command creates. */
export async function driveDefaults(order = 'causal'): Promise<CreateOptions> {
  const { isMerged } = await import('../lib/order/engines.js')
  return {
    defaults: {
      ...DEFAULTS,
      ...(process.getuid?.() === 0 && { owners: 'keep' }),
      ...(isMerged(order) && MERGED_DEFAULTS),
    },
  }
}
