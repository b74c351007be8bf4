import type { Command } from 'commander'
import { Client } from '../../lib/client/client.js'
import { run, type GlobalOptions } from '../context.js'
import { chunks, isWhole, tellDanger } from '../damage-report.js'
import { EXIT } from '../exit-codes.js'
import { writeJson } from '../output.js'

type Options = GlobalOptions & { json?: boolean }

export function define(command: Command): void {
  command
    .description(`Replaces damaged or missing data on this device with copies from other devices, and waits as long
as data keeps arriving. It rechecks only damage that is already known; use \`dfs scrub\` to search
for more. If some data cannot be recovered, it lists the affected files and exits with code 5.
Ctrl-C stops the waiting, and the daemon continues the repair.`)
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs repair
  dfs repair --json | jq -r '.left.paths[]'`)
    .action(({ json = false }: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const report = await context.working((onProgress) => drive.mend(onProgress))
      if (json) {
        await writeJson(report)
        return isWhole(report.left) ? EXIT.ok : EXIT.damaged
      }
      const { damaged, missing, mended, fetched } = report
      context.say(damaged + missing === 0 ? 'Nothing is damaged or missing.' : `${chunks(damaged)} damaged, ${mended} repaired; ${chunks(missing)} missing, ${fetched} downloaded.`)
      const code = await tellDanger(context, report.left)
      if (code !== EXIT.ok && !(drive instanceof Client)) context.notice('the daemon is not running, so no other device was contacted; run dfs mount or dfs serve, then try again')
      return code
    }))
}
