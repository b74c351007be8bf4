/** Explains to the user why the store is larger than its files. */
import type { DriveStatus } from '../lib/api.js'
import { shortSpan } from '../lib/util/amounts.js'
import { formatBytes, visible } from './output.js'
import { formatAge } from './table.js'

/** Returns undefined if there is nothing to explain. */
export function formerText({ former }: Pick<DriveStatus, 'former'>): string | undefined {
  if (!former) return undefined
  const { bytes, waitsFor, retentionMs } = former
  const [first] = waitsFor
  const kept = `${formatBytes(bytes)} of deleted and replaced content`
  if (first) {
    const who = waitsFor
      .map(({ name, lastSeenMs }) => `${visible(name)} (seen ${lastSeenMs === null ? 'never' : formatAge(lastSeenMs)})`)
      .join(', ')
    return `${kept} stays until ${who} has seen the changes; if it does not come back: dfs devices aside ${visible(first.name)}`
  }
  if (retentionMs > 0)
    return `${kept} stays for the drive's retention of ${shortSpan(retentionMs)}; dfs config set retention changes that`
  return `${kept} is given back soon, or by dfs gc`
}
