/** The step that every gateway takes after a change and before its response. Uploads use confirmation.ts. */
import type { DriveApi } from '../api.js'

/** Waits until the changes of names and attributes are durable on this device, and visible on its mounts. */
export async function settle(drive: DriveApi): Promise<void> {
  await (drive.syncNames ? drive.syncNames() : drive.sync())
  await drive.told?.()
}
