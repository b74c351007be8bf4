/** A daemon that `dfs mount` has started, and whose place `dfs service install` takes. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../lib/client/client.js'
import type { DaemonSetup } from '../lib/client/daemon-setup.js'
import type { MountRequest } from '../lib/client/mounting.js'
import { fail } from '../lib/errors.js'
import { openKeyFile } from '../lib/keys/keyfile.js'
import type { Plan } from '../lib/service/systemd/install.js'
import type { Predecessor } from '../lib/service/systemd/takeover.js'
import { isSeen } from '../mount/place.js'
import type { Context } from './context.js'
import { startDaemon } from './launch.js'
import { ended, leaveCurrentFolder } from './leave.js'
import { isSupervisionOn } from './supervision.js'

export class MountedDaemon implements Predecessor {
  readonly pid: number
  readonly setup: DaemonSetup
  readonly #context: Context
  #serviceDir: string | undefined

  private constructor(context: Context, pid: number, setup: DaemonSetup) {
    this.#context = context
    this.pid = pid
    this.setup = setup
  }

  /**
   * Undefined unless such a daemon runs as this user, who owns the store. Otherwise the service would mount for another
   * user, or this command could not bring the daemon back.
   */
  static async find(context: Context): Promise<MountedDaemon | undefined> {
    const { store } = context.config
    const client = await Client.connect(store).catch(() => undefined)
    if (!client) return undefined
    let setup: DaemonSetup
    try {
      setup = await client.setup()
    } finally {
      await client.close()
    }
    if (!setup.isForMounts || setup.mounts.length === 0) return undefined
    const isOwn = [setup.uid, statSync(store).uid].every((uid) => uid === process.geteuid!())
    return isOwn ? new MountedDaemon(context, client.pid, setup) : undefined
  }

  /** Throws if the takeover would lose a mount. From then on, Ctrl-C does not end the command half-way. */
  async prepare({ kind, mount, store }: Plan): Promise<void> {
    const context = this.#context
    for (const { dir, driver, via, nested = [] } of this.setup.mounts) {
      const obstacle =
        (kind === 'shut' && 'the service would not mount it') ||
        (via && 'that is an automount point') ||
        (nested.length > 0 && 'other file systems are mounted inside it') ||
        (dir === mount && driver !== 'kernel' && `a service cannot use the driver ${driver}`)
      if (obstacle)
        throw fail(
          'STORE_LOCKED',
          `the drive is mounted on ${dir}, and ${obstacle}; run dfs stop, then install the service again`,
        )
    }
    // `restore` needs the passphrase, also if the service gets it from systemd.
    await openKeyFile(join(store, 'keys'), { passphrase: () => context.passphrase() })
    this.#serviceDir = mount
    leaveCurrentFolder()
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => {})
    context.leaveSignals()
  }

  stop(): Promise<void> {
    return this.#withDaemon(async (daemon) => {
      const end = ended(daemon)
      await daemon.vacate()
      await end
    })
  }

  passOn(): Promise<void> {
    return this.#withDaemon(async (service) => {
      for (const request of this.#mounts) {
        const { dir } = request
        const { device } = await service.mount(dir === this.#serviceDir ? { ...request, options: [] } : request)
        if (!(await isSeen(dir, device)))
          throw fail('MOUNT_FAILED', `the service's mount on ${dir} is not visible here`)
      }
      await this.#startServers(service)
    })
  }

  async restore(): Promise<void> {
    const wishes = {
      create: false,
      lifetime: 'while-mounted',
      foreground: false,
      isSupervised: isSupervisionOn(),
      wantsPassphrase: false,
      cache: undefined,
      network: this.setup.network,
    } as const
    const failures: unknown[] = []
    for (const mount of this.#mounts) {
      try {
        const reached = await startDaemon(this.#context, {}, { ...wishes, mount })
        if (reached.state === 'running') await reached.client.close()
      } catch (error) {
        failures.push(error)
      }
    }
    if (failures.length > 0) throw failures[0]
    await this.#withDaemon((daemon) => this.#startServers(daemon))
  }

  get #mounts(): MountRequest[] {
    return this.setup.mounts.map(({ dir, driver, options }) => ({ dir, driver, options }))
  }

  async #startServers(daemon: Client): Promise<void> {
    const running = (await daemon.setup()).servers
    for (const request of this.setup.servers)
      if (!running.some(({ kind }) => kind === request.kind)) await daemon.http(request)
  }

  async #withDaemon(work: (daemon: Client) => Promise<void>): Promise<void> {
    const daemon = await Client.connect(this.#context.config.store)
    if (!daemon) throw fail('DAEMON_UNREACHABLE', 'the daemon has stopped unexpectedly')
    await work(daemon).finally(() => daemon.close())
  }
}
