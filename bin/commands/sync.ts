import { Option, type Command } from 'commander'
import { isDfsError } from '../../lib/errors.js'
import { MAX_ACKS, READ_DEADLINE_MS } from '../../lib/limits.js'
import { parseSeconds } from '../amounts.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { noticeUpgrades } from '../upgrade-notice.js'
import { waitForDevices } from '../wait-for-devices.js'

type Options = GlobalOptions & { wait?: boolean; force?: boolean; acks?: string; timeout: string }

export function define(command: Command): void {
  command
    .description(`Waits until everything written to the drive so far is safely on this device's disk. Devices sync
with each other automatically, so you only need this command to be sure that they have finished.

With --wait, it also asks the other devices for their changes, and waits until the data has reached
every device that should store it: as many as the replication setting requires, or by default all
devices that store everything. A storage device or a mailbox stands in for a device that is off.
Without one, the command waits for that device, or until the time given with --timeout. It fails,
and lists the files, if their contents are on no device or only on devices that are being drained.

With --acks N, or if a mount has -o acks=N, it waits until N other devices have saved this
device's changes to disk, and fails if they do not confirm that in time. Ctrl-C only stops the
waiting.`)
    .option('--wait', 'also wait until this device and the others have the same data')
    .option('--force', 'with --wait: warn about files without a lasting copy instead of failing')
    .addOption(new Option('--acks <n>', 'wait until this many other devices have saved this device\'s changes').default(undefined, 'the acks option of the mounts'))
    .addOption(new Option('--timeout <seconds>', 'with --acks: fail after this long without progress; with only --wait: after this long').default(String(READ_DEADLINE_MS / 1000), `${READ_DEADLINE_MS / 1000} for --acks, no limit for --wait`))
    .addHelpText('after', `
Examples:
  dfs sync
  dfs sync --wait
  dfs sync --acks 2`)
    .action((options: Options) => run(command, async (context) => {
      const acks = options.acks === undefined ? 'mounts' as const : number('--acks', options.acks, 0, MAX_ACKS)
      const timeoutMs = parseSeconds('--timeout', options.timeout, 1, 86_400) * 1000
      if (options.force && !options.wait) throw usage('--force requires --wait')
      const drive = await context.drive()
      if (options.wait || (acks !== 'mounts' && acks > 0)) await noticeUpgrades(context)
      if (!options.wait || acks !== 'mounts') await drive.sync({ acks, timeoutMs })
      if (!options.wait) return
      const isLimited = acks === 'mounts' && command.getOptionValueSource('timeout') === 'cli'
      await waitForDevices(context, isLimited ? timeoutMs : undefined).catch((error: unknown) => {
        if (!options.force || !(isDfsError(error, 'CONTENT_LOST') || isDfsError(error, 'LAST_COPY'))) throw error
        context.notice((error as Error).message)
      })
    }))
}

function number(name: string, text: string, least: number, most: number): number {
  if (!/^\d{1,6}$/.test(text) || Number(text) < least || Number(text) > most) throw usage(`${name} expects a number from ${least} to ${most}, not '${text}'`)
  return Number(text)
}
