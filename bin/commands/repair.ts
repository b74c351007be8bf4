import type { Command } from 'commander'
import { run, type Context, type GlobalOptions } from '../context.js'
import { chunks, isWhole, tellDanger } from '../damage-report.js'
import { EXIT } from '../exit-codes.js'
import { peerOption } from '../network-options.js'
import { visible, writeJson, writeLine } from '../output.js'
import { repairIndex, type IndexOutcome } from '../repair-index.js'

type Options = GlobalOptions & { json?: boolean; force?: boolean }

const NEXT_STEPS = {
  waiting: 'the index is damaged, and no device with an intact one could be reached; start dfs on one, then run dfs repair again, with --peer if this device has lost its address. If all other devices are gone or damaged too, remove them with dfs devices remove, run dfs repair --force, and copy the files listed above from their mounts',
  alone: 'the index is damaged, and the drive has no other device; restore a backup into a new store, or run dfs repair --force to go on without what is listed above',
}

export function define(command: Command): void {
  command
    .description(`Repairs this device's store. It rebuilds a damaged index, also if the store does not open, and gets
what that has lost from another device. Changes that have not synced are kept, and the drive is
remounted. It then replaces damaged or missing data with copies from other devices, and waits as
long as data keeps arriving. Use \`dfs scrub\` to search the data for more damage.
If something cannot be recovered, it lists the affected files and exits with code 5.
Ctrl-C stops the waiting, and the daemon continues the repair.`)
    .option('--force', 'if all other devices have been removed: give up the files that a damaged index has lost')
    .addOption(peerOption())
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs repair
  dfs repair --json | jq -r '.left.paths[]'`)
    .action(({ json = false, force = false, peer = [] }: Options) => run(command, async (context) => {
      const index = await repairIndex(context, force, peer)
      const drive = await context.drive()
      const report = await context.working((onProgress) => drive.mend(onProgress))
      if (json) {
        await writeJson({ ...report, index })
        return isWhole(report.left) && index.state === 'sound' ? EXIT.ok : EXIT.damaged
      }
      await tellIndex(context, index)
      if (index.state !== 'sound') return EXIT.damaged
      const { damaged, missing, mended, fetched } = report
      if (damaged + missing > 0) context.say(`${chunks(damaged)} damaged, ${mended} repaired; ${chunks(missing)} missing, ${fetched} downloaded.`)
      else context.say(index.wasDamaged ? 'No data is damaged or missing.' : 'Nothing is damaged or missing.')
      return tellDanger(context, report.left)
    }))
}

async function tellIndex(context: Context, { state, problems, givenUp, wasDamaged }: IndexOutcome): Promise<void> {
  for (const { path = '', detail } of [...givenUp, ...problems]) await writeLine(visible(path === '' ? detail : `${path}: ${detail}`))
  if (state === 'waiting' || state === 'alone') context.warn(NEXT_STEPS[state])
  else if (wasDamaged) context.say('The index was damaged, and has been rebuilt. `dfs status` says if anything was lost.')
}
