/** The step that every gateway takes after a change and before its response. */
import type { DriveApi } from '../api.js'

/**
 * Waits until the change is durable and visible on mounts. 'names' is enough for files that were named only once their
 * content was complete, and does not wait for other writers. 'content' is for files that were written under their
 * names.
 */
export async function settle(drive: DriveApi, what: 'names' | 'content'): Promise<void> {
  await (what === 'names' && drive.syncNames ? drive.syncNames() : drive.sync())
  await drive.told?.()
}
