import type { Command } from 'commander'
import type { DriveApi, QuorumStatus } from '../../lib/api.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { findDevice } from '../find-device.js'
import { visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions {
  json?: boolean
  force?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Shows or chooses the voters of a drive that was created with \`--order raft\`. Voters are the
devices that agree on the order of changes. Without arguments, lists them and says how many can
fail. With device names or ids, makes those devices the voters. They must all be connected and
have etcd installed. You can keep using the drive during the change.

The drive accepts changes only while a majority of the voters is connected. Three voters tolerate
one failure, and five tolerate two; two are no safer than one. Choose devices that are always on.
Storage devices can vote too.

\`dfs quorum rebuild --force\` recovers the drive after half or more of the voters are permanently
lost. This device becomes the only voter. The last changes before the loss may be missing, and old
voters that return no longer vote.

\`dfs quorum move ADDRESS\` switches a drive that was created with \`--order etcd://...\` to a
different etcd cluster or a new address. Without an address, it makes a raft or etcd drive use its
cluster again after that cluster was restored or replaced. Run it on one device; the others follow
when they connect to that device. No files are copied.`,
    )
    .option('--force', 'with rebuild or move: discard changes that have not reached this device')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs quorum
  dfs quorum laptop server attic
  dfs quorum rebuild --force
  dfs quorum move etcd://db4:2379,db5:2379,db6:2379/family`,
    )
    .action((names: string[], options: Options) =>
      run(command, async (context) => {
        const drive = await context.drive()
        const isRebuilt = names.length === 1 && names[0] === 'rebuild'
        if (await isMove(drive, names)) return move(context, drive, names[1], options)
        if (options.force && !isRebuilt) throw usage('--force applies only to dfs quorum rebuild and dfs quorum move')
        if (isRebuilt) await rebuild(drive, options.force ?? false)
        else if (names.length > 0) await change(context, drive, names)
        const { quorum, order } = await drive.status()
        if (!quorum)
          throw usage(
            order === ''
              ? 'this storage device is not a voter and cannot list the voters'
              : `this drive has no voters, because its ordering mode is ${order} and not raft`,
          )
        return options.json ? writeJson(quorum) : show(quorum)
      }),
    )
}

/** Whether the arguments mean the action `move`, and not a device that is named "move". */
async function isMove(drive: DriveApi, names: readonly string[]): Promise<boolean> {
  return (
    names[0] === 'move' &&
    names.length <= 2 &&
    (names[1]?.includes('://') || !(await drive.devices()).some(({ name }) => name === 'move'))
  )
}

async function move(
  context: Context,
  drive: DriveApi,
  address: string | undefined,
  { force, json }: Options,
): Promise<void> {
  if (!drive.moveOrder) throw usage('moving the drive requires a device with the full key')
  const isMoved = await drive.moveOrder({ address, force })
  const { order } = await drive.status()
  if (json) return writeJson({ order, isMoved })
  return context.say(
    isMoved
      ? `The drive now uses ${visible(order)}. Other devices will switch when they connect to this one.`
      : 'Nothing to move: the cluster already has all changes from this device.',
  )
}

async function rebuild(drive: DriveApi, isForced: boolean): Promise<void> {
  if (!isForced)
    throw usage(
      'rebuilding may lose the most recent changes, and is not needed if the voters are only offline; ' +
        'if half or more are permanently lost, run dfs quorum rebuild --force',
    )
  if (!drive.rebuildQuorum) throw usage('rebuilding the quorum requires a device with the full key')
  await drive.rebuildQuorum()
}

async function change(context: Context, drive: DriveApi, names: readonly string[]): Promise<void> {
  const found = []
  for (const name of names) found.push(await findDevice(drive, name))
  const ids = [...new Set(found.map(({ id }) => id))]
  if (!drive.setVoters) throw usage('choosing the voters requires a device with the full key')
  await context.working((onProgress) => drive.setVoters!(ids, onProgress))
  if (ids.length % 2 === 0)
    context.notice(
      `${ids.length} voters tolerate no more failures than ${ids.length - 1}; use an odd number, such as ${ids.length - 1} or ${ids.length + 1}`,
    )
}

async function show({ voters, mayLose }: QuorumStatus): Promise<void> {
  await writeTable([
    ['VOTER', 'STATE'],
    ...voters.map(({ name, isConnected, isLeader, isLearning, hasFailed }) => [
      visible(name),
      hasFailed
        ? 'etcd not running'
        : isLeader
          ? 'leader'
          : isLearning
            ? 'catching up'
            : isConnected
              ? 'connected'
              : 'not connected',
    ]),
  ])
  await writeLine(lossText(mayLose))
}

function lossText(mayLose: number | null): string {
  if (mayLose === null) return 'The drive is read-only until a majority of the voters is connected.'
  if (mayLose === 0) return 'If a connected voter fails, the drive becomes read-only.'
  return `The drive stays writable if ${mayLose === 1 ? 'one voter fails' : `up to ${mayLose} voters fail`}.`
}
