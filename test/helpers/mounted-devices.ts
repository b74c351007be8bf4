/**
 * Devices of one drive in this process, each with a real mount, whose links a test can cut and restore instantly.
 *
 * This process serves the mounts, so it must not hold their files open: a child that inherited one would block on the
 * mount while it starts. Programs run as children instead.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { Drive, type CreateOptions, type OpenOptions } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { checkAgreement } from './agreement.js'
import { mountpoint } from './memmount.js'
import type { Ran } from './run.js'
import { scratchDir } from './scratch.js'
import { settled } from './settled.js'
import { runCheaply } from './spawner.js'
import { until } from './until.js'

/** A program that reads commands from its input. */
export class Program {
  readonly child: ChildProcessWithoutNullStreams
  readonly ended: Promise<void>
  output = ''
  #asked = 0

  constructor(
    t: Assert,
    program: string,
    args: string[],
    readonly echo: (mark: string) => string,
    readonly beforeAsking: () => Promise<void> = async () => {},
  ) {
    this.child = spawn('sh', ['-c', 'exec "$@" 2>&1', 'sh', program, ...args])
    this.child.stdout.on('data', (part: Buffer) => {
      this.output += part.toString()
    })
    this.ended = new Promise((resolve) => this.child.once('exit', () => resolve()))
    t.teardown(() => this.kill(), { force: true, order: -3 })
  }

  /** Runs a command and returns what it printed. */
  async ask(command: string): Promise<string> {
    await this.beforeAsking()
    const mark = `done-${++this.#asked}`
    this.output = ''
    this.child.stdin.write(`${command}\n${this.echo(mark)}\n`)
    await until(`an answer to ${command}`, () => this.output.endsWith(`${mark}\n`))
    return this.output.slice(0, -mark.length - 1).trim()
  }

  end(): Promise<void> {
    this.child.stdin.end()
    return this.ended
  }

  kill(): Promise<void> {
    this.child.kill('SIGKILL')
    return this.ended
  }
}

export class MountedDevice {
  /** The device that has run the latest command. */
  static #latest: MountedDevice | undefined
  drive!: Drive
  #unmount: (() => Promise<void>) | undefined

  constructor(
    readonly t: Assert,
    readonly store: string,
    readonly dir: string,
    readonly options: OpenOptions = {},
  ) {
    t.teardown(() => this.stop().then(() => checkAgreement(store)), { force: true, order: -2 })
  }

  async start(): Promise<void> {
    this.drive = await Drive.open(this.store, this.options)
    // Polling for the next request would keep the other drives of this process waiting.
    const mount = await mountKernel({ dir: this.dir, operations: operationsOf(this.drive), options: { spin: 0 } })
    this.#unmount = async () => {
      await mount.unmount().catch(() => mount.unmount({ lazy: true }))
      await mount.closed
    }
  }

  async stop(): Promise<void> {
    await this.#unmount?.()
    this.#unmount = undefined
    await this.drive?.close()
  }

  async connect(peers: string[]): Promise<string> {
    if (this.drive.network) this.drive.network.dial(peers)
    else await ServedNetwork.start(this.drive, { peers, host: '127.0.0.1', discovery: [] }, { onNotice: () => {} })
    return `127.0.0.1:${(await this.drive.network!.status())!.port}`
  }

  async disconnect(): Promise<void> {
    const { network } = this.drive
    this.drive.network = null
    await network?.close()
  }

  path(name: string): string {
    return join(this.dir, name)
  }

  /** Runs a script in the mounted folder, and throws if it fails. */
  async sh(script: string): Promise<string> {
    const { code, signal, stdout, stderr } = await this.attempt(script)
    if (code !== 0) throw new Error(`${script}: ${signal ?? `exit code ${code}`}\n${(stderr || stdout).slice(-2000)}`)
    return stdout.trim()
  }

  async attempt(script: string): Promise<Ran> {
    await this.#takeTurn()
    return runCheaply('sh', ['-ec', `cd "$0"; ${script}`, this.dir])
  }

  /** A shell in the mounted folder. */
  async shell(): Promise<Program> {
    const shell = new Program(
      this.t,
      'bash',
      [],
      (mark) => `echo ${mark}`,
      () => this.#takeTurn(),
    )
    await shell.ask(`cd "${this.dir}"`)
    return shell
  }

  /** A program that keeps a database open. */
  database(name: string): Program {
    return new Program(
      this.t,
      'sqlite3',
      [this.path(name)],
      (mark) => `.print ${mark}`,
      () => this.#takeTurn(),
    )
  }

  /** Runs SQL in a new sqlite3 process and returns its output, including errors. */
  async sql(name: string, text: string): Promise<string> {
    await this.#takeTurn()
    const { stdout, stderr } = await runCheaply('sqlite3', [this.path(name), text])
    return (stdout + stderr).trim()
  }

  /**
   * Makes the changes of devices that are apart sort in the order of their commands. An entry has the time at which it
   * is made, and a timer would make the last one of the previous device up to a second later.
   */
  async #takeTurn(): Promise<void> {
    const previous = MountedDevice.#latest
    MountedDevice.#latest = this
    if (!previous || previous === this || !previous.#unmount) return
    const { network, journal, files } = previous.drive
    if (!network && !journal.isHeld) await files.flushAll().then(() => journal.entered())
  }
}

export class MountedDevices {
  constructor(readonly all: MountedDevice[] = []) {}

  static async start(t: Assert, names: string[], options: CreateOptions = {}): Promise<MountedDevices> {
    const devices = new MountedDevices()
    for (const deviceName of names) {
      const device = new MountedDevice(t, scratchDir(t), await mountpoint(t))
      const [first] = devices.all
      if (first) {
        await prepareJoin(device.store, await first.drive.key('full'), { deviceName })
        await finishJoin(device.store, {
          network: { host: '127.0.0.1', dht: false, mdns: false, peers: [await first.connect([])] },
        })
      } else {
        await (await Drive.create(device.store, options)).close()
      }
      await device.start()
      devices.all.push(device)
    }
    await devices.meet()
    return devices
  }

  /** Connects all devices, and waits until they are in sync. */
  async meet(): Promise<void> {
    const peers: string[] = []
    for (const device of this.all) peers.push(await device.connect([...peers]))
    await until('all are connected', () =>
      this.all.every(({ drive }) => drive.network!.peers().length === this.all.length - 1),
    )
    await this.settle()
  }

  /** Waits until the devices are in sync, then cuts all links. */
  async part(): Promise<void> {
    await this.settle()
    await Promise.all(this.all.map((device) => device.disconnect()))
  }

  /** Waits until all devices have the same entries and all content, and their kernels have been notified. */
  async settle(): Promise<void> {
    await settled(this.all.map(({ drive }) => drive))
    for (const { drive } of this.all) await drive.posix.watchers.told()
  }
}
