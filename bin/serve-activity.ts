/** Tells the person who has started `dfs serve` on a terminal what the daemon is doing. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '../lib/client/client.js'
import type { Context } from './context.js'
import { visible } from './output.js'

const LOOK_MS = 3000
/** The status of a large drive takes a while, so the pause after it is at least this many times as long. */
const REST_TIMES = 100

/** Prints the connected devices and the verdict whenever they change, until the process ends. */
export async function tellActivity(context: Context): Promise<void> {
  context.say('It syncs until you press Ctrl-C.')
  for (let told = ''; !context.signal.aborted;) {
    const startMs = performance.now()
    const asking = Client.connect(context.config.store).then((client) =>
      client?.status().finally(() => void client.close()),
    )
    // The daemon may be reopening its store, or stopping.
    const { verdict, peers = [] } = (await asking.catch(() => undefined)) ?? {}
    const links =
      peers.length > 0
        ? `Connected to ${peers
            .map(({ name }) => name)
            .sort()
            .join(', ')}.`
        : 'No device is connected.'
    if (verdict && told !== links + verdict.code) {
      told = links + verdict.code
      context.say(`${new Date().toTimeString().slice(0, 8)} ${visible(`${links} ${verdict.text}`)}`)
    }
    await sleep(Math.max(LOOK_MS, (performance.now() - startMs) * REST_TIMES), undefined, { ref: false })
  }
}
