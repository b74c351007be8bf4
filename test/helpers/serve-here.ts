import type { Assert } from 'brittle'
import { rootOwners } from '../../bin/root-owners.js'
import { logPath, socketPath } from '../../lib/config.js'
import { Drive } from '../../lib/drive.js'
import { Daemon, type Mounter } from '../../lib/service/daemon.js'
import { DaemonLog } from '../../lib/service/log.js'

const NO_MOUNTS: Mounter = {
  mount: () => Promise.reject(new Error('this daemon does not mount')),
  holders: () => Promise.resolve([]),
}

/**
 * Creates a drive as `dfs create` does, and serves its control socket from this process until the test ends.
 * Commands then work through a daemon, at a fraction of the cost of `dfs serve`. It has no mounts, network or
 * servers.
 */
export async function createAndServeHere(t: Assert, store: string): Promise<void> {
  const daemon = await Daemon.start({
    drive: await Drive.create(store, rootOwners()),
    mounter: NO_MOUNTS,
    socket: socketPath(store),
    log: new DaemonLog(logPath(store)),
    lifetime: 'until-stopped',
  })
  t.teardown(() => daemon.stop({ lazy: true }).then(() => daemon.closed), { force: true, order: 1 })
}
