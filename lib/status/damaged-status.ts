/** The status of a device whose index is too damaged for the usual one. It must still be able to say so. */
import type { DriveStatus } from '../api.js'
import { understood } from '../errors.js'
import { indexFindings } from './index-findings.js'

type Unknown = 'order' | 'mountpoints' | 'files' | 'logicalBytes' | 'chunks' | 'cache' | 'log'

/** Throws `error` unless known damage has caused it. All counts are 0. */
export function damagedStatus(
  error: unknown,
  common: Omit<DriveStatus, Unknown>,
  { mountpoints = [] }: { readonly mountpoints?: readonly { dir: string; driver: string }[] },
): DriveStatus {
  const [first, ...others] = indexFindings(common.indexDamage)
  if (understood(error)?.code !== 'STORE_DAMAGED' || first?.level !== 'danger') throw error
  return {
    ...common,
    order: '',
    mountpoints: mountpoints.map(({ dir, driver }) => ({ dir, driver })),
    files: 0,
    logicalBytes: 0,
    chunks: { here: 0, hereBytes: 0, owed: 0, owedBytes: 0, inline: 0, inlineBytes: 0 },
    cache: { limitBytes: null, usedBytes: common.disk.segments, pins: 0 },
    log: { entries: 0, bytes: 0, seq: 0 },
    verdict: { ...first, others },
  }
}
