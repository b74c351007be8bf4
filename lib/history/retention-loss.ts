/** Works out what another value of the setting `retention` would drop from the history. */
import type { RetentionLoss } from '../api/history.js'
import { turn } from '../clock.js'
import { AUTO_RETENTION_MS } from '../limits.js'
import type { Replica } from '../replica/replica.js'
import { SETTINGS } from '../tree/settings.js'
import { parseDuration } from '../util/units.js'

/** See HistoryApi.previewRetention. */
export async function retentionLoss(replica: Replica, value: string, nowMs: number): Promise<RetentionLoss | null> {
  const { history, settings, tree } = replica
  const text = SETTINGS.retention.normal(value)
  const retentionMs = text === 'auto' ? AUTO_RETENTION_MS : parseDuration(text)!
  const becomesAuto = text === 'auto' && !settings.isRetentionAuto
  if (!history.isOn() || (retentionMs >= settings.retentionMs && !becomesAuto)) return null
  const loss: RetentionLoss = { retentionMs, becomesAuto, versions: 0, deletedFiles: 0, bytes: 0 }
  // Other devices may have more history, and changes that they have not seen yet have no rows.
  let isAtRisk = replica.isShared
  tree.rows.flush()
  for (let rows = history.holdings(0); rows.length > 0; rows = history.holdings(rows.at(-1)!.n)) {
    for (const { kind, bytes, sinceMs } of rows) {
      const expires = retentionMs === 0 || sinceMs <= nowMs - retentionMs
      isAtRisk ||= expires || becomesAuto
      if (!expires || kind === 'none') continue
      loss[kind === 'deleted' ? 'deletedFiles' : 'versions']++
      loss.bytes += bytes
    }
    await turn()
  }
  return isAtRisk ? loss : null
}
