/** Reports mass deletions that a command collects while no daemon is running. */
import { deliver } from '../lib/alerts/channels.js'
import { channelsOf, readSettings } from '../lib/alerts/settings.js'
import { MassChanges, type MassChange } from '../lib/alerts/mass-changes.js'
import type { DriveApi } from '../lib/api.js'
import { Drive } from '../lib/drive.js'
import { massAlert } from '../lib/service/alerts.js'
import type { Context } from './context.js'

export async function reportingMassChanges(
  context: Context,
  drive: DriveApi,
  work: () => Promise<void>,
): Promise<void> {
  if (!(drive instanceof Drive)) return work()
  const found: MassChange[] = []
  const changes = new MassChanges(drive, (change) => found.push(change))
  const stop = drive.inbox.applied.on((...applied) => drive.tasks.run('alerts', () => changes.received(...applied)))
  try {
    await work()
  } finally {
    stop()
    changes.flush()
    for (const change of found) {
      const alert = await massAlert(drive, change)
      context.notice(`${alert.text} ${alert.advice}`)
      for (const channel of channelsOf(readSettings(drive.dir)))
        await deliver(alert, channel, { store: drive.dir, device: drive.deviceName })
    }
  }
}
