import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import type { DriveApi, DriveStatus } from '../../lib/api.js'
import type { LocalFolder } from '../../lib/api/local.js'
import { Client } from '../../lib/client/client.js'
import { connect } from '../../lib/client/connect.js'
import { StateFile } from '../../lib/client/daemon-state.js'
import { DISCOVERIES, type NetworkConfig } from '../../lib/config.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { isRefused } from '../../lib/status/upgrade-findings.js'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import { LOCAL_STORE } from '../../lib/local/store-names.js'
import { listFiles, whyIrreplaceable } from '../../lib/placement/last-copy.js'
import { remainingCopies, type RemainingCopies } from '../../lib/placement/remaining-copies.js'
import { eraseStore, isHalfErased } from '../../lib/service/discard/erase-store.js'
import type { leaveDrive } from '../../lib/service/discard/leave-drive.js'
import { storeMissing } from '../../lib/service/launch.js'
import { uninstall, unitOfStore } from '../../lib/service/systemd/install.js'
import { removeUnit, Systemd, type Unit } from '../../lib/service/systemd/units.js'
import { listOf, plural } from '../../lib/status/wording.js'
import { parseSeconds } from '../amounts.js'
import { askYesOrNo, canAsk } from '../ask.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { forgetNode } from '../lost-store.js'
import { historyText } from '../history-text.js'
import { leaveProgress } from '../leave-progress.js'
import { ended, leaveCurrentFolder, leaving } from '../leave.js'
import { foldersText } from '../local-text.js'
import { addNetworkOptions } from '../network-options.js'
import { formatBytes, pathFields, visible, writeJson } from '../output.js'
import { cancelRestart, clearDeadMounts } from '../supervision.js'

interface Options extends GlobalOptions {
  yes?: boolean
  force?: boolean
  deleteLocal?: boolean
  lazy?: boolean
  wait?: string
  json?: boolean
}

/** The state of the device at the start of the command. */
interface Survey {
  /** Absent if the store cannot be opened. */
  status?: DriveStatus
  /** Whether the drive has other devices to hand over to. */
  hasOthers: boolean
  /** Absent if that is not known. */
  remaining?: RemainingCopies | undefined
  /** Why data may be lost. Only with --force, because each of these is a refusal otherwise. */
  risk?: string
  /** The local folders, which no other device can take. Absent if they cannot be listed. */
  local?: LocalFolder[] | undefined
}

type Left = Awaited<ReturnType<typeof leaveDrive>>

/** Enough to find a device through the DHT. */
const WAIT_S = 30
const FORCE = 'or use --force to discard the device anyway'

export function define(command: Command): void {
  addNetworkOptions(
    command
      .description(
        `Takes this device out of its drive, and deletes its keys and its store. Use it before you sell or
retire a machine. It unmounts the drive and stops the daemon, sends the device's changes and data
to the other devices, and has them prove that they have everything. They then stop waiting for
this device. A service of the store is uninstalled.

It deletes nothing, and lists the files, if this device may have the last copy of a file. It also
refuses to discard the last device that has the full key. If it is interrupted, run it again.

Local folders (see \`dfs local\`) are not handed over. The command names them before it asks; with
--yes, it deletes them only if you add --delete-local.

Backups, and objects in a back end, are not deleted. For a device that is lost or stolen, see
\`dfs devices remove\`.`,
      )
      .option('-y, --yes', 'do not ask for confirmation')
      .option('--force', 'hand over as much as possible, then delete the store even if data is lost')
      .option('--delete-local', 'with --yes: also delete the local folders, which no other device has')
      .option('--lazy', 'unmount even if programs are using the drive; they get errors on their open files')
      .option('--wait <seconds>', `give up after this long without progress (default: ${WAIT_S})`)
      .option('--json', 'print one JSON object'),
  )
    .addHelpText(
      'after',
      `
Examples:
  dfs discard
  dfs --store /srv/dfs discard --yes`,
    )
    .action((options: Options) => run(command, (context) => discard(context, options), { onInterrupt: 'command' }))
}

async function discard(context: Context, options: Options): Promise<void> {
  const { store } = context.config
  const stallMs = 1000 * (options.wait === undefined ? WAIT_S : parseSeconds('--wait', options.wait, 1, 999_999))
  const isResumed = isHalfErased(store)
  if (!isResumed && !existsSync(join(store, 'keys'))) throw storeMissing(store)
  if (!options.yes && !canAsk()) throw usage(`dfs discard deletes the store ${store}; add --yes to confirm`)
  process.umask(0o077)
  const unit = unitOfStore(store)
  const removeService = unit && (await serviceRemoval(unit))
  const found: Survey = isResumed ? { hasOthers: false } : await survey(context, options)
  const localLoss = isResumed ? undefined : localLossText(store, found.local)
  const mayDeleteLocal = isResumed || options.force || options.deleteLocal || (localLoss !== undefined && !options.yes)
  if (localLoss !== undefined && !mayDeleteLocal) throw localRefusal(localLoss)
  if (!options.yes && !(await askYesOrNo(question(store, found, unit, localLoss))))
    throw fail('EINTR', 'canceled; nothing was changed')

  leaveCurrentFolder()
  const wasRunning = await stopDaemon(context, options)
  let left: Left | undefined
  try {
    // A program may have created a local folder since the survey. Closing the store has removed an empty local store.
    const lateLoss = mayDeleteLocal ? undefined : localLossText(store, undefined)
    if (lateLoss !== undefined) throw fail('LAST_COPY', `only this device has ${lateLoss}; run dfs discard again`)
    if (found.status) left = await handOver(context, options, found, stallMs)
    if (context.signal.aborted) throw fail('EINTR', 'interrupted; nothing was deleted')
  } catch (error) {
    const [mount] = found.status?.mountpoints ?? []
    const start = unit ? 'dfs service start' : mount ? `dfs mount ${mount.dir}` : 'dfs serve'
    if (wasRunning) context.notice(`the daemon was stopped; start it again with ${start}`)
    throw isDfsError(error, 'LAST_COPY') ? fail(error.code, `nothing was deleted: ${error.message}, ${FORCE}`) : error
  }
  // Before the store is gone, because nothing else records where its objects are.
  tellRemains(context, found, left)
  if (localLoss !== undefined) context.notice(`deleting ${localLoss}`)
  const otherFiles = await eraseStore(store, async () => removeService?.())
  await forgetNode(context.config)
  if (options.json) {
    const { device, deviceName, backups = [] } = found.status ?? {}
    const copies = found.remaining?.copies
    const remains = { backups: backups.map(({ name, address }) => ({ name, address })), otherFiles, copies }
    const localFolders = (found.local ?? []).map(({ path, files, bytes }) => ({ ...pathFields(path), files, bytes }))
    return writeJson({ store, device, deviceName, service: unit?.name, told: [], ...left, ...remains, localFolders })
  }
  if (left?.told.length) context.say(`This device has left the drive, and ${visible(listOf(left.told))} confirmed it.`)
  if (found.remaining) context.say(visible(remainingText(found.remaining)))
  if (left?.voters) context.say(`The voters are now: ${visible(left.voters.join(', '))}.`)
  if (unit) context.say(`Uninstalled the service ${unit.name}.`)
  context.say(`Deleted the keys and the store in ${store}.`)
  if (otherFiles.length > 0) context.say(`The folder still contains other files: ${visible(listOf(otherFiles))}.`)
}

/** Throws now if the service could not be removed later. */
async function serviceRemoval(unit: Unit): Promise<() => Promise<void>> {
  if (!existsSync('/run/systemd/system')) return async () => removeUnit(unit)
  await Systemd.reach(unit.scope, { toChange: true })
  return () => uninstall(unit)
}

/** Refuses, while the drive is still mounted, if it is already clear that the handover would fail. */
async function survey(context: Context, { force }: Options): Promise<Survey> {
  const { store } = context.config
  const passphrase = (): Promise<Buffer> => context.passphrase()
  let drive: DriveApi | undefined
  try {
    drive = await connect(store, { passphrase })
    // The handover opens the store without the daemon.
    if (drive instanceof Client) await openKeyFile(join(store, 'keys'), { passphrase })
    const [status, devices] = await Promise.all([drive.status(), drive.devices()])
    const others = devices.filter((d) => !d.isThisDevice && d.role !== 'guest' && (d.isConnected || !d.isAway))
    const isolation = whyIsolated(status)
    const isCutOff = drive instanceof Client && !others.some((d) => d.isConnected)
    const last = whyIrreplaceable(devices)
    const why = isolation ?? last ?? (isCutOff ? 'no other device is connected' : undefined)
    const hasOthers = others.length > 0 && isolation === undefined
    const local = await localFoldersOf(drive)
    if (why === undefined) return { status, hasOthers, local, remaining: remainingCopies(status, devices) }
    const risk = `${why}${await soleFilesText(drive)}`
    if (force) return { status, hasOthers, risk, local }
    if (isolation) throw fail('LAST_COPY', `nothing was deleted: ${risk}; copy out what you need, then use --force`)
    const advice = last
      ? 'add another device first'
      : `${others.some(isRefused) ? 'run the same version of' : 'start'} dfs on another device`
    throw fail('LAST_COPY', `nothing was deleted: ${risk}; ${advice}, ${FORCE}`)
  } catch (error) {
    // A store that has never synced holds nothing.
    if (isDfsError(error, 'STORE_JOINING')) return { hasOthers: false }
    if (!isDfsError(error, 'STORE_DAMAGED') && !isDfsError(error, 'PASSPHRASE_NEEDED')) throw error
    const [what] = error.message.split('; ')
    if (force) return { hasOthers: true, risk: `the store cannot be opened, so nothing can be handed over (${what})` }
    throw fail(error.code, `${context.messageOf(error)}, or use --force to delete the store without a handover`)
  } finally {
    await drive?.close()
  }
}

/** Why the store can never hand anything over. */
function whyIsolated({ backupCopyMs, membership }: DriveStatus): string | undefined {
  if (membership?.removed) return 'this device was removed from the drive, so it cannot hand anything over'
  return backupCopyMs === undefined ? undefined : 'this store is a copy of a backup, so it cannot hand anything over'
}

async function soleFilesText(drive: DriveApi): Promise<string> {
  try {
    const sole = await drive.soleFiles()
    return sole.files > 0 ? `, and only this device has ${listFiles(sole)}` : ''
  } catch (error) {
    // A storage device knows no files.
    if (isDfsError(error, 'KEY_KIND')) return ''
    throw error
  }
}

async function localFoldersOf(drive: DriveApi): Promise<LocalFolder[] | undefined> {
  try {
    return (await drive.localFolders()).folders
  } catch (error) {
    // Their store may be damaged, and a storage device has none.
    if (isDfsError(error, 'EIO') || isDfsError(error, 'KEY_KIND')) return undefined
    throw error
  }
}

/** Names the local folders that would be deleted. Undefined if there are none. */
function localLossText(store: string, folders: LocalFolder[] | undefined): string | undefined {
  const dir = join(store, LOCAL_STORE)
  if (!folders) return existsSync(dir) ? `the local folders in ${dir}` : undefined
  return folders.length > 0 ? foldersText(folders) : undefined
}

function localRefusal(localLoss: string): Error {
  const advice = 'keep what you need with dfs local share PATH, and add --delete-local to delete the rest'
  return fail('LAST_COPY', `nothing was deleted: only this device has ${localLoss}; ${advice}`)
}

function question(
  store: string,
  { status, risk, remaining }: Survey,
  unit: Unit | undefined,
  localLoss?: string,
): string {
  const backups = status?.backups?.map(({ name }) => name) ?? []
  const lines = [
    status && `${status.deviceName} will leave the drive ${status.name || status.drive}.`,
    `The keys and all data in ${store} will be deleted.`,
    localLoss !== undefined && `This includes ${localLoss}, which no other device has.`,
    status?.history?.isAuto && `The history of this device is not handed over. It ${historyText(status.history)}.`,
    remaining && remainingText(remaining),
    unit && `The service ${unit.name} will be uninstalled.`,
    backups.length > 0 &&
      `Only this device runs the ${backups.length > 1 ? 'backups' : 'backup'} ${backups.join(', ')}.`,
    status?.backend && 'The objects in its back end will not be deleted.',
    risk !== undefined && `Warning: data may be lost, because ${risk}.`,
  ]
  return [...lines.flatMap((line) => (line ? [visible(line)] : [])), 'Discard this device?'].join('\n')
}

function remainingText({ copies, holders }: RemainingCopies): string {
  if (copies === 0) return 'No other device is known to keep a copy of the files.'
  const count = copies === 1 ? 'Only one copy' : `${copies} copies`
  return `${count} of the files will remain, ${holders.length > copies ? 'spread over' : 'on'} ${listOf(holders)}.`
}

/** Returns whether a daemon was running. */
async function stopDaemon(context: Context, { lazy = false }: Options): Promise<boolean> {
  if (context.signal.aborted) throw fail('EINTR', 'interrupted; nothing was changed')
  const daemon = await context.daemon()
  if (!daemon) return cancelRestart(context.config.store, context.signal)
  // A daemon that is restarting may not have replaced the mounts of the former one yet.
  const state = new StateFile(context.config.store).read()
  const end = ended(daemon)
  await leaving(context, { wait: false }, (leave) => daemon.stop({ lazy, ...leave }))
  await end
  await clearDeadMounts(state)
  return true
}

async function handOver(context: Context, options: Options, found: Survey, stallMs: number): Promise<Left> {
  const { leaveDrive } = await import('../../lib/service/discard/leave-drive.js')
  const progress = leaveProgress(context.quiet)
  try {
    return await leaveDrive(context.config.store, {
      passphrase: () => context.passphrase(),
      network: found.hasOthers ? networkOf(context.config.network, options, found.status) : undefined,
      isForced: options.force ?? false,
      stallMs,
      signal: context.signal,
      onProgress: progress.update,
      onNotice: (text) => context.notice(text),
    })
  } finally {
    progress.end()
  }
}

/** Finds other devices in the same ways as the daemon did, unless the command says otherwise. */
function networkOf(config: NetworkConfig, options: Options, status: DriveStatus | undefined): NetworkConfig {
  if (!status?.network) return config
  const { network } = status
  const { bootstrap } = network.dht
  return {
    ...config,
    ...(options.discovery === undefined && { discovery: DISCOVERIES.filter((method) => network[method].isOn) }),
    ...(options.bootstrap === undefined && bootstrap && { bootstrap }),
  }
}

function tellRemains(context: Context, { status, hasOthers, risk }: Survey, left: Left | undefined): void {
  const overridden = left && hasOthers ? left.overridden : risk === undefined ? [] : [risk]
  for (const text of overridden) context.notice(`continuing because of --force: ${text}`)
  if (hasOthers && overridden.length > 0 && !left?.told.length)
    context.notice(
      'the other devices do not know that this one is gone; remove it on one of them with dfs devices remove',
    )
  for (const { name, address } of status?.backups ?? [])
    context.notice(
      `the backup ${name} no longer runs, and its data stays in ${address}; to continue it, add it on another device`,
    )
  for (const { address, prefixes, objects, bytes } of left?.leftObjects ?? [])
    context.notice(
      `the back end ${address} still holds ${plural(objects, 'object')} (${formatBytes(bytes)}) of this store, under ${prefixes.join(', ')}; delete them unless a copy of this store uses them`,
    )
}
