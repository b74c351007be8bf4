import type { Command } from 'commander'
import type { Client } from '../../lib/client/client.js'
import { fail, isDfsError } from '../../lib/errors.js'
import type { UnmountAnswer } from '../../lib/client/mounting.js'
import { canonicalDir } from '../../lib/service/mountpoint.js'
import { heldText } from '../../lib/service/mounts.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { addLeaveOptions, ended, leaving, onlyHereFields, tellOnlyHere, type LeaveFlags } from '../leave.js'
import { onlyMount } from '../mount-hints.js'
import { writeJson } from '../output.js'
import { awaitRestart } from '../supervision.js'

interface Options extends GlobalOptions, LeaveFlags { lazy?: boolean; json?: boolean }

export function define(command: Command): void {
  addLeaveOptions(command)
    .description(`Unmounts the drive from the folder DIR, and returns once all writes are safely on disk. You can
leave out DIR if the drive has only one mount. If programs are still using the folder, the command
lists them and fails.

If \`dfs mount\` started the daemon, the daemon exits with its last mount, and this device stops
syncing. Before that, it waits for connected devices to receive any changes that exist only here,
and reports any that are left. Ctrl-C skips that wait; the drive is still unmounted.`)
    .option('--lazy', 'detach the folder even if programs are using it; their open files keep working')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs unmount
  dfs unmount --wait 600 /mnt/dfs
  dfs unmount --lazy /mnt/dfs`)
    .action((path: string | undefined, options: Options) => run(command, async (context) => unmount(context, path ?? await onlyMount(context), options), { onInterrupt: 'command' }))
}

async function unmount(context: Context, path: string, options: Options): Promise<void> {
  const { clearDeadMount, freeFolder } = await import('../recover.js')
  await awaitRestart(context.config.store)
  await freeFolder(path)
  const dir = await canonicalDir(path)
  const daemon = await context.daemon()
  const answer = daemon && await leaving(context, options, (leave) => daemon.unmount(dir, { lazy: options.lazy ?? false, ...leave })).catch((error: unknown) => {
    if (!isDfsError(error, 'NOT_MOUNTED')) throw error
    return undefined
  })
  if (answer) return tell(context, daemon, dir, answer, options.json ?? false)
  if (!(await clearDeadMount(dir))) throw fail('NOT_MOUNTED', `the drive in ${context.config.store} is not mounted on ${dir}; check the mount point with dfs status, or choose the right store with --store`)
  if (options.json) return writeJson({ dir, ended: false, wasDead: true })
  context.say(`Removed the stale mount on ${dir}. Its daemon was no longer running.`)
}

async function tell(context: Context, daemon: Client, dir: string, { ended: isOver, heldBy, onlyHere }: UnmountAnswer, json: boolean): Promise<void> {
  // The store is free then, for a mount or a copy right after this.
  if (isOver) await ended(daemon)
  if (json) return writeJson({ dir, ended: isOver, ...(heldBy && { heldBy }), ...onlyHereFields(onlyHere) })
  context.say(`Unmounted ${dir}.${heldBy ? ` The daemon keeps running: ${heldText(heldBy)}.` : ''}`)
  tellOnlyHere(context, onlyHere)
}
