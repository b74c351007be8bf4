import type { Command } from 'commander'
import { MAX_PAUSE_MS } from '../../lib/limits.js'
import { pauseText } from '../../lib/status/pause-text.js'
import { parseSpan } from '../amounts.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { writeJson } from '../output.js'
import { withTraffic } from '../with-traffic.js'

type Options = GlobalOptions & { for?: string; json?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Stops this device from transferring file contents in the background: to and from other devices,
back ends and backups. Names still sync, and programs on any device can still read any file.
Files that you write meanwhile exist only on this device, except small ones.

The pause survives a restart. It lasts until you run \`dfs resume\`, or for the time given with --for.`,
    )
    .option('--for <duration>', 'resume automatically after this time, such as 30m or 2h')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs pause
  dfs pause --for 2h`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const forMs = options.for === undefined ? undefined : parseSpan('--for', options.for)
        if (forMs !== undefined && forMs > MAX_PAUSE_MS)
          throw usage(`--for expects at most one year, not '${options.for}'; omit it to pause until dfs resume`)
        const traffic = await withTraffic(context, (device) => device.pause({ forMs }))
        if (options.json) return writeJson(traffic)
        context.say(`${pauseText(traffic)}. Run dfs resume to continue${forMs === undefined ? '' : ' sooner'}.`)
      }),
    )
}
