/** Explains to the user why the store is larger than its files. */
import type { DriveStatus } from '../lib/api.js'
import type { OverwrittenParts } from '../lib/api/history.js'
import { shortSpan } from '../lib/util/amounts.js'
import { formatBytes, visible } from './output.js'
import { formatAge } from './table.js'

const NOTABLE_BYTES = 1 << 20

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
  const inFiles = former.inFiles && former.inFiles.bytes >= NOTABLE_BYTES ? former.inFiles : undefined
  if (!inFiles) return `${kept} ${fateText(retentionMs)}`
  const restBytes = bytes - inFiles.bytes
  const rest = restBytes >= NOTABLE_BYTES ? `. Another ${formatBytes(restBytes)} ${fateText(retentionMs)}` : ''
  return `${formatBytes(inFiles.bytes)} of overwritten data ${repackingText(inFiles)}${rest}`
}

function fateText(retentionMs: number): string {
  return retentionMs > 0
    ? `is kept as history for ${shortSpan(retentionMs)}; change that with dfs config set retention`
    : 'will be freed soon; run dfs gc to free it now'
}

function repackingText({ repacking, devices }: OverwrittenParts): string {
  const names = devices.map((name) => visible(name)).join(', ')
  switch (repacking) {
    case 'on':
      return 'is stored together with data in use; dfs frees it wherever a third is overwritten, except in snapshots'
    case 'off':
      return 'is stored together with data in use; to free it, run dfs config set repack on'
    case 'waiting':
      return `is kept until ${names} ${devices.length === 1 ? 'has' : 'have'} synced; if a device will not return, remove it with dfs devices remove`
  }
}
