/** `dfs devices remove`: explains what a removal does, asks, and reports which devices have heard of it. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DeviceStatus, DriveApi, MemberName, RemovalPlan } from '../lib/api.js'
import { FORMER_MEMBERS } from '../lib/api/members.js'
import { replacementKey } from '../lib/invite/replacement-key.js'
import { listFiles } from '../lib/placement/last-copy.js'
import { askYesOrNo, canAsk } from './ask.js'
import { usage, type Context } from './context.js'
import { findDevice, SHOWN_CHARS } from './find-device.js'
import { writeJson, writeLine } from './output.js'

export interface RemoveCommandOptions {
  yes?: boolean
  force?: boolean
  json?: boolean
}

/** Connected devices take the removal and connect again within about a second. */
const RECONNECT_MS = 10_000
const POLL_MS = 100

/** Without `given`, removes the members that the backup of an isolated device knew. */
export async function removeDevice(
  context: Context,
  given: string | undefined,
  options: RemoveCommandOptions,
): Promise<void> {
  const drive = await context.drive()
  const id = given === undefined ? FORMER_MEMBERS : await findMember(drive, given)
  const isForced = options.force === true
  const plan = await drive.planRemoval(id, { isForced })
  const targets = given === undefined ? plan.removed : plan.removed.slice(0, 1)
  if (!options.yes || !options.json) process.stderr.write(`${describe(plan, targets).join('\n')}\n`)
  if (!options.yes && !canAsk()) throw usage('a removal cannot be undone; add --yes to confirm')
  if (!options.yes && !(await askYesOrNo(`Remove ${list(targets)}?`))) return context.say('Nothing was removed.')
  const connected = (await drive.devices()).filter(({ isConnected }) => isConnected)
  const removed = await drive.removeDevice(id, { isForced })
  const key = await replacementKey(drive, removed)
  const uninformed = await awaitInformed(drive, connected)
  if (options.json) return writeJson({ ...plan, removed, key, uninformed: uninformed.map(({ device }) => device) })
  context.say(`Removed ${list(targets)}. From now on, this device encrypts with a new secret.`)
  if (uninformed.length > 0)
    context.say(
      `These devices have not heard of it yet: ${uninformed.map(({ name }) => name).join(', ')}. Start them soon.`,
    )
  if (key === undefined) return
  context.say('Your copies of the key no longer work. Save this new one, or print another with dfs key --print:')
  await writeLine(key)
}

async function findMember(drive: DriveApi, given: string): Promise<string> {
  const keys = (await drive.memberKeys()).map(({ id, name, role }): DeviceStatus => ({
    device: id,
    name,
    role,
    isThisDevice: false,
    isConnected: false,
    isAway: false,
    lastSeenMs: null,
  }))
  return (await findDevice({ devices: async () => [...(await drive.devices()), ...keys] }, given)).id
}

function label({ id, name }: MemberName): string {
  return `${name} (${id.slice(0, SHOWN_CHARS)})`
}

function list(members: MemberName[]): string {
  return members.map(label).join(', ')
}

function describe({ removed, added, onlyThere, notices }: RemovalPlan, targets: MemberName[]): string[] {
  const others = removed.slice(targets.length)
  return [
    `${targets[0].isKey ? 'Anyone with the ' : ''}${list(targets)} will keep the present data, but will be unable to read new data or to change the drive.`,
    ...(others.length > 0 ? [`It has these keys, which are removed with it: ${list(others)}.`] : []),
    ...(added.length > 0 ? [`It has added these members, which stay unless you remove them: ${list(added)}.`] : []),
    ...(onlyThere.files > 0 ? [`No remaining device is known to have ${listFiles(onlyThere)}.`] : []),
    ...notices,
  ]
}

/** A member connects again only after it has stored the removal. Returns the members that have not. */
async function awaitInformed(drive: DriveApi, connected: readonly DeviceStatus[]): Promise<DeviceStatus[]> {
  const endMs = performance.now() + RECONNECT_MS
  for (;;) {
    const absent = (await drive.devices()).filter((d) => !d.isThisDevice && !d.isConnected && !d.isDiscarded)
    const isExpected = absent.some((d) => connected.some(({ device }) => device === d.device))
    if (!isExpected || performance.now() > endMs) return absent
    await sleep(POLL_MS)
  }
}
