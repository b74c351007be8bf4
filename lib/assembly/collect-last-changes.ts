/** Before a device is set aside, fetches what it has left in mailboxes and on the connected storage devices. */
import type { PeerStatus } from '../api.js'
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Mailboxes } from '../mailbox/mailboxes.js'
import { delay } from '../util/wait.js'

/** Entries that come later can still be recovered as copies. */
const STORAGE_WAIT_MS = 10_000
const LOOK_MS = 100

export interface CollectingHost {
  readonly mailboxJobs: Pick<Mailboxes, 'list' | 'sync'>
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
  readonly timers: Timers
}

/** Throws EBUSY if a mailbox cannot be read, unless it `isForced`. */
export async function collectLastChanges(host: CollectingHost, isForced: boolean): Promise<void> {
  const { mailboxJobs, connection, timers } = host
  for (const { name } of mailboxJobs.list()) {
    await mailboxJobs.sync(name).catch((error: Error) => {
      if (isForced) return
      throw fail(
        'EBUSY',
        `the mailbox ${name} may have the device's last changes, but cannot be read (${error.message}); ` +
          'make it available, or use --force and copy those files later with dfs mailbox recover',
        error,
      )
    })
  }
  const isReceiving = (): boolean | undefined =>
    connection.network?.peers().some(({ role, owedFromPeer }) => role === 'storage' && owedFromPeer > 0)
  for (let waitedMs = 0; waitedMs < STORAGE_WAIT_MS && isReceiving(); waitedMs += LOOK_MS) await delay(timers, LOOK_MS)
}
