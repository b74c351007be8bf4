/** What `dfs status` and `dfs scrub` say about damaged metadata. */
import type { DriveStatus, Finding, FsckProblem } from '../api.js'

const isOfSnapshot = ({ kind }: FsckProblem): boolean => kind === 'snapshot-damaged'

export function metadataFindings({ scrub }: Pick<DriveStatus, 'scrub'>): Finding[] {
  const problems = scrub?.problems
  if (!problems) return []
  const text = problems.some(isOfSnapshot)
    ? 'The metadata on this storage device is damaged, so the drive cannot be recovered from it.'
    : 'The metadata on this device is damaged.'
  return [{ level: 'danger', code: 'damaged', title: 'Damaged metadata', text, advice: metadataAdvice(problems) }]
}

export function metadataAdvice(problems: readonly FsckProblem[]): string {
  return problems.every(isOfSnapshot)
    ? 'Connect a device with the full key, which replaces it.'
    : 'Run `dfs repair` and `dfs fsck --repair`. If problems remain, keep this store, and join the drive with a new one or restore a backup.'
}
