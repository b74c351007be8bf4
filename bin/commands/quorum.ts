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
      `Shows which devices decide what is changed, in a drive with --order raft, and how many of them may be
lost. With devices: these decide from now on. They are named by name or id, as in dfs devices; all must be
connected, and have the program etcd. The drive stays in use meanwhile.

A majority of them must be connected for anything to be changed: three may lose one, five may lose two.
Two are no better than one. Good ones are always on; a device with a storage key will do.

\`rebuild\` is for when half of the voters or more are gone for good: the device on which it runs decides alone
from then on. Changes of the last moment before the loss may be missing. Voters that come back after all do not
vote any more.

\`move [ADDRESS]\` makes a drive with --order etcd://... use another cluster or a new address. Without an address it
makes any drive use its cluster again after that was restored or replaced. Run it on one device; the others follow
when they connect to it. No files are copied.`,
    )
    .option('--force', 'with rebuild or move: give up changes that this device lacks')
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
        if (options.force && !isRebuilt) throw usage('--force is for dfs quorum rebuild and dfs quorum move')
        if (isRebuilt) await rebuild(drive, options.force ?? false)
        else if (names.length > 0) await change(context, drive, names)
        const { quorum, order } = await drive.status()
        if (!quorum)
          throw usage(
            order === ''
              ? 'this device does not vote, and cannot read who does'
              : `the order of this drive is ${order}: no device votes in it`,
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
  if (!drive.moveOrder) throw usage('a drive is moved on a device with the full key')
  const isMoved = await drive.moveOrder({ address, force })
  const { order } = await drive.status()
  if (json) return writeJson({ order, isMoved })
  return context.say(
    isMoved
      ? `The drive uses ${visible(order)} from now on. Other devices follow when they connect to this one.`
      : 'The cluster has all changes of this device. Nothing was moved.',
  )
}

async function rebuild(drive: DriveApi, isForced: boolean): Promise<void> {
  if (!isForced)
    throw usage(
      'voters that are only away come back by themselves. If most are gone for good, say dfs quorum rebuild --force: ' +
        'changes of the last moment may be missing then',
    )
  if (!drive.rebuildQuorum) throw usage('a quorum is rebuilt on a device with the full key')
  await drive.rebuildQuorum()
}

async function change(context: Context, drive: DriveApi, names: readonly string[]): Promise<void> {
  const found = []
  for (const name of names) found.push(await findDevice(drive, name))
  const ids = [...new Set(found.map(({ id }) => id))]
  if (!drive.setVoters) throw usage('who votes is chosen on a device with the full key')
  await context.working((onProgress) => drive.setVoters!(ids, onProgress))
  if (ids.length % 2 === 0)
    context.notice(
      `an even number of voters is no safer than one fewer: ${ids.length - 1} or ${ids.length + 1} are better`,
    )
}

async function show({ voters, mayLose }: QuorumStatus): Promise<void> {
  await writeTable([
    ['VOTER', 'STATE'],
    ...voters.map(({ name, isConnected, isLeader, isLearning }) => [
      visible(name),
      isLeader ? 'leads' : isLearning ? 'is catching up' : isConnected ? 'connected' : 'not connected',
    ]),
  ])
  await writeLine(lossText(mayLose))
}

function lossText(mayLose: number | null): string {
  if (mayLose === null) return 'No majority is connected: the drive can be read, and not changed.'
  if (mayLose === 0) return 'None may be lost: nothing could be changed then.'
  return `${mayLose === 1 ? 'One of them' : `${mayLose} of them`} may be lost.`
}
