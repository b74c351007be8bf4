/** Tells the user how much history a shorter retention or less space drops. */
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveApi } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import { connect } from '../lib/client/connect.js'
import { isDfsError } from '../lib/errors.js'
import { plural } from '../lib/status/wording.js'
import { shortSpan } from '../lib/util/amounts.js'
import { canAsk } from './ask.js'
import { confirmLoss } from './confirm-loss.js'
import type { Context } from './context.js'
import { formatBytes, visible } from './output.js'

/** Undefined if this value of `retention` drops nothing. */
export async function retentionLossText(drive: DriveApi, value: string): Promise<string | undefined> {
  const { loss } = await drive.previewRetention(value)
  if (loss === null) return undefined
  const { retentionMs, becomesAuto, versions, deletedFiles, bytes } = loss
  const part = retentionMs === 0 ? 'the whole history' : `the history that is older than ${shortSpan(retentionMs)}`
  const amount = `${plural(versions, 'previous version')} and ${plural(deletedFiles, 'deleted file')}`
  const rest = becomesAuto ? ' Newer history is dropped too when space is short.' : ''
  return `This drops ${part} on all devices: at least ${amount} (${formatBytes(bytes)}).${rest}`
}

/** The automatic history does not move to other devices. Undefined if a device loses none with this capacity. */
export async function capacityLossText(
  drive: DriveApi,
  id: string,
  capacityBytes: number,
): Promise<string | undefined> {
  const { history, placement } = await drive.status()
  const device = (await drive.devices()).find((one) => one.device === id)
  if (!history?.isAuto || !placement || !device) return undefined
  if (capacityBytes >= (device.placement?.capacityBytes ?? Infinity)) return undefined
  if (!device.isThisDevice)
    return `${visible(device.name)} drops the previous versions and deleted files that no longer fit. dfs status there shows their size.`
  const bytes = (await drive.previewCache(capacityBytes)).historyBytes
  return bytes ? `This device drops up to ${formatBytes(bytes)} of previous versions and deleted files.` : undefined
}

/** Call it before --cache is applied. Leaves the store closed, so that a daemon can open it. */
export async function confirmCacheLimit(context: Context, limitBytes: number | null | undefined): Promise<void> {
  if (typeof limitBytes !== 'number' || !canAsk() || !existsSync(join(context.config.store, 'keys'))) return
  const bytes = await historyBeyond(context, limitBytes)
  if (bytes === 0) return
  const loss = `With this cache size, this device drops up to ${formatBytes(bytes)} of previous versions and deleted files.`
  await confirmLoss(loss, 'Change the cache size?')
}

async function historyBeyond(context: Context, limitBytes: number): Promise<number> {
  let drive: DriveApi | undefined
  const umask = process.umask(0o077)
  try {
    const { store } = context.config
    // Root installs services for other users, and must not create files in their stores.
    const isOwn = statSync(store).uid === process.geteuid?.()
    drive = await (isOwn ? connect(store, { passphrase: () => context.passphrase() }) : Client.connect(store))
    if (!drive) return 0
    return (await drive.previewCache(limitBytes)).historyBytes
  } catch (error) {
    // A store that has not synced yet and a storage device have no history of their own.
    if (isDfsError(error, 'STORE_JOINING') || isDfsError(error, 'KEY_KIND')) return 0
    throw error
  } finally {
    await drive?.close()
    process.umask(umask)
  }
}
