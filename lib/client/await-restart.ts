/** Waits for a daemon that is being restarted. Opening its store or mounting meanwhile would end its mounts. */
import { statfs } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from './client.js'
import { StateFile } from './daemon-state.js'

const RESTART_MS = 15_000
const POLL_MS = 50

/** Connects to the daemon of `store`. Undefined if none runs, and none comes back in time. Throws as Client.connect. */
export async function connectAfterRestart(store: string): Promise<Client | undefined> {
  let probe: Promise<unknown> | undefined
  let isDead = false
  for (const endMs = performance.now() + RESTART_MS; ; await sleep(POLL_MS)) {
    const client = await Client.connect(store)
    const state = client || isDead || performance.now() > endMs ? undefined : new StateFile(store).read()
    if (!state) return client
    if (state.keeper !== 'systemd') continue
    // The file stays when systemd has given up. The mount tells: it lets calls wait only while it is kept.
    if (state.mounts.length === 0) return undefined
    probe ??= statfs(state.mounts[0].dir)
      .catch(() => {})
      .finally(() => (isDead = true))
  }
}
