import { Option, type Command } from 'commander'
import type { DeviceStatus } from '../../lib/api.js'
import { parseSize } from '../amounts.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { capacityLossText } from '../history-loss.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { formatBytes, writeJson } from '../output.js'
import { findDevice, seen, SHOWN_CHARS } from '../find-device.js'
import { writeTable } from '../table.js'
import { noticeUpgrades } from '../upgrade-notice.js'
import { isSameName } from '../../lib/util/typed-name.js'
import { similarZones } from '../../lib/placement/zones.js'

interface Options extends GlobalOptions { json?: boolean; role?: 'read-only' | 'storage'; name?: string; capacity?: string; zone?: string; trust?: boolean; undo?: boolean; force?: boolean; yes?: boolean; keys?: boolean; former?: boolean; to?: string; keep?: string[]; only?: string[] }

export function define(command: Command): void {
  command
    .description(`Lists or manages the devices of the drive. A device that joins with the full key enrolls itself. A
device that joins with a read-only or storage key is listed as a guest until you enroll it with
\`dfs devices add\`. DEVICE is the name of an enrolled device, its id, or at least the first 4
characters of the id.

If you set a number of copies (\`dfs config set replication 3\`), dfs spreads the data over the
devices according to their capacity. It puts the copies in different zones whenever there are
enough zones.

Deleted data takes up space until every device has seen the deletion. A device that has not
connected for months is therefore set aside (see the setting set-aside): the others stop waiting
for it. Its key still works.
When it returns, it catches up with the others and reapplies its own changes.

drain and aside refuse, and list the files, if the device may have the last copy of a file.

If a device is lost or stolen, remove it. The other devices then encrypt with a new secret, and
accept nothing more from it. The keys that it had and the members that it added are removed with it,
and you confirm who stays. A key that has leaked can be removed in the same way; --keys lists them.

A device that was restored from a backup is isolated from the devices that the backup knew. If one
of them connects, either rejoin them, or keep the restored state with remove --former.`)
    .addOption(new Option('--role <role>', 'with add: the role of the device').choices(['read-only', 'storage']))
    .option('--name <name>', 'with add: a name for the device (default: the name that it reports)')
    .option('--capacity <size>', 'with set: the space that the device offers, such as 500G; 0 for none, or "disk" for what its disk allows')
    .option('--zone <zone>', 'with set: a name for devices that could fail together, such as a house or a rack; "" for none')
    .option('--trust', 'with set: trust a device again after it failed to prove that it has its data')
    .option('--undo', 'with drain: cancel draining')
    .option('--force', 'with drain or aside: proceed even if the device may have the last copy of a file; with remove: despite a warning')
    .option('-y, --yes', 'with set, drain, remove or follow: do not ask for confirmation')
    .option('--keep <members...>', 'with remove: also keep these members, which the removed device has added; or "all" of them')
    .option('--only <members...>', 'with remove: keep only these devices and keys, and this device')
    .option('--former', 'with remove, on a restored device: remove all devices and keys that the backup knew')
    .option('--to <dir>', 'with recover, on a read-only device: move the files that only it has into this new folder')
    .option('--keys', 'list the keys with which a device can join')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Actions:
  add DEVICE           enroll a guest, with --role
  rename DEVICE NAME   change the name of a device
  set DEVICE           change its --capacity or --zone, or --trust it again
  drain DEVICE         move its data to other devices before you retire it
  aside DEVICE         stop waiting for a device that is gone, or will be away for a long time
  remove DEVICE        lock out a lost or stolen device, or a key, for good
  recover DEVICE       copy the last files of a lost device from a storage device into a folder
  follow ID            take the side of that device, after devices have removed each other
  rejoin               on a restored device: save it in a snapshot, and sync with the earlier devices

Examples:
  dfs devices
  dfs devices add 8ykqj5zb --role read-only --name tv
  dfs devices rename 8ykqj5zb kitchen
  dfs devices set 8ykqj5zb --capacity 500G --zone attic
  dfs devices drain laptop
  dfs devices aside laptop
  dfs devices remove laptop`)
    .action((action: string | undefined, device: string | undefined, name: string | undefined, options: Options) => run(command, async (context) => {
      if (action === 'rename') return rename(context, device, name, options)
      if (name !== undefined) throw usage(`dfs devices ${action} takes one device`)
      if (action === undefined) {
        refuse(options, ['keys'])
        if (options.keys) return listKeys(context, options)
        const devices = await (await context.drive()).devices()
        if (options.json) return writeJson({ devices: devices.map(fields) })
        const similar = similarZones(devices.map((d) => d.placement?.zone ?? ''))
        if (similar) context.notice(`the similar zones '${similar[0]}' and '${similar[1]}' count as two zones; if they are one place, give its devices the same spelling with dfs devices set DEVICE --zone ZONE`)
        return list(devices)
      }
      if (device !== undefined && ['drain', 'aside', 'remove'].includes(action)) await noticeUpgrades(context)
      if (action === 'set' || action === 'drain') return change(context, action, device, options)
      if (action === 'recover') return recover(context, device, options)
      if (action === 'rejoin') return rejoin(context, device, options)
      if (action === 'aside') return setAside(context, device, options)
      if (action === 'remove' || action === 'follow') return changeMembers(context, action, device, options)
      if (action !== 'add') throw usage(`unknown action '${action}'; use add, rename, set, drain, aside, remove, recover, follow or rejoin, or no action to list the devices`)
      refuse(options, ['role', 'name'])
      if (device === undefined || options.role === undefined) throw usage('dfs devices add requires a device and a role: dfs devices add DEVICE --role read-only|storage')
      const drive = await context.drive()
      const { id, name: own } = await findDevice(drive, device)
      await drive.addDevice(id, options.role, options.name ?? own)
      if (options.json) return writeJson({ device: id, role: options.role, name: options.name ?? own })
      context.say(`Enrolled ${options.name ?? own} (${id}) as a ${options.role} device.`)
    }))
}

async function rename(context: Context, device: string | undefined, name: string | undefined, options: Options): Promise<void> {
  refuse(options, [])
  if (device === undefined || name === undefined) throw usage('dfs devices rename requires a device and its new name: dfs devices rename DEVICE NAME')
  const drive = await context.drive()
  const { id, name: former } = await findDevice(drive, device)
  const other = (await drive.devices()).find((d) => d.device !== id && isSameName(d.name, name))
  if (other) throw usage(`the device ${other.device.slice(0, SHOWN_CHARS)} is already named ${other.name}; choose a different name`)
  await drive.setDevice(id, { name })
  if (options.json) return writeJson({ device: id, name })
  context.say(`Renamed ${former} to ${name}.`)
}

const OF: Record<string, string> = { role: 'add', name: 'add', capacity: 'set', zone: 'set', trust: 'set', undo: 'drain', force: 'drain|aside|remove', yes: 'set|drain|remove', former: 'remove', keep: 'remove', only: 'remove', to: 'recover' }

function refuse(options: Options, but: string[]): void {
  if (options.keys && !but.includes('keys')) throw usage('--keys cannot be combined with an action')
  for (const [name, action] of Object.entries(OF)) {
    if (!but.includes(name) && options[name as keyof Options] !== undefined) throw usage(`--${name} applies only to dfs devices ${action} DEVICE`)
  }
}

async function change(context: Context, action: 'set' | 'drain', device: string | undefined, options: Options): Promise<void> {
  refuse(options, action === 'set' ? ['capacity', 'zone', 'trust', 'yes'] : ['undo', 'force', 'yes'])
  if (device === undefined) throw usage(`dfs devices ${action} requires the name or id of a device`)
  const { capacity, zone, trust, undo } = options
  if (action === 'set' && capacity === undefined && zone === undefined && !trust) throw usage('dfs devices set requires --capacity SIZE, --zone ZONE or --trust')
  const drive = await context.drive()
  const { id, name } = await findDevice(drive, device)
  const capacityBytes = capacity === undefined || capacity.toLowerCase() === 'disk' ? undefined : parseSize('--capacity', capacity, ', or "disk"')
  const leftBytes = action === 'drain' && !undo ? 0 : capacityBytes
  if (leftBytes !== undefined && shouldAsk(options)) await confirmLoss(await capacityLossText(drive, id, leftBytes), 'Continue?')
  await drive.setDevice(id, action === 'drain' ? { isDrained: !undo, ...forced(options) } : { ...(capacity !== undefined && { capacity: capacityBytes?.toString() ?? null }), ...(zone !== undefined && { zone }), ...(trust && { isTrusted: true as const }) })
  const devices = await drive.devices()
  const now = devices.find((d) => d.device === id)
  if (options.json) return writeJson(now ? fields(now) : { device: id })
  const { placement } = await drive.status()
  const problem = placement && !undo ? tooFew(devices, placement.wanted) : undefined
  if (problem !== undefined) context.notice(problem)
  if (placement === null && action === 'drain' && !undo) return context.say(`Draining ${name}. Run dfs sync --wait there to make sure that the other devices have all its data.`)
  if (placement === null && action !== 'drain') context.notice('this has no effect yet: every device stores everything until you set a number of copies with dfs config set replication N')
  if (action === 'drain') context.say(undo ? `${name} is no longer being drained.` : `Draining ${name}: its data is moving to other devices${problem === undefined ? '' : ', as far as they can take it'}. Check the progress with dfs devices, or run dfs sync --wait on that device.\nAfter you have turned it off, run dfs devices aside ${name}`)
  else context.say(`${name} offers ${now?.placement?.capacityBytes == null ? 'the space on its disk (size not reported yet)' : formatBytes(now.placement.capacityBytes)}${now?.placement?.zone ? ` in zone ${now.placement.zone}` : ''}.`)
}

/** Why the drive cannot have as many copies as it wants. The plan itself follows a change a moment later. */
export function tooFew(devices: readonly DeviceStatus[], wanted: number): string | undefined {
  const left = devices.filter(({ placement: p }) => p && !p.isLeaving && !p.isLost && p.capacityBytes !== 0).length
  if (left >= wanted) return undefined
  const who = left === 0 ? 'no remaining device' : `only ${left === 1 ? 'one remaining device' : `${left} remaining devices`}`
  return `replication is ${wanted}, but ${who} can store data; add a device, or keep fewer copies with dfs config set replication ${Math.max(1, left)}`
}

async function setAside(context: Context, device: string | undefined, options: Options): Promise<void> {
  refuse(options, ['force'])
  if (device === undefined) throw usage('dfs devices aside requires the name or id of a device')
  const drive = await context.drive()
  const { id, name } = await findDevice(drive, device)
  await drive.setDevice(id, { isAside: true, ...forced(options) })
  if (options.json) return writeJson({ device: id, isAway: true })
  context.say(`${name} is set aside. The other devices no longer wait for it.`)
}

async function changeMembers(context: Context, action: 'remove' | 'follow', device: string | undefined, options: Options): Promise<void> {
  refuse(options, action === 'remove' ? ['force', 'yes', 'former', 'keep', 'only'] : ['yes'])
  if (options.former && device !== undefined) throw usage('--former cannot be combined with a device')
  if (options.former) return (await import('../remove-device.js')).removeDevice(context, undefined, options)
  if (device === undefined) throw usage(`dfs devices ${action} requires the ${action === 'remove' ? 'name or id' : 'id'} of a device`)
  if (action === 'remove') return (await import('../remove-device.js')).removeDevice(context, device, options)
  return (await import('../follow-device.js')).followDevice(context, device, options)
}

async function recover(context: Context, device: string | undefined, options: Options): Promise<void> {
  refuse(options, ['to'])
  if (options.to !== undefined && device !== undefined) throw usage('--to cannot be combined with a device')
  if (options.to !== undefined) return (await import('../save-kept-files.js')).saveKeptFiles(context, options.to, options)
  if (device === undefined) throw usage('dfs devices recover requires the name or id of a device that was removed or set aside')
  return (await import('../recover-files.js')).recoverFiles(context, device, options)
}

async function rejoin(context: Context, device: string | undefined, options: Options): Promise<void> {
  refuse(options, [])
  if (device !== undefined) throw usage('dfs devices rejoin takes no device')
  const drive = await context.drive()
  const { snapshot } = await context.working((onProgress) => drive.rejoinDevices(onProgress))
  if (options.json) return writeJson({ snapshot })
  const saved = snapshot === undefined ? '' : `Saved the restored drive in /.dfs/snapshots/${snapshot}. `
  context.say(`${saved}This device is now catching up with the others; see dfs status.`)
}

async function listKeys(context: Context, options: Options): Promise<void> {
  const keys = await (await context.drive()).memberKeys()
  if (options.json) return writeJson({ keys })
  await writeTable([['ID', 'NAME', 'ROLE'], ...keys.map(({ id, name, role }) => [id.slice(0, SHOWN_CHARS), name, role])])
}

function forced({ force }: Options): { isForced?: true } { return force ? { isForced: true } : {} }

function fields({ lastSeenMs, ...rest }: DeviceStatus) {
  return { ...rest, lastSeenMs, lastSeen: lastSeenMs === null ? null : new Date(lastSeenMs).toISOString() }
}

async function list(devices: DeviceStatus[]): Promise<void> {
  const isPlaced = devices.some((d) => d.placement?.share != null)
  await writeTable([
    ['ID', 'NAME', 'ROLE', 'LAST SEEN', 'RELEASE', ...(isPlaced ? ['CAPACITY', 'ZONE', 'SHARE', 'STORED', 'TO RECEIVE'] : [])],
    ...devices.map((d) => [
      d.device.slice(0, SHOWN_CHARS), d.name, d.role,
      d.isDiscarded ? 'discarded' : `${seen(d)}${d.isAway ? ', set aside' : ''}${state(d)}`,
      d.release ?? '?',
      ...(isPlaced ? placement(d) : []),
    ]),
  ])
}

function state({ placement: p }: DeviceStatus): string {
  return p ? `${p.isLeaving ? ', draining' : ''}${p.isLost ? ', lost' : ''}${p.isDoubted ? ', not trusted' : ''}${p.isFull ? ', full' : ''}` : ''
}

function placement({ placement: p, isDiscarded }: DeviceStatus): string[] {
  if (!p || isDiscarded) return ['', '', '', '', '']
  const bytes = (n: number | null) => (n === null ? '?' : formatBytes(n))
  return [
    p.capacityBytes === null ? 'unknown' : formatBytes(p.capacityBytes), p.zone, p.share === null ? '' : `${(100 * p.share).toFixed(0)} %`,
    bytes(p.heldBytes), p.lacksBytes === null ? '?' : p.lacksChunks === 0 ? 'nothing' : bytes(p.lacksBytes),
  ]
}
