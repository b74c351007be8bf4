/**
 * The daemon: owns one drive, its mounts and the control socket.
 *
 *   running    takes calls and mounts
 *   reopening  the store had to stop (a failed sync, an index that rolled back), or has a new index: calls wait; the sessions are
 *              ended, the store is opened anew with what is durable, and mounted where it was. If it has to stop again soon, the daemon stops
 *   stopping   refuses calls; unmounts, flushes, closes the drive, ends the connections
 *   stopped    `closed` has resolved; the store is free
 *
 * A daemon that was started by `dfs mount` ends with its last mount; one that
 * was started by `dfs serve` stays until it is stopped. Before it ends others get what only this device has (leaving.ts); a mount
 * that comes meanwhile keeps it running.
 */
import type { DeviceStatus, DriveApi, DriveStatus, OnProgress } from '../api.js'
import type { AlertsReport } from '../alerts/alert.js'
import { fail } from '../errors.js'
import { verdictInDaemon } from '../status/verdict.js'
import { within } from '../util/wait.js'
import type { ServiceApi } from './calls.js'
import { SERVER_TITLES, type HttpAnswer, type HttpRequest, type ServerKind, type ServerSettings } from '../client/http-request.js'
import type { LeaveOptions, MountRequest, UnmountAnswer } from '../client/mounting.js'
import type { DaemonSetup } from '../client/daemon-setup.js'
import type { NetworkConfig } from '../config.js'
import { ControlServer } from './control-server.js'
import { runningProgram } from '../util/program.js'
import type { DaemonLog } from './log.js'
import { isAny, Leaving } from './leaving.js'
import { heldText, Mounts, type Mount, type Mounter } from './mounts.js'
import { pauseForRestart } from './restart.js'
import { whileWriting } from './writing.js'
import type { MountAnswer } from '../client/mounting.js'
import { channelsOf, FOREIGN_COMMAND, readSettings } from '../alerts/settings.js'
import { checklistOf, type Surroundings } from '../status/checklist.js'

export type { Mounted, Mounter } from './mounts.js'

/** A server beside the control socket. */
export interface SideServer {
  readonly address: string
  readonly publicUrl?: string | undefined
  /** Of its certificate, if it uses TLS. */
  readonly fingerprint?: string | undefined
  /** It shares the port of the devices. */
  readonly isShared?: boolean
  /** The drive is being replaced. */
  reset?(): void
  close(): Promise<void>
}

export interface DaemonOptions {
  drive: DriveApi
  mounter: Mounter
  /** Path of the control socket. */
  socket: string
  log: DaemonLog
  lifetime: 'while-mounted' | 'until-stopped'
  /** How it was told to meet other devices. Without it, no service can take its place. */
  network?: NetworkConfig
  /** Closes the drive that has stopped, and opens its store again. Without it such a store ends the daemon. `connect` starts its network. */
  reopen?: () => Promise<{ drive: DriveApi; mounter: Mounter; connect?: () => Promise<unknown> }>
  /** What programs have written and the disk does not have yet; without it no progress of that is told. */
  dirtyBytes?: () => number
  /** While it ends without a command that waits for it. */
  onProgress?: OnProgress
  /** A call has failed unexpectedly. By default, that is only logged. */
  onFault?: (what: string, error: unknown) => void
  alerts?: (isTest: boolean) => Promise<AlertsReport>
  /** For the checklist. */
  surroundings?: (devices: readonly DeviceStatus[]) => Surroundings
  /** Further warnings for the status. */
  warnings?: () => string[]
  /** Something was mounted or unmounted. */
  onMounts?: () => void
  /** The mounts or servers that a successor would have to start have changed. */
  onServed?: (served: { mounts: MountRequest[] } | { servers: HttpRequest[] }) => void
  /** Throws if nothing would start the daemon again. Without it, there is no restart. */
  checkRestart?: () => Promise<void>
  /** It ends from now on. `failure` is absent if it was asked to. */
  onStopping?: (failure: unknown, isRestart: boolean) => void
  /** Starts the HTTP server; without it there is none to be had. */
  startHttp?: (daemon: Daemon, address: string, settings: ServerSettings, kind: ServerKind) => Promise<SideServer>
  /** A command has turned a server on. */
  onHttpOn?: (request: HttpRequest) => void
  /** A command has turned a server off. */
  onHttpOff?: (kind: ServerKind) => void
  /** Milliseconds, monotonic. */
  now?: () => number
}

/** How long programs may go on with what they have open after a signal asked the daemon to end. */
const GRACE_MS = 3000
/** How long cancelled calls may take to end. One that waits for a hung back end ends only when the drive is closed. */
const CALLS_MS = 10_000
/** A store that has to stop so soon after it was reopened is not opened again: the disk is not well. */
const REOPEN_AGAIN_MS = 60_000

function portOf(address: string): string { return address.slice(address.lastIndexOf(':') + 1) }

export class Daemon implements ServiceApi {
  #drive: DriveApi
  /** Resolves when all is flushed and the store is free; rejects with what went wrong on the way. */
  readonly closed: Promise<void>
  readonly #options: DaemonOptions
  readonly #mounts: Mounts
  #control: ControlServer | undefined
  readonly #servers = new Map<ServerKind, SideServer>()
  readonly #serverRequests = new Map<ServerKind, HttpRequest>()
  /** Requests about it, one after the other. */
  #httpTurn: Promise<unknown> = Promise.resolve()
  #state: 'running' | 'reopening' | 'stopping' | 'stopped' = 'running'
  #reopening: Promise<void> | undefined
  #reopenedAt = -Infinity
  #inheriting: Promise<void> | undefined
  readonly #leaving: Leaving
  /** A command ends it: what is wanted from now on is another daemon's. */
  #isEnding = false
  #settleClosed!: { resolve: () => void; reject: (error: unknown) => void }

  private constructor(options: DaemonOptions) {
    this.#options = options
    this.#drive = options.drive
    this.#leaving = new Leaving(options.log)
    this.#mounts = new Mounts({ mounter: options.mounter, log: options.log, onChange: (ended) => this.#changed(ended) })
    this.closed = new Promise((resolve, reject) => (this.#settleClosed = { resolve, reject }))
    this.closed.catch(() => {})
  }

  /** Takes the drive over: it is closed with the daemon, also when this fails. */
  static async start(options: DaemonOptions): Promise<Daemon> {
    const daemon = new Daemon(options)
    const { onFault = (what, error) => options.log.fault(what, error) } = options
    try {
      daemon.#control = await ControlServer.listen({
        path: options.socket, service: daemon, onFault: (call, error) => onFault(`handling the call ${call}`, error),
      })
    } catch (error) {
      await options.drive.close()
      throw error
    }
    options.log.line('daemon started')
    return daemon
  }

  get drive(): DriveApi {
    return this.#drive
  }

  /** While the store is being reopened: resolves when that has ended, well or not. */
  ready(): Promise<void> | undefined {
    return this.#reopening
  }

  mountpoints(): { dir: string; driver: string }[] {
    return this.#mounts.places
  }

  alerts(isTest: boolean): Promise<AlertsReport> | undefined {
    return this.#options.alerts?.(isTest)
  }

  warnings(): string[] {
    return [...this.#mounts.warnings.all, ...this.#options.warnings?.() ?? []]
  }

  async status(): Promise<DriveStatus> {
    const [status, devices, program] = await Promise.all([this.drive.status(), this.drive.devices(), runningProgram(), this.look()])
    const alerts = readSettings(status.store)
    const warnings = [...(status.warnings ?? []), ...this.warnings(), ...(alerts.foreignCommand ? [FOREIGN_COMMAND] : [])]
    const servers = Object.fromEntries([...this.#servers].map(([kind, { address, publicUrl, fingerprint, isShared }]) => {
      return [kind, { url: `${fingerprint ? 'https' : 'http'}://${address}`, publicUrl, fingerprint, ...(isShared && { isShared }) }]
    }))
    const checklist = checklistOf(status, devices, channelsOf(alerts).length > 0, this.#options.surroundings?.(devices))
    return { ...status, checklist, verdict: status.verdict && verdictInDaemon(status.verdict), program, servers, http: this.#servers.get('http')?.address ?? null, s3: this.#servers.get('s3')?.address ?? null, webdav: this.#servers.get('webdav')?.address ?? null, mountpoints: this.mountpoints(), warnings } as DriveStatus
  }

  /** A server that runs already is replaced when the new one does. `isStartup`: no command has asked for it. */
  async http({ address, kind = 'http', ...settings }: HttpRequest, { isStartup = false } = {}): Promise<HttpAnswer> {
    this.#check()
    const change = async (): Promise<HttpAnswer> => {
      const { startHttp, log } = this.#options
      const before = this.#servers.get(kind)
      if (address !== null && !startHttp) throw fail('EOPNOTSUPP', 'this daemon does not support serving HTTP')
      // Addresses with the same port may overlap, as 127.0.0.1 and 0.0.0.0 do.
      const endsFirst = before !== undefined && (address === null || portOf(before.address) === portOf(address))
      if (endsFirst) await this.#endHttp(kind)
      if (address !== null) {
        const server = await startHttp!(this, address, settings, kind)
        this.#servers.set(kind, server)
        this.#serverRequests.set(kind, { ...settings, kind, address: server.address })
        if (!endsFirst) await before?.close()
        log.line(`${SERVER_TITLES[kind]} server listening on ${server.address}`)
        if (!isStartup) this.#options.onHttpOn?.(this.#serverRequests.get(kind)!)
      } else this.#options.onHttpOff?.(kind)
      this.#mounts.warnings.clear(`server ${kind}`)
      const { address: served = null, fingerprint, isShared } = this.#servers.get(kind) ?? {}
      return { address: served, ...(fingerprint && { fingerprint }), ...(isShared && { isShared }) }
    }
    const turn = this.#httpTurn.then(change).finally(() => this.#options.onServed?.({ servers: this.served.servers }))
    this.#httpTurn = turn.catch(() => {})
    return turn
  }

  /** What a successor would have to start. */
  get served(): { mounts: MountRequest[]; servers: HttpRequest[] } {
    return { mounts: this.#mounts.requests, servers: [...this.#servers.keys()].map((kind) => this.#serverRequests.get(kind)!) }
  }

  async setup(): Promise<DaemonSetup | undefined> {
    const { network, lifetime } = this.#options
    await this.look()
    const mounts = await this.#mounts.renewed(this.#mounts.requests)
    return network && { uid: process.geteuid!(), isForMounts: lifetime === 'while-mounted', network, mounts, servers: this.served.servers }
  }

  /** See Client.vacate. It stays if what was written cannot be saved. */
  async vacate(): Promise<void> {
    this.#check()
    await this.drive.sync()
    const all = this.#mounts.all()
    for (const { mounted } of all) mounted.keepProtected?.()
    try {
      await this.stop({ lazy: false, waitMs: 0 })
    } finally {
      for (const { mounted, state } of all) if (state === 'mounted') mounted.keepProtected?.(false)
    }
  }

  /** Starts the servers of an earlier daemon. One that fails becomes a warning. */
  async resumeServers(requests: readonly HttpRequest[]): Promise<void> {
    for (const request of requests) {
      const { kind = 'http' } = request
      if (this.#servers.has(kind)) continue
      await this.http(request, { isStartup: true }).catch((error: Error) => {
        this.#options.log.fault(`restarting the ${SERVER_TITLES[kind]} server`, error)
        this.#mounts.warnings.set(`server ${kind}`, `the ${SERVER_TITLES[kind]} server could not be started again (${error.message}); run dfs ${kind} on`)
      })
    }
  }

  /** Continues the mounts that were kept for this daemon. Call it right after `start`, before other devices can ask for locks. */
  inheritMounts(): Promise<void> {
    return (this.#inheriting ??= this.#mounts.inherit())
  }

  /** See Client.restart. */
  async restart({ force = false }: { force?: boolean }): Promise<void> {
    const { checkRestart } = this.#options
    if (!checkRestart) throw fail('EOPNOTSUPP', 'this daemon cannot be restarted')
    await checkRestart()
    await this.#inheriting
    await this.#mounts.settled()
    // It stays if what was written cannot be saved, and programs need not wait for most of that.
    if (!force) await this.drive.sync()
    this.#check()
    this.#isEnding = true
    const mounts = this.#mounts.all()
    await pauseForRestart(mounts, this.#mounts.mounter, force).finally(() => (this.#isEnding = false))
    if (this.#state !== 'running') for (const { mounted } of mounts) mounted.kept?.resume()
    this.#check()
    void this.shutdown('restarting', undefined, { staysCovered: true, keepsMounts: true, isRestart: true })
  }

  /** Replaces the mounts that a daemon has left when it died. Throws if that leaves this one without a purpose. */
  async resumeMounts(requests: readonly MountRequest[]): Promise<void> {
    const left = await this.#mounts.renewed(requests)
    this.#check()
    await this.#remount(left)
    this.#endIfUnused()
  }

  async #remount(wanted: readonly MountRequest[], isAfterFault = true): Promise<void> {
    const missing = wanted.filter(({ dir }) => !this.#mounts.places.some((place) => place.dir === dir))
    const failure = await this.#mounts.remount(missing, { keepsNested: isAfterFault })
    if (failure && this.#mounts.size === 0 && this.#options.lifetime === 'while-mounted') throw failure
  }

  /** Ends all sessions at once. The dead mounts stay, so that programs get errors and cannot write into the folders. */
  abortMounts(): void {
    for (const { mounted } of this.#mounts.all()) mounted.abort()
  }

  /** As `abortMounts`, but the mounts that can be kept wait for the next session. */
  leaveMounts(): void {
    for (const mount of this.#mounts.all()) {
      const { mounted } = mount
      mount.isHandedOver = mounted.kept !== undefined
      if (mounted.kept) mounted.kept.leave()
      else mounted.abort()
    }
  }

  async #endHttp(kind: ServerKind): Promise<void> {
    const server = this.#servers.get(kind)
    this.#servers.delete(kind)
    await server?.close()
  }

  look(): Promise<void> {
    return this.#mounts.look()
  }

  async mount(request: MountRequest): Promise<MountAnswer> {
    // It ends the sooner, and another takes its place; or it does not end after all.
    if (this.#state !== 'running' || this.#isEnding) this.#leaving.stop()
    this.#check()
    const wasLeaving = this.#leaving.stay()
    try {
      await this.#inheriting
      return await this.#mounts.mount(request)
    } finally {
      if (wasLeaving) this.#endIfUnused()
    }
  }

  async unmount(dir: string, { lazy, ...leave }: { lazy: boolean } & LeaveOptions): Promise<UnmountAnswer> {
    this.#check()
    return this.#writing(leave.onProgress, () => this.#unmount(dir, lazy, leave))
  }

  async #unmount(dir: string, lazy: boolean, leave: LeaveOptions): Promise<UnmountAnswer> {
    const mount = await this.#mounts.unmount(dir, { lazy })
    const answer: UnmountAnswer = { ended: false }
    try {
      const heldBy = lazy ? undefined : await this.#mounts.ended(mount, this.drive, leave)
      if (heldBy) answer.heldBy = heldBy
      // What was written is safe when this is answered, whoever else still has the drive mounted.
      await this.drive.sync()
      const onlyHere = this.#isUnused ? await this.#leaving.give(this.drive, leave) : undefined
      if (onlyHere && isAny(onlyHere)) answer.onlyHere = onlyHere
    } finally {
      mount.isAwaited = false
      // The store may be opened again just now, and nobody else would end the daemon after that.
      await this.#reopening
      answer.ended = this.#endIfUnused()
    }
    return answer
  }

  async unmounted(dir: string): Promise<void> {
    do {
      await this.#mounts.unmounted(dir)
      // It may be mounted anew.
      await this.#reopening
    } while (this.#mounts.places.some((place) => place.dir === dir))
  }

  /**
   * Answers when all is unmounted and others have what only this device had; the rest of the end follows (`closed`).
   * MOUNTPOINT_BUSY unless `lazy`.
   */
  async stop({ lazy, ...leave }: { lazy: boolean } & LeaveOptions): Promise<Pick<UnmountAnswer, 'onlyHere'>> {
    this.#check()
    await this.#mounts.look()
    let unsaved: Error | undefined
    await this.#writing(leave.onProgress, async () => {
      for (const mount of this.#mounts.all()) await (lazy ? this.#mounts.end(mount, { lazy }).catch(() => {}) : this.#take(mount, leave))
      this.#isEnding = true
      // What programs still have open, with `lazy`. The daemon ends after a failure, too.
      if (this.#options.dirtyBytes?.()) await this.drive.sync().catch((error: Error) => { unsaved = error })
    })
    const onlyHere = await this.#leaving.give(this.drive, leave)
    // After the answer to this very call, which the end waits for. What could not be taken away is left to it, too.
    setImmediate(() => void this.shutdown('stopped by command'))
    if (unsaved) throw fail('EIO', `the daemon is stopping, but the last writes could not be saved: ${unsaved.message}`, unsaved)
    return onlyHere && isAny(onlyHere) ? { onlyHere } : {}
  }

  #writing<T>(onProgress: OnProgress | undefined, work: () => Promise<T>): Promise<T> {
    const { dirtyBytes } = this.#options
    return dirtyBytes ? whileWriting(dirtyBytes, onProgress, work) : work()
  }

  /** MOUNTPOINT_BUSY if anybody uses it, wherever. */
  async #take(mount: Mount, leave: LeaveOptions): Promise<void> {
    const { dir } = mount.request
    if (mount.state === 'left') throw fail('MOUNTPOINT_BUSY', `${dir} was unmounted, but programs still have files open in it; close them, or use --lazy`)
    await this.#mounts.end(mount, { lazy: false })
    const heldBy = await this.#mounts.ended(mount, this.drive, leave)
    if (!heldBy) return
    mount.isAwaited = false
    throw fail('MOUNTPOINT_BUSY', `${dir} was unmounted, but ${heldText(heldBy)}; close or unmount whatever still uses the drive, or use --lazy`)
  }

  /**
   * The drive cannot go on: opens its store again and mounts it where it was. Once; when that fails, or was done a
   * moment ago, the daemon ends with `cause`. `isContained`: the cause is a task, which is suspended if it keeps failing, so that
   * there is no such limit. `keepsMounts`: the disk is not at fault, so programs may go on with what they have open. Never throws.
   */
  async recover(cause: unknown, { isContained = false, keepsMounts = false } = {}): Promise<void> {
    if (this.#state !== 'running') return
    const { log, reopen, now = () => performance.now() } = this.#options
    if (!reopen || (!isContained && now() - this.#reopenedAt < REOPEN_AGAIN_MS)) {
      return this.shutdown(reopen ? 'the store failed again shortly after it was reopened' : 'the store failed', cause, { keepsMounts })
    }
    log.line('the store failed; reopening it')
    // Also before: the next failure may be reported before this call continues.
    if (!isContained) this.#reopenedAt = now()
    await this.#openAgain(cause, keepsMounts)
    if (!isContained) this.#reopenedAt = now()
  }

  /** The drive has another index: it is closed, opened again, and mounted where it was. What is open ends with an error. Never throws. */
  async renew(why: string): Promise<void> {
    // The drive may get its next index while the last reopening still mounts it.
    if (this.#state === 'running' && this.#reopening) await this.#reopening
    if (this.#state !== 'running' || !this.#options.reopen) return
    this.#options.log.line(why)
    await this.#openAgain(undefined)
  }

  async #openAgain(cause: unknown, keepsMounts = false): Promise<void> {
    this.#state = 'reopening'
    const reopening: Promise<void> = this.#reopening = this.#reopen(this.#options.reopen!, cause !== undefined, keepsMounts).then(() => {
      if (this.#reopening === reopening) this.#reopening = undefined
      this.#tellMounts()
    }, (error: unknown) => {
      this.#options.log.fault('reopening the store', error)
      this.#reopening = undefined
      this.#state = 'running'
      void this.shutdown('cannot reopen the store', cause ?? error)
    })
    await this.#reopening
  }

  async #reopen(reopen: NonNullable<DaemonOptions['reopen']>, isAfterFault: boolean, keepsMounts: boolean): Promise<void> {
    // Whoever waited for what failed is told first.
    await new Promise((resolve) => setImmediate(resolve))
    this.#leaving.stay()
    // Those that are being made end one way or the other, on a drive that answers with errors.
    await this.#mounts.settled()
    // What was taken away does not come back.
    await this.#mounts.look()
    const wanted = await this.#mounts.renewed(this.#mounts.requests)
    const all = this.#mounts.all().reverse()
    if (keepsMounts) this.leaveMounts()
    else this.abortMounts()
    await this.#control?.reset()
    for (const server of this.#servers.values()) server.reset?.()
    await Promise.all(all.map((m) => m.over))
    const { drive, mounter, connect } = await reopen()
    this.#drive = drive
    this.#mounts.mounter = mounter
    await this.#mounts.inherit()
    await connect?.()
    this.#state = 'running'
    await this.#remount(wanted, isAfterFault)
    this.#options.log.line('store reopened')
    if (all.length > 0) this.#endIfUnused()
  }

  /** Ends whatever is going on: for signals, and for a store that cannot go on. `staysCovered`: see abortMounts. `staysProtected`: see Mounted.keepProtected. `keepsMounts`: see leaveMounts. Never throws; see `closed`. */
  async shutdown(why: string, failure?: unknown, { staysCovered = failure !== undefined, staysProtected = false, keepsMounts = false, isRestart = false } = {}): Promise<void> {
    while (this.#reopening) await this.#reopening
    if (this.#state !== 'running') return this.closed.catch(() => {})
    this.#state = 'stopping'
    this.#options.log.line(`daemon stopping: ${why}`)
    this.#options.onStopping?.(failure, isRestart)
    let error = failure
    const step = async (name: string, action: () => Promise<unknown> | undefined) => {
      try {
        await action()
      } catch (e) {
        this.#options.log.fault(name, e)
        error ??= e
      }
    }
    const { onProgress } = this.#options
    this.#leaving.stop()
    await this.#writing(onProgress, async () => {
      await this.#mounts.settled()
      if (staysProtected) for (const { mounted } of this.#mounts.all()) mounted.keepProtected?.()
      if (keepsMounts) this.leaveMounts()
      else if (staysCovered) this.abortMounts()
      await Promise.all(this.#mounts.all().map((mount) => step(`unmounting ${mount.request.dir}`, () => (staysCovered ? within(GRACE_MS, mount.over) : this.#force(mount)))))
      if (!this.#leaving.isDone && error === undefined && !isRestart) await this.#leaving.give(this.drive, { onProgress })
      await step('stopping the HTTP, S3 and WebDAV servers', () => this.#httpTurn.then(() => Promise.all([...this.#servers.keys()].map((kind) => this.#endHttp(kind)))))
      await step('finishing pending calls', () => this.#control && within(CALLS_MS, this.#control.quiesce()))
      await step('closing the drive', () => this.drive.close())
    })
    await step('closing the socket', () => this.#control?.close())
    this.#state = 'stopped'
    this.#options.log.line('daemon stopped')
    if (error) this.#settleClosed.reject(error)
    else this.#settleClosed.resolve()
  }

  #check(): void {
    if (this.#state !== 'running' || this.#isEnding) throw fail('DAEMON_UNREACHABLE', 'the daemon is stopping; try again')
  }

  /** Nothing is mounted, and it does not run without. */
  get #isUnused(): boolean {
    return this.#mounts.size === 0 && !this.#mounts.isBusy && this.#options.lifetime === 'while-mounted' && this.#state === 'running'
  }

  /** Whether it ends now. Marked at once, so that a mount that asks now is told to try again and starts a new daemon. */
  #endIfUnused(): boolean {
    if (this.#isUnused) void this.shutdown('the last mount point was unmounted')
    return this.#state !== 'running'
  }

  /** `ended`: a session is over. */
  #changed(ended: Mount | undefined): void {
    this.#options.onMounts?.()
    this.#tellMounts()
    // A command that waits for it goes on by itself.
    if (ended && !ended.isAwaited && this.#isUnused) void this.#leaving.give(this.drive).then(() => this.#endIfUnused())
  }

  /** Sessions that end because the store has failed are still wanted. */
  #tellMounts(): void {
    if (this.#state === 'running' && !this.#reopening) this.#options.onServed?.({ mounts: this.#mounts.requests })
  }

  /** Out of the way of its users: they get errors on what they still have open after GRACE_MS. */
  async #force(mount: Mount): Promise<void> {
    const { request: { dir }, mounted } = mount
    try {
      await mounted.unmount({ wait: false })
    } catch {
      await mounted.unmount({ lazy: true }).catch((error: unknown) => this.#options.log.fault(`detaching ${dir}`, error))
    }
    await within(GRACE_MS, mount.over)
    mounted.abandon()
    // Programs that have not let go must not wait for a successor.
    if (mounted.kept && this.#mounts.all().includes(mount)) mounted.abort()
    if (mounted.kept) await within(GRACE_MS, mount.over)
  }
}
