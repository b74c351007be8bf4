import { Option, type Command } from 'commander'
import type { DeviceStatus } from '../../lib/api.js'
import { parseSize } from '../amounts.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { formatBytes, writeJson } from '../output.js'
import { findDevice, seen, SHOWN_CHARS } from '../find-device.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions { json?: boolean; role?: 'read-only' | 'storage'; name?: string; capacity?: string; zone?: string; trust?: boolean; undo?: boolean; force?: boolean }

export function define(command: Command): void {
  command
    .description(`Lists the devices of the drive: those that are enrolled, with their role, and guests, which are
connected with a read-only or storage key and which no full device has enrolled. A device with
the full key enrols itself. \`add\` enrols a guest, so that it counts and has a name; DEVICE is its
id, or the beginning of it, and once it is enrolled its name; \`rename\` gives it another. A device that is silent for 60 days is
set aside: the others wait for it no more; when it comes back it takes their metadata, and does
again what it has written.
With a replication factor (dfs config set replication 3) each chunk is on so many devices: \`set\` says how
much one offers and where it stands, for copies never share a zone where there are enough; \`drain\`
moves all that one holds to others, before it leaves. \`aside\` sets one aside now that is gone, or will be
away for long: what was removed meanwhile can only then be given back to the disks. Its key still opens
the drive, and when it comes back it is one of them again. \`drain\` and \`aside\` refuse, and name the files,
if the device may have their last copy.`)
    .addOption(new Option('--role <role>', 'what an added device is').choices(['read-only', 'storage']))
    .option('--name <name>', 'what an added device is called (default: the name that it gives itself)')
    .option('--capacity <size>', 'what a device offers, as 500G; 0: nothing; "disk": what its disk has')
    .option('--zone <zone>', 'what may fail together: a house, a rack; "" for none')
    .option('--trust', 'count on a device again that could not show what it holds')
    .option('--undo', 'of drain: it stays after all')
    .option('--force', 'of drain and aside: also if the device may have the last copy of a file')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs devices
  dfs devices add 8ykqj5zb --role read-only --name tv
  dfs devices rename 8ykqj5zb kitchen
  dfs devices set 8ykqj5zb --capacity 500G --zone attic
  dfs devices drain laptop
  dfs devices aside laptop`)
    .action((action: string | undefined, device: string | undefined, name: string | undefined, options: Options) => run(command, async (context) => {
      if (action === 'rename') return rename(context, device, name, options)
      if (name !== undefined) throw usage(`dfs devices ${action} takes one device`)
      if (action === undefined) {
        refuse(options, [])
        const devices = await (await context.drive()).devices()
        return options.json ? writeJson({ devices: devices.map(fields) }) : list(devices)
      }
      if (action === 'set' || action === 'drain') return change(context, action, device, options)
      if (action === 'aside') return setAside(context, device, options)
      if (action !== 'add') throw usage(`there is no 'dfs devices ${action}'; there is add, rename, set, drain and aside, and dfs devices alone lists them`)
      refuse(options, ['role', 'name'])
      if (device === undefined || options.role === undefined) throw usage('dfs devices add wants a device and a role: dfs devices add DEVICE --role read-only|storage')
      const drive = await context.drive()
      const { id, name: own } = await findDevice(drive, device)
      await drive.addDevice(id, options.role, options.name ?? own)
      if (options.json) return writeJson({ device: id, role: options.role, name: options.name ?? own })
      context.say(`Enrolled ${options.name ?? own} (${id}) as a ${options.role} device.`)
    }))
}

async function rename(context: Context, device: string | undefined, name: string | undefined, options: Options): Promise<void> {
  refuse(options, [])
  if (device === undefined || name === undefined) throw usage('dfs devices rename wants a device and its new name: dfs devices rename DEVICE NAME')
  const drive = await context.drive()
  const { id, name: former } = await findDevice(drive, device)
  const other = (await drive.devices()).find((d) => d.device !== id && d.name === name)
  if (other) throw usage(`another device is called ${name} already (${other.device.slice(0, SHOWN_CHARS)}); choose another name`)
  await drive.setDevice(id, { name })
  if (options.json) return writeJson({ device: id, name })
  context.say(`${former} is called ${name} now, on all devices.`)
}

const OF: Record<string, string> = { role: 'add', name: 'add', capacity: 'set', zone: 'set', trust: 'set', undo: 'drain', force: 'drain|aside' }

function refuse(options: Options, but: string[]): void {
  for (const [name, action] of Object.entries(OF)) {
    if (!but.includes(name) && options[name as keyof Options] !== undefined) throw usage(`--${name} is for dfs devices ${action} DEVICE`)
  }
}

async function change(context: Context, action: 'set' | 'drain', device: string | undefined, options: Options): Promise<void> {
  refuse(options, action === 'set' ? ['capacity', 'zone', 'trust'] : ['undo', 'force'])
  if (device === undefined) throw usage(`dfs devices ${action} wants a device: its name, its id, or the beginning of that`)
  const { capacity, zone, trust, undo } = options
  if (action === 'set' && capacity === undefined && zone === undefined && !trust) throw usage('dfs devices set wants --capacity SIZE, --zone ZONE or --trust')
  const drive = await context.drive()
  const { id, name } = await findDevice(drive, device)
  await drive.setDevice(id, action === 'drain' ? { isDrained: !undo, ...forced(options) } : { ...(capacity !== undefined && { capacity: capacity.toLowerCase() === 'disk' ? null : String(parseSize('--capacity', capacity, ', or "disk"')) }), ...(zone !== undefined && { zone }), ...(trust && { isTrusted: true as const }) })
  const devices = await drive.devices()
  const now = devices.find((d) => d.device === id)
  if (options.json) return writeJson(now ? fields(now) : { device: id })
  const { placement } = await drive.status()
  const problem = placement && !undo ? tooFew(devices, placement.wanted) : undefined
  if (problem !== undefined) context.notice(problem)
  if (placement === null) context.notice('nothing is placed yet: every device keeps everything until a replication factor is set (dfs config set replication N)')
  if (action === 'drain') context.say(undo ? `${name} stays.` : `${name} is drained: others take what it holds${problem === undefined ? '' : ', as far as they can'}. dfs devices shows how far that is; dfs sync --wait on ${name} waits for it. When it has left: dfs devices aside ${name}`)
  else context.say(`${name} offers ${now?.placement?.capacityBytes == null ? 'what its disk has, which it has not said yet' : formatBytes(now.placement.capacityBytes)}${now?.placement?.zone ? `, in the zone ${now.placement.zone}` : ''}.`)
}

/** Why the drive cannot have as many copies as it wants. The plan itself follows a change a moment later. */
export function tooFew(devices: readonly DeviceStatus[], wanted: number): string | undefined {
  const left = devices.filter(({ placement: p }) => p && !p.isLeaving && !p.isLost && p.capacityBytes !== 0).length
  if (left >= wanted) return undefined
  const who = left === 0 ? 'no device is left that keeps any' : `only ${left === 1 ? 'one device is' : `${left} devices are`} left that can keep them`
  return `${wanted} copies of each chunk are wanted, and ${who}; add a device first, or set fewer: dfs config set replication ${Math.max(1, left)}`
}

async function setAside(context: Context, device: string | undefined, options: Options): Promise<void> {
  refuse(options, ['force'])
  if (device === undefined) throw usage('dfs devices aside wants a device: its name, its id, or the beginning of that')
  const drive = await context.drive()
  const { id, name } = await findDevice(drive, device)
  await drive.setDevice(id, { isAside: true, ...forced(options) })
  if (options.json) return writeJson({ device: id, isAway: true })
  context.say(`${name} is set aside: the others wait for it no more.`)
}

function forced({ force }: Options): { isForced?: true } { return force ? { isForced: true } : {} }

function fields({ lastSeenMs, ...rest }: DeviceStatus) {
  return { ...rest, lastSeenMs, lastSeen: lastSeenMs === null ? null : new Date(lastSeenMs).toISOString() }
}

async function list(devices: DeviceStatus[]): Promise<void> {
  const isPlaced = devices.some((d) => d.placement?.share != null)
  await writeTable([
    ['ID', 'NAME', 'ROLE', 'SEEN', ...(isPlaced ? ['CAPACITY', 'ZONE', 'SHARE', 'HOLDS', 'LACKS'] : [])],
    ...devices.map((d) => [
      d.device.slice(0, SHOWN_CHARS), d.name, d.role,
      `${seen(d)}${d.isAway ? ', set aside' : ''}${state(d)}`,
      ...(isPlaced ? placement(d) : []),
    ]),
  ])
}

function state({ placement: p }: DeviceStatus): string {
  return p ? `${p.isLeaving ? ', leaves' : ''}${p.isLost ? ', lost' : ''}${p.isDoubted ? ', doubted' : ''}${p.isFull ? ', full' : ''}` : ''
}

function placement({ placement: p }: DeviceStatus): string[] {
  if (!p) return ['', '', '', '', '']
  const bytes = (n: number | null) => (n === null ? '?' : formatBytes(n))
  return [
    p.capacityBytes === null ? 'not said yet' : formatBytes(p.capacityBytes), p.zone, p.share === null ? '' : `${(100 * p.share).toFixed(0)} %`,
    bytes(p.heldBytes), p.lacksBytes === null ? '?' : p.lacksChunks === 0 ? 'nothing' : bytes(p.lacksBytes),
  ]
}
