import type { Command } from 'commander'
import { run, type GlobalOptions } from '../context.js'
import { writeJson } from '../output.js'
import { withTraffic } from '../with-traffic.js'
import { FaultLog } from '../../lib/faults/fault-log.js'

type Options = GlobalOptions & { json?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Ends a pause, whether it came from \`dfs pause\` or from a metered connection. In the second case,
dfs pauses again the next time that you switch from an unmetered connection to a metered one.
Bandwidth limits stay in effect.

The command also retries any work that dfs has suspended after an internal error.`,
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs resume`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const { node, store } = context.config
        const wasSuspended = !node && new FaultLog(store).status().suspended.length > 0
        const [{ pausedBy }, traffic] = await withTraffic(context, async (device) => [
          await device.traffic(),
          await device.resume(),
        ])
        if (options.json) return writeJson(traffic)
        if (wasSuspended) context.say('Retrying the suspended work.')
        if (pausedBy === null) return context.say('Background transfers were not paused.')
        context.say(`Resumed background transfers${traffic.isMetered ? ', although the connection is metered' : ''}.`)
      }),
    )
}
