/** `dfs devices remove`: explains what a removal does, asks, and reports which devices have heard of it. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DeviceStatus, DriveApi, MemberName, RemovalPlan } from '../lib/api.js'
import { FORMER_MEMBERS } from '../lib/api/members.js'
import { isDfsError } from '../lib/errors.js'
import { replacementKey } from '../lib/removal/replacement-key.js'
import { listFiles } from '../lib/placement/last-copy.js'
import { askYesOrNo, canAsk } from './ask.js'
import { usage, type Context } from './context.js'
import { findDevice, SHOWN_CHARS } from './find-device.js'
import { visible, writeJson, writeLine } from './output.js'

export interface RemoveCommandOptions {
  yes?: boolean
  force?: boolean
  keep?: string[]
  only?: string[]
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
  const plan = await planOf(drive, id, options)
  const targets =
    given === undefined
      ? plan.removed.filter(({ id }) => !plan.added.some((one) => one.id === id))
      : plan.removed.slice(0, 1)
  if (!options.yes || !options.json) process.stderr.write(`${describe(plan, targets).join('\n')}\n`)
  if (!options.yes && !canAsk()) throw usage('a removal cannot be undone; add --yes to confirm')
  if (!options.yes && !(await askYesOrNo(`Remove ${list(targets)}?`))) return context.say('Nothing was removed.')
  const connected = (await drive.devices()).filter(({ isConnected }) => isConnected)
  const removed = await drive.removeDevice(id, { isForced, keep: plan.staying.map((member) => member.id) })
  const key = await replacementKey(drive, removed).catch((error: unknown) => {
    if (!isDfsError(error, 'ENOSPC')) throw error
    process.stderr.write(`Warning: ${error.message}\n`)
    return undefined
  })
  const uninformed = await awaitInformed(drive, connected)
  if (options.json) return writeJson({ ...plan, removed, key, uninformed: uninformed.map(({ device }) => device) })
  context.say(`Removed ${list(targets)}. From now on, this device encrypts with a new secret.`)
  if (uninformed.length > 0)
    context.say(
      `These devices have not heard of it yet: ${uninformed.map(({ name }) => name).join(', ')}. Start them soon.`,
    )
  if (key === undefined) return
  context.say('Keep the old key too: the new one restores a backup disk only after the backup has run with that disk.')
  context.say('The old key no longer opens the drive. Save this new one, or print another with dfs key --print:')
  await writeLine(key)
}

async function planOf(drive: DriveApi, id: string, { force, keep, only }: RemoveCommandOptions): Promise<RemovalPlan> {
  const isForced = force === true
  if (keep && only) throw usage('--keep cannot be combined with --only')
  const proposed = await drive.planRemoval(id, { isForced, ...(only && { keep: [] }) })
  if (!keep && !only) return proposed
  const all = [...proposed.staying, ...proposed.removed].map(asDevice)
  const ids = proposed.staying.map((member) => member.id)
  for (const name of keep ?? only!) {
    if (keep && name === 'all') ids.push(...proposed.added.map((member) => member.id))
    else ids.push((await findDevice({ devices: async () => all }, name)).id)
  }
  const unknown = ids.find((one) => !all.some(({ device }) => device === one))
  if (unknown) throw usage(`no device or key of the drive has the id ${unknown}`)
  return drive.planRemoval(id, { isForced, keep: ids })
}

async function findMember(drive: DriveApi, given: string): Promise<string> {
  const keys = (await drive.memberKeys()).map(asDevice)
  try {
    return (await findDevice({ devices: async () => [...(await drive.devices()), ...keys] }, given)).id
  } catch (error) {
    // A stolen device that has removed itself is not listed.
    const plan = isDfsError(error, 'ENOENT') && (await drive.planRemoval(given, { isForced: true }).catch(() => {}))
    if (!plan || given === FORMER_MEMBERS) throw error
    return plan.removed[0].id
  }
}

function asDevice({ id, name, role }: MemberName): DeviceStatus {
  return { device: id, name, role, isThisDevice: false, isConnected: false, isAway: false, lastSeenMs: null }
}

/** A thief chooses the names of its devices, and must not be able to erase lines with them. */
function label({ id, name }: MemberName): string {
  return `${visible(name)} (${id.slice(0, SHOWN_CHARS)})`
}

function list(members: MemberName[]): string {
  return members.map(label).join(', ')
}

function describe({ removed, staying, added, onlyThere, notices }: RemovalPlan, targets: MemberName[]): string[] {
  const addedIds = new Set(added.map(({ id }) => id))
  const unvouched = removed.filter(({ id }) => addedIds.has(id))
  const others = removed.filter((one) => !targets.includes(one) && !addedIds.has(one.id))
  return [
    `${targets[0].isKey ? 'Anyone with the ' : ''}${list(targets)} will keep the present data, but will be unable to read new data or to change the drive.`,
    ...(others.length > 0 ? [`These are removed with it: ${list(others)}.`] : []),
    ...(unvouched.length > 0
      ? [
          `These members have joined through a member that is removed, and are removed too unless you name them with --keep: ${list(unvouched)}.`,
        ]
      : []),
    ...(onlyThere.files > 0 ? [`No remaining device is known to have ${listFiles(onlyThere)}.`] : []),
    ...notices.map((text) => visible(text)),
    'These members stay and get the new secret. If you do not recognize one, name yours with --only:',
    ...staying.map((member) => `  ${label(member)}, ${member.role} ${member.isKey ? 'key' : 'device'}`),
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
