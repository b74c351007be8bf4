/** Runs the checks of `dfs doctor`. It never opens the store, because that needs the passphrase and writes to it. */
import type { ChecklistItem, DeviceStatus, DriveStatus, SettingStatus } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { OlderDaemon, OtherProtocol } from '../../lib/client/other-version.js'
import type { Config } from '../../lib/config.js'
import { within } from '../../lib/util/wait.js'
import { codeOf, failed, ok, skipped, WAIT_MS, warning, type Outcome } from './check.js'
import { checkClock, checkVersions } from './devices.js'
import { checkStore } from './disk.js'
import { checkFuse, fuseFacts } from './fuse.js'
import { checkIndexers } from './indexers.js'
import { checkDevices, checkDht, checkListening, checkRemoved, probeDevices, probeDht, probePort } from './network.js'
import { readStored, type Stored } from './stored.js'
import { FaultLog } from '../../lib/faults/fault-log.js'
import { faultWarnings, suspensionFindings } from '../../lib/status/fault-text.js'
import { StateFile } from '../../lib/client/daemon-state.js'
import { checkCopies } from './copies.js'
import { checkOwnership } from './ownership.js'

export type CheckName =
  'fuse' | 'store' | 'daemon' | 'clock' | 'port' | 'dht' | 'devices' | 'versions' | 'faults' | 'indexers' | 'copies'
export type Check = Outcome & { name: CheckName }

type Daemon =
  | { state: 'running'; status: DriveStatus; devices: DeviceStatus[]; settings: SettingStatus[] }
  | { state: 'stopped' }
  | { state: 'broken'; outcome: Outcome }

/** The status of a large drive, or of one without a quorum, takes a few seconds. */
export const DAEMON_WAIT_MS = 6000
const RESTART = 'Run `dfs stop` and mount the drive again, or run `dfs service restart` for a service.'

export async function runChecks({
  store,
  network: config,
}: Config): Promise<{ checks: Check[]; checklist: ChecklistItem[] }> {
  const [facts, disk, ownership, daemon] = await Promise.all([
    fuseFacts(),
    within(WAIT_MS, checkStore(store)),
    within(WAIT_MS, checkOwnership(store)),
    askDaemon(store),
  ])
  // A disk that hangs would block the synchronous reads.
  const found = disk && daemon.state === 'stopped' ? readStored(store) : 'none'
  const stored = typeof found === 'string' ? undefined : found
  const running = daemon.state === 'running' ? daemon : undefined
  const network = running?.status.network
  const unknown = skipped('The daemon did not report on its network.')
  const nowMs = Date.now()
  const [port, dht, devices] = network
    ? [
        checkListening(network),
        checkDht(network.dht),
        checkRemoved(running.status) ?? checkDevices(running.devices, network, nowMs),
      ]
    : daemon.state === 'stopped'
      ? await Promise.all([probePort(config, stored), probeDht(config), probeDevices(config, stored)])
      : [unknown, unknown, unknown]
  const outcomes: Record<CheckName, Outcome> = {
    fuse:
      running?.status.keyKind === 'storage' ? skipped('A storage device does not mount the drive.') : checkFuse(facts),
    store:
      ownership ??
      disk ??
      failed('The disk of the store does not respond.', 'Check the disk, and the kernel log (`dmesg`).'),
    daemon:
      daemon.state === 'broken'
        ? daemon.outcome
        : running
          ? checkRunning(running.status)
          : ((disk && checkDied(store)) ?? checkStopped(found)),
    clock: checkClock(nowMs, stored?.writtenMs, running?.devices),
    port,
    dht,
    devices,
    versions: running ? checkVersions(running.devices) : skipped('This check requires a running daemon.'),
    faults: disk ? checkFaults(store, nowMs) : skipped('The disk of the store does not respond.'),
    indexers: running?.settings.some((one) => one.name === 'previews' && (one.value ?? one.default) === 'local')
      ? ok('Desktop searches cannot download large files, except on a mount with the option previews.')
      : await checkIndexers(running?.status),
    copies: await checkCopies(store, (disk && running?.status.mountpoints.map(({ dir }) => dir)) ?? []),
  }
  const checks = Object.entries(outcomes).map(([name, outcome]) => ({ name: name as CheckName, ...outcome }))
  return { checks, checklist: running?.status.checklist ?? [] }
}

async function askDaemon(store: string): Promise<Daemon> {
  const ask = async (): Promise<Daemon> => {
    const client = await Client.connect(store)
    if (!client) return { state: 'stopped' }
    try {
      const [status, devices] = await Promise.all([client.status(), client.devices()])
      return { state: 'running', status, devices, settings: status.keyKind === 'full' ? await client.config() : [] }
    } finally {
      await client.close()
    }
  }
  const broken = (text: string, fix: string): Daemon => ({ state: 'broken', outcome: failed(text, fix) })
  const seeLog = 'See daemon.log in the store.'
  try {
    return (
      (await within(DAEMON_WAIT_MS, ask())) ??
      broken(
        `The daemon did not answer within ${DAEMON_WAIT_MS / 1000} seconds.`,
        `It may be busy, so try again. ${seeLog}`,
      )
    )
  } catch (error) {
    if (error instanceof OlderDaemon) return broken('The daemon runs an older version of dfs.', RESTART)
    if (error instanceof OtherProtocol) return broken('The daemon runs an incompatible version of dfs.', RESTART)
    return ['EACCES', 'EPERM'].includes(codeOf((error as Error).cause))
      ? broken(
          'You have no permission to contact the daemon.',
          'Run dfs as the user who has started it, with sudo if that is root.',
        )
      : broken(`The daemon cannot be queried (${codeOf(error)}).`, seeLog)
  }
}

/** The texts of the daemon's warnings may name files, so they are only counted. */
function checkRunning({ warnings = [] }: DriveStatus): Outcome {
  if (warnings.length === 0) return ok('The daemon is running.')
  const count = warnings.length === 1 ? 'a warning' : `${warnings.length} warnings`
  return warning(`The daemon is running, and reports ${count}.`, 'Run `dfs status` for the details.')
}

function checkFaults(store: string, nowMs: number): Outcome {
  const status = new FaultLog(store).status()
  const suspensions = suspensionFindings(status, nowMs)
  const texts = [
    ...suspensions.map(({ text }) => text),
    ...faultWarnings(status, nowMs).map((text) => `${text[0].toUpperCase()}${text.slice(1)}.`),
  ]
  if (texts.length === 0) return ok('There were no restarts or internal errors in the last day.')
  return warning(texts.join(' '), suspensions.at(0)?.advice ?? 'See daemon.log in the store for the details.')
}

function checkDied(store: string): Outcome | undefined {
  if (!new StateFile(store).exists) return undefined
  return warning('The daemon has died, and has not been restarted so far.', 'Run `dfs mount DIR` for each mount point.')
}

function checkStopped(stored: Stored | 'none' | 'unreadable'): Outcome {
  if (stored === 'none')
    return skipped('There is no drive yet. `dfs mount DIR` creates one, and `dfs join KEY` joins one.')
  if (stored === 'unreadable')
    return failed(
      'The daemon is not running, and the index of the store cannot be read.',
      'Start another device if you have one, then run `dfs repair`.',
    )
  if (stored.isJoining)
    return warning(
      'This device has joined a drive, but has not synced yet.',
      stored.isInUse
        ? 'It is waiting for another device. Run `dfs mount DIR` or `dfs serve` on that device.'
        : 'Make sure that another device is running, then run `dfs mount DIR`.',
    )
  if (stored.devices < 2) return skipped('The daemon is not running.')
  return warning('The daemon is not running, so this device does not sync.', 'Run `dfs mount DIR` or `dfs serve`.')
}
