/** The daemon at work: a process of its own (daemon-process.ts), or that of the command (`dfs serve --no-fork`). */
import { setTimeout as sleep } from 'node:timers/promises'
import { isatty } from 'node:tty'
import { socketAddress } from '../lib/util/socket-address.js'
import { httpSocketPath, logPath, socketPath } from '../lib/config.js'
import { Drive, type OpenOptions } from '../lib/drive.js'
import { fail, isDfsError } from '../lib/errors.js'
import type { ServerKind } from '../lib/client/http-request.js'
import { AccessFile } from '../lib/gateway/access-file.js'
import type { HttpOptions } from '../lib/gateway/server.js'
import { ASIDE_UP_MS } from '../lib/limits.js'
import { CATCH_UP_MS } from '../lib/replica/local-log.js'
import { within } from '../lib/util/wait.js'
import type { StoragePeer } from '../lib/storage-peer/storage-peer.js'
import { openStore } from '../lib/open-store.js'
import { alertOfFailure } from '../lib/alerts/channels.js'
import { startDesktopAlerts, wantsDesktopAlerts } from '../lib/alerts/new-store.js'
import { Alerts } from '../lib/service/alerts.js'
import { keepBackupNote } from '../lib/service/backup-notes.js'
import { surroundingsOf } from '../lib/service/surroundings.js'
import { busyWatch } from '../lib/service/busy.js'
import { Daemon, type Mounter, type SideServer } from '../lib/service/daemon.js'
import { limitHeapsOfThreads } from '../lib/service/heap-flags.js'
import { LOCKED_TIMEOUT_MS, RETRY_INTERVAL_MS, type Order } from '../lib/service/launch.js'
import { DaemonLog } from '../lib/service/log.js'
import { releaseAtRest, thisProcess } from '../lib/service/memory-at-rest.js'
import { systemTimers } from '../lib/clock.js'
import { ServedNetwork } from '../lib/service/network.js'
import { notifierOf, SILENT } from '../lib/service/systemd/notify.js'
import { serviceOf } from '../lib/service/systemd/units.js'
import { onlooker } from '../lib/service/onlooker.js'
import { isProgramReplaced, runningProgram } from '../lib/util/program.js'
import { foreground } from './leave-progress.js'
import { KeptServers } from './kept-servers.js'
import { LinkServer } from './link-server.js'
import { mounterOf, renewed } from './mounter.js'
import { preload } from './preload.js'
import { activity } from '../lib/faults/activity.js'
import { isDiskError } from '../lib/faults/causes.js'
import { armWatchdog } from '../lib/faults/watchdog.js'
import { Succession } from '../lib/service/succession.js'
import { faultText } from '../lib/status/fault-text.js'
import { writeNote } from '../lib/util/note-file.js'
import { exitOnUncaught } from './uncaught.js'
import type { TracedFault } from '../lib/faults/fault-log.js'
import { mountKeeper } from '../mount/kept/mount-keeper.js'
import { exit } from './exit.js'
import { restartCheck } from './restart-checks.js'
import { ownSupervision, RESTART_STATUS, type Supervision } from '../lib/client/supervisor.js'
import { rootOwners } from './root-owners.js'
import { keepBusyNote } from '../lib/faults/busy-note.js'
import { ignoreModulesInHome } from './daemon-paths.js'
import { rmSync } from '../lib/util/store-fs.js'
import { startingMarker } from '../lib/swarm/net/http-relay.js'

export interface Starter {
  /** It serves. */
  started(answer: { created: boolean }): void
  /** It does not, and is about to end. */
  failed(error: unknown): void
  /** Resolves when whoever started it in the foreground has ended: it is to end, too. */
  ended?: Promise<void>
}

/** Loaded when they are turned on. */
const STARTERS: Record<ServerKind, () => Promise<(options: HttpOptions) => Promise<SideServer>>> = {
  http: async () => (await import('../lib/gateway/server.js')).serveHttp,
  s3: async () => (await import('../lib/gateway/s3/server.js')).serveS3,
  webdav: async () => (await import('../lib/gateway/webdav/server.js')).serveWebDav,
}

/** So often the service manager is told who is connected, if that is another number. */
const STATUS_MS = 60_000

/** Until it ends, and the store is free: true if all went well. Throws what kept the store from being opened; the starter is told the rest. */
export async function serve(order: Order, starter: Starter): Promise<boolean> {
  limitHeapsOfThreads()
  ignoreModulesInHome()
  preload()
  // A core dump would write keys and decrypted data to the disk.
  writeNote('/proc/self/coredump_filter', '0')
  const supervision = ownSupervision()
  const keeper = mountKeeper()
  if (supervision?.lastStatus !== undefined) return restart(order, supervision, Boolean(keeper?.waiting().length))
  return run(order, starter, new Succession(order.store, supervision, order.foreground && Boolean(process.env['NOTIFY_SOCKET'])))
}

/** The mount, the cache size and the addresses of the order have been applied, and later commands may have changed them. */
async function restart({ mount: _, cache: __, ...order }: Order, supervision: Supervision, hasKeptMounts: boolean): Promise<boolean> {
  // While no daemon runs, commands open the store themselves.
  for (const endMs = performance.now() + LOCKED_TIMEOUT_MS; performance.now() < endMs; await sleep(RETRY_INTERVAL_MS)) {
    const succession = new Succession(order.store, supervision)
    // A kept mount may be in use elsewhere, as in a container, although its folder was unmounted.
    const isKept = hasKeptMounts && succession.former?.keeper === supervision.pid
    if (!isKept && !(await Promise.all(succession.former?.mounts.map(renewed) ?? [])).some(Boolean)) {
      // The user has unmounted the drive, or has started another daemon.
      succession.noteDeath()
      succession.end()
      return true
    }
    const failed = (error: unknown) => succession.failed(error)
    try {
      return await run({ ...order, create: false, network: { ...order.network, peers: [] } }, { started() {}, failed }, succession)
    } catch (error) {
      if (isDfsError(error, 'STORE_LOCKED')) continue
      failed(error)
      break
    }
  }
  await alertOfFailure(order.store)
  return false
}

async function run(order: Order, starter: Starter, succession: Succession): Promise<boolean> {
  const { former } = succession
  const death = succession.noteDeath()
  const passphrase = order.passphrase === undefined ? undefined : Buffer.from(order.passphrase, 'base64')
  delete order.passphrase
  const created = order.create && !Drive.exists(order.store)
  const wantsAlerts = created && order.lifetime === 'while-mounted' && wantsDesktopAlerts()
  const times = { ...setAsideAfter(process.env['DFS_ASIDE_AFTER_MS']), ...evictAfter(process.env['DFS_EVICT_AFTER_MS']) }
  const drive = created
    ? await Drive.create(order.store, { ...rootOwners(), ...(passphrase && { passphrase }), ...(order.replication !== undefined && { replication: order.replication }), ...times })
    : await openStore(order.store, { ...(passphrase && { passphrase: () => Promise.resolve(passphrase) }), ...times })
  if (wantsAlerts) startDesktopAlerts(order.store)
  drive.tasks.log.adopt(await runningProgram())
  succession.begin(drive.tasks.log)
  keepBusyNote(order.store)
  if (order.freezeMs) armWatchdog(order.store, order.freezeMs)
  if (order.cache !== undefined) await drive.setCache(order.cache)
  const shown = order.foreground ? foreground(onlooker(2), isatty(2)) : undefined
  const log = new DaemonLog(logPath(order.store), shown?.line)
  const onNotice = (text: string) => log.line(text)
  const logFault = (fault: TracedFault) => log.line([faultText(fault), ...fault.stack].join(' | '))
  if (death) log.line([`taking over from process ${death.pid}: ${faultText(death)}`, ...death.stack].join(' | '))
  let isUp = false
  let isRestarting = false
  let startupEnded!: () => void
  const startup = new Promise<void>((resolve) => (startupEnded = resolve))
  // Until this process ends. One that a killed daemon left would have devices wait for nothing.
  const relayedTo = socketAddress(httpSocketPath(order.store)).path
  for (const path of [relayedTo, startingMarker(relayedTo)]) rmSync(path, { force: true })
  const notifier = notifierOf(process.env, (error) => log.fault('notifying the service manager', error)) ?? SILENT
  const alerts = new Alerts(drive)
  const watch = (opened: Drive | StoragePeer) => {
    alerts.watch(opened)
    opened.onStop = (error) => {
      const fault = opened.tasks.log.faults.at(-1)
      const isContained = fault?.cause === 'bug' && fault.tasks.length > 0
      // The store can fail while it is still being mounted.
      void startup.then(() => daemon.ready()).then(() => (opened === current ? daemon.recover(error, { isContained, keepsMounts: fault?.cause === 'bug' }) : undefined))
    }
    opened.tasks.log.added.on(logFault)
    if (opened.journal.stopped) opened.onStop(opened.journal.stopped)
    opened.onNotice = onNotice
    if (opened instanceof Drive) for (const jobs of [opened.backupJobs, opened.mailboxJobs]) jobs.schedule()
    if (opened instanceof Drive) keepBackupNote(opened)
    opened.onResync = () => void daemon.renew('the store gets a new index or identity; reopening it')
  }
  const mounterFor = (opened: Drive | StoragePeer) => (order.refuseMounts ? REFUSING : mounterOf(opened))
  let current: Drive | StoragePeer = drive
  const onFault = (what: string, error: unknown) => {
    log.fault(what, error)
    current.tasks.failRequest(error, { changesDrive: false })
  }
  const served = new Set<ServerKind>()
  const access = new AccessFile(order.store, drive.keys.accessKey)
  const links = new LinkServer(access, (what, error) => log.fault(what, error))
  const kept = new KeptServers(access, [...(order.http ? [order.http] : []), ...order.gateways ?? []], (what, error) => log.fault(what, error))
  try { access.migrate() } catch (error) { log.fault('encrypting tokens and share links', error) }
  // From the moment on at which it has a socket, which it would leave behind.
  let signalled: string | undefined
  let stop = (signal: string): void => { signalled ??= signal }
  // SIGHUP arrives even under nohup, because Node resets its handling at startup.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => stop(signal))
  const daemon = await Daemon.start({
    drive, mounter: mounterFor(drive), socket: socketPath(order.store), log, onFault, lifetime: order.lifetime, network: order.network,
    dirtyBytes: () => current.files.dirtyBytes, ...(shown && { onProgress: shown.progress.update }),
    reopen: async () => {
      const watchAgain = activity.unwatched()
      current = await notifier.unwatched<Drive | StoragePeer>(() => current.reopen()).finally(watchAgain)
      watch(current)
      const { network } = order
      // Where the others know it.
      const connect = () => ServedNetwork.start(current, network, { onNotice, anyPort: true, httpSocket: relayedTo }).catch((error: unknown) => log.fault('reconnecting to other devices', error))
      return { drive: current, mounter: mounterFor(current), connect }
    },
    startHttp: async (host, address, settings, kind) => {
      // What was not loaded yet would be of another version than the rest.
      if (!served.has(kind) && isProgramReplaced()) throw fail('EOPNOTSUPP', `dfs was upgraded while the daemon (process ${process.pid}) was running; run dfs restart`)
      const options = { ...settings, host, access, address, onFault, isNode: order.isNode }
      const start = await STARTERS[kind]()
      served.add(kind)
      if (kind !== 'http') return start(options)
      const isShared = (await current.network?.status())?.port === Number(/\d+$/.exec(address)![0])
      const server = await start({ ...options, ...(isShared && { relayedTo }) })
      links.started(server.address, settings)
      return server
    },
    onHttpOn: (request) => kept.turnedOn(request),
    onHttpOff: (kind) => {
      kept.turnedOff(kind)
      if (kind === 'http') links.turnedOff()
    },
    alerts: (isTest) => alerts.report(isTest),
    warnings: () => links.warnings,
    surroundings: (devices) => surroundingsOf(current, devices, order),
    onMounts: () => notifier.status(status()),
    // During startup, not everything of the former daemon is running yet.
    onServed: (served) => { if (isUp) succession.update(served) },
    checkRestart: restartCheck(order.store, succession),
    onStopping: (failure, isRestart) => {
      isRestarting = isRestart
      if (isRestart) return succession.update({ isRestarting })
      // After a failed sync, a new daemon could read data that exists only in the page cache.
      if (failure === undefined || (isUp ? isDiskError(failure) : !succession.isRestart)) succession.end()
      notifier.stopping(busyWatch())
    },
  })
  const status = () => {
    const dirs = daemon.mountpoints().map(({ dir }) => dir)
    const devices = current.network?.peers().length ?? 0
    return `serving ${order.store}, ${dirs.length > 0 ? `mounted on ${dirs.join(', ')}` : 'not mounted'}, ${devices === 1 ? '1 device' : `${devices} devices`} connected`
  }
  watch(drive)
  stop = (signal) => void daemon.shutdown(signal, undefined, { staysProtected: signal !== 'SIGINT' })
  if (signalled) stop(signalled)
  void starter.ended?.then(() => daemon.shutdown('the command that started it has exited'))
  exitOnUncaught(daemon, log, () => current)

  try {
    await daemon.inheritMounts()
    if (order.http?.address?.endsWith(`:${order.network.port}`)) writeNote(startingMarker(httpSocketPath(order.store)), '\n', 1)
    const network = ServedNetwork.start(drive, order.network, { onNotice, anyPort: succession.isRestart, httpSocket: relayedTo })
    // HTTP may share the port of the devices.
    const servers = network.then(async () => {
      for (const request of kept.ordered(former !== undefined || serviceOf(process.pid) !== undefined)) await daemon.http(request, { isStartup: true })
      if (former) await daemon.resumeServers(former.servers)
      if (!daemon.served.servers.some(({ kind }) => kind === 'http')) await links.resume((request) => daemon.http(request, { isStartup: true }))
      await daemon.resumeServers(kept.needed())
    }).finally(() => rmSync(startingMarker(relayedTo), { force: true }))
    await Promise.all([servers, order.mount && caughtUp(drive, network).then(() => daemon.mount(order.mount!))])
    if (former) await daemon.resumeMounts(former.mounts)
    isUp = true
    succession.update({ ...daemon.served, isRestarting })
    starter.started({ created })
    notifier.ready(status())
    setInterval(() => notifier.status(status()), STATUS_MS).unref()
    releaseAtRest(systemTimers, thisProcess(() => releaseCaches(current), (error) => log.fault('releasing memory', error)))
  } catch (error) {
    starter.failed(error)
    await daemon.shutdown('startup failed', error, { staysCovered: former !== undefined })
  }
  startupEnded()
  return daemon.closed.then(() => (isRestarting ? exit(RESTART_STATUS) : true), async () => {
    if (isUp || succession.isRestart) await alertOfFailure(order.store)
    return false
  }).finally(() => shown?.progress.end())
}

function releaseCaches(drive: Drive | StoragePeer): void {
  drive.db.releaseCache()
  if (drive instanceof Drive) drive.engine.releaseCache?.()
}

/** The snapshot of a storage device may be old. Waits for the later changes, so that the first mount does not look empty. */
async function caughtUp(drive: Drive | StoragePeer, network: Promise<unknown>): Promise<void> {
  if (!(drive instanceof Drive) || drive.db.getMeta('from_keeper') !== 1) return
  const { localLog } = drive.replica
  if (localLog.isCatchingUp) await within(CATCH_UP_MS, network.then(() => new Promise<void>((resolve) => localLog.whenReady(resolve))))
}

/** A service that is shut in would mount where nobody sees it. */
const REFUSING: Mounter = {
  mount: () => Promise.reject(fail('MOUNT_DENIED', 'cannot mount because the daemon was started with --no-mount; restart it without that option, or reinstall its service with dfs service install --mount DIR')),
  holders: () => Promise.resolve([]),
}

/** For tests: so long after a change of plan nothing goes that others may count on. */
function evictAfter(text: string | undefined): Pick<OpenOptions, 'graceMs'> {
  const ms = Number(text)
  return text && ms > 0 ? { graceMs: ms } : {}
}

/** For tests: a device is silent for long enough after so many milliseconds. */
function setAsideAfter(text: string | undefined): Pick<OpenOptions, 'aside'> {
  const ms = Number(text)
  return text && ms > 0 ? { aside: { afterMs: ms, longestMs: ms, upMs: Math.min(ms, ASIDE_UP_MS) } } : {}
}
