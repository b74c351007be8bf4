/** Describes how far back the history reaches, for `dfs status` and `dfs gc`. */
import type { HistoryStatus } from '../lib/api.js'
import { formatSpan } from '../lib/status/wording.js'
import { shortSpan } from '../lib/util/amounts.js'
import { formatBytes } from './output.js'

export function historyText({ fromMs, retentionMs, isAuto, bytes = 0 }: HistoryStatus): string {
  const reach = `goes back ${formatSpan(Math.max(0, Date.now() - fromMs))}`
  return isAuto ? `${reach}, takes ${formatBytes(bytes)}` : `${reach} (retention is ${shortSpan(retentionMs)})`
}
