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
  const kept = `${formatBytes(bytes)} of deleted and overwritten data`
  if (first) {
    const who = waitsFor
      .map(
        ({ name, lastSeenMs }) =>
          `${visible(name)} (${lastSeenMs === null ? 'never connected' : `last seen ${formatAge(lastSeenMs)}`})`,
      )
      .join(', ')
    return `${kept} is kept until ${who} ${waitsFor.length === 1 ? 'has' : 'have'} synced; if ${visible(first.name)} will not return, run dfs devices aside ${visible(first.name)}`
  }
  if (retentionMs > 0)
    return `${kept} is kept as history for ${shortSpan(retentionMs)}; change that with dfs config set retention`
  return `${kept} will be freed soon; run dfs gc to free it now`
}
