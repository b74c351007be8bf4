/** Changes the settings that can drop history. Each function asks first if it would, and returns false on Cancel. */
import { call, get, queryOf } from './api.js'
import { bytes, exactly, plural } from './format.js'
import { choose } from './questions.js'
import type { RetentionLoss, Setting } from './types.js'

async function mayDrop(text: string): Promise<boolean> {
  return (await choose('Drop history?', `${text} This cannot be undone.`, ['Drop history'])) !== undefined
}

function lossText(loss: RetentionLoss): string {
  const part =
    loss.retentionMs === 0 ? 'the whole history' : `the history from before ${exactly(Date.now() - loss.retentionMs)}`
  const amount = `${plural(loss.versions, 'previous version')} and ${plural(loss.deletedFiles, 'deleted file')}`
  const rest = loss.becomesAuto ? ' Newer history is dropped too when space is short.' : ''
  if (loss.versions + loss.deletedFiles === 0) return `This drops ${part} on all devices.${rest}`
  return `This drops ${part} on all devices: at least ${amount} (${bytes(loss.bytes)}).${rest}`
}

export async function changeSetting(
  setting: Pick<Setting, 'name' | 'default'>,
  value: string | null,
): Promise<boolean> {
  if (setting.name === 'retention') {
    const { loss } = await get<{ loss: RetentionLoss | null }>(
      queryOf('previewRetention', { value: value ?? setting.default }),
    )
    if (loss && !(await mayDrop(lossText(loss)))) return false
  }
  await call('setConfig', { name: setting.name, value })
  return true
}

export async function changeCache(limitBytes: number | null): Promise<boolean> {
  if (limitBytes !== null) {
    const { historyBytes } = await get<{ historyBytes: number }>(queryOf('previewCache', { bytes: String(limitBytes) }))
    const text = `With this cache size, this device drops up to ${bytes(historyBytes)} of previous versions and deleted files.`
    if (historyBytes > 0 && !(await mayDrop(text))) return false
  }
  await call('setCache', { bytes: limitBytes })
  return true
}
