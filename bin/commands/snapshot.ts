import type { Command } from 'commander'
import type { Snapshot } from '../../lib/api/snapshots.js'
import { fail } from '../../lib/errors.js'
import { plural } from '../../lib/status/wording.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { namesIn } from '../device-names.js'
import { formatBytes, pathFields, progressLine, visible, writeJson } from '../output.js'
import { writeTable } from '../table.js'
import { formatTime } from '../time.js'

interface Options extends GlobalOptions {
  json?: boolean
  yes?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Creates, lists and removes named snapshots. A snapshot saves the current state of the drive, or of
PATH, as the read-only folder .dfs/snapshots/NAME. Inside it, files have the same paths as in the
drive. The folder .dfs is at the top of the drive; it is never listed, so type its name.

A snapshot copies no file contents, and appears on all devices. It does not need history, and is
kept until you remove it. To get files back, copy them out with cp or dfs get.`,
    )
    .option('-y, --yes', 'with remove: do not ask for confirmation')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs snapshot create before-upgrade
  dfs snapshot create thesis-draft /thesis
  dfs snapshot list
  diff -r ~/drive/.dfs/snapshots/thesis-draft/thesis ~/drive/thesis
  dfs snapshot remove before-upgrade`,
    )
    .action((action: string | undefined, name: string | undefined, path: string | undefined, options: Options) =>
      run(command, (context) => perform(context, action ?? 'list', name, path, options), { onInterrupt: 'command' }),
    )
}

async function perform(
  context: Context,
  action: string,
  name: string | undefined,
  path: string | undefined,
  options: Options,
): Promise<void> {
  if (options.yes && action !== 'remove') throw usage('--yes applies only to dfs snapshot remove')
  switch (action) {
    case 'list':
      if (name !== undefined) throw usage('dfs snapshot list takes no arguments')
      return list(context, options)
    case 'create':
      if (name === undefined) throw usage('dfs snapshot create requires a name: dfs snapshot create NAME [PATH]')
      return create(context, name, path, options)
    case 'remove':
      if (name === undefined || path !== undefined)
        throw usage('dfs snapshot remove requires exactly one name: dfs snapshot remove NAME')
      return remove(context, name, options)
    default:
      throw usage(`unknown action '${action}'; use dfs snapshot create, list or remove`)
  }
}

async function list(context: Context, { json }: Options): Promise<void> {
  const drive = await context.drive()
  const snapshots = await drive.snapshots()
  if (json) return writeJson({ snapshots: snapshots.map(fieldsOf) })
  if (snapshots.length === 0) return context.say('There are no snapshots. Create one with dfs snapshot create NAME.')
  const nameOf = await namesIn(drive)
  const rows = snapshots.map(({ name, createdMs, device, deviceName, files, bytes, path }) => [
    visible(name),
    formatTime(createdMs),
    visible(nameOf({ device, name: deviceName })),
    String(files),
    formatBytes(bytes),
    visible(path),
  ])
  await writeTable([['NAME', 'CREATED', 'DEVICE', 'FILES', 'SIZE', 'PATH'], ...rows], [3, 4])
}

async function create(context: Context, name: string, given: string | undefined, { json }: Options): Promise<void> {
  const drive = await context.drive()
  const path = given === undefined ? undefined : await context.path(given)
  const progress = progressLine(context.quiet)
  const snapshot = await drive
    .createSnapshot(name, { path, signal: context.signal }, progress.update)
    .finally(() => progress.end())
  if (snapshot.missingFiles)
    context.notice(
      `no connected device has the contents of ${snapshot.missingFiles} of the files; if they are on a device that is set aside, the snapshot does not protect them until it is back`,
    )
  if (json) return writeJson(fieldsOf(snapshot))
  const size = `${snapshot.files} ${snapshot.files === 1 ? 'file' : 'files'}, ${formatBytes(snapshot.bytes)}`
  context.say(`Created the snapshot /.dfs/snapshots/${visible(name)} of ${visible(snapshot.path)}: ${size}`)
}

async function confirmRemoval(context: Context, name: string): Promise<void> {
  const drive = await context.drive()
  const find = async (): Promise<Snapshot | undefined> => (await drive.snapshots()).find((one) => one.name === name)
  const snapshot = await find()
  if (!snapshot) return
  const { createdMs, files, bytes } = snapshot
  const loss = `The snapshot ${visible(name)} of ${formatTime(createdMs)} has ${plural(files, 'file')} (${formatBytes(bytes)}).`
  await confirmLoss(loss, 'Remove it on all devices?')
  if ((await find())?.createdMs !== createdMs)
    throw fail('EBUSY', `the snapshot '${name}' was removed or replaced meanwhile; run dfs snapshot list`)
}

async function remove(context: Context, name: string, options: Options): Promise<void> {
  if (shouldAsk(options)) await confirmRemoval(context, name)
  await (await context.drive()).removeSnapshot(name)
  if (options.json) return writeJson({ removed: name })
  context.say(`Removed the snapshot ${visible(name)}`)
}

function fieldsOf(snapshot: Snapshot): object {
  return { ...snapshot, ...pathFields(snapshot.path), created: new Date(snapshot.createdMs).toISOString() }
}
