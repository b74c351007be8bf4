/**
 * Devices of one drive as users have them: each with its store, its daemon and
 * its mount, on this machine, started by the command line. They meet over
 * loopback, by --peer, unless the test says otherwise. Teardown kills the
 * daemons by their pid, unmounts, and removes the folders, also when the test failed.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import type { DeviceStatus, DriveStatus } from '../../lib/api.js'
import { assertSameTrees, checkAgreement } from './agreement.js'
import { clientOf } from './client.js'
import { dialled } from './dialled.js'
import { DFS, dfs, isAlive, isMounted, kill, processesOf } from './mount.js'
import { must, run, type Ran, type RunOptions } from './run.js'
import { settled } from './settled.js'
import { until } from './until.js'

export class TestDevice {
  readonly name: string
  readonly scratch: string
  readonly store: string
  readonly dir: string
  /** Of what is started from then on. */
  readonly env: NodeJS.ProcessEnv
  /** The command line that it uses: this one, or that of another release. */
  readonly program: string

  constructor(t: Pick<Assert, 'teardown'>, name: string, env: NodeJS.ProcessEnv = {}, program = DFS) {
    this.name = name
    this.program = program
    this.scratch = mkdtempSync(join(tmpdir(), `dfs-${name}-`))
    this.store = join(this.scratch, 'store')
    this.dir = join(this.scratch, 'mnt')
    mkdirSync(this.dir)
    this.env = { NODE_ID: name, ...env }
    t.teardown(() => this.#end(), { order: Infinity, force: true })
  }

  /** The same device by the command line of another release. Only this one cleans up. */
  with(program: string): TestDevice {
    return Object.assign(Object.create(this) as TestDevice, { program })
  }

  dfs(args: string[], options: RunOptions = {}): Promise<Ran> {
    return dfs(['--store', this.store, ...args], { cwd: this.scratch, ...options, env: { ...this.env, ...options.env } }, this.program)
  }

  /** Standard output; throws unless it ends with 0. */
  async ok(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.dfs(args)
    if (code !== 0) throw new Error(`${this.name}: dfs ${args.join(' ')}: exit code ${code}\n${stderr || stdout}`)
    return stdout
  }

  /** A command that goes on until it is told to end. */
  start(...args: string[]): { child: ChildProcess; said(): string; ended: Promise<number | null> } {
    const env = { PATH: process.env.PATH, HOME: this.scratch, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', TEST_RUN: process.env.TEST_RUN, ...this.env }
    const child = spawn(process.execPath, [this.program, '--store', this.store, ...args], { cwd: this.scratch, env, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout!, child.stderr!]) stream.on('data', (b: Buffer) => { output += b.toString() })
    return { child, said: () => output, ended: new Promise((resolve) => child.once('close', (code) => resolve(code))) }
  }

  async json<T>(...args: string[]): Promise<T> {
    return JSON.parse(await this.ok(...args, '--json')) as T
  }

  /** As `dfs status --json` has it; from a daemon that runs without a process of its own, for it is asked often. */
  async status(): Promise<DriveStatus & { daemon: boolean }> {
    const client = await clientOf(this.store)
    if (!client) return this.json('status')
    try {
      return { ...await client.status(), daemon: true }
    } finally {
      await client.close()
    }
  }

  /** As `dfs devices --json` has it, of a daemon that runs. */
  async devices(): Promise<DeviceStatus[]> {
    const client = await clientOf(this.store)
    if (!client) throw new Error(`${this.name}: no daemon`)
    try {
      return await client.devices()
    } finally {
      await client.close()
    }
  }

  async mount(...args: string[]): Promise<void> {
    const isNew = !existsSync(join(this.store, 'daemon.log'))
    await this.ok('mount', ...args, this.dir)
    await dialled(this, isNew)
  }

  /** The daemon ends with its last mount. */
  async unmount(): Promise<void> {
    await this.ok('unmount', this.dir)
    await until('the daemon ends', () => processesOf(this.store).length === 0)
  }

  /** 'HOST:PORT' at which it listens. */
  async address(): Promise<string> { return `127.0.0.1:${(await this.status()).network!.port}` }

  /** The power goes: daemon and mount, without a word. */
  async crash(): Promise<void> {
    const { pid } = await this.status()
    kill(pid)
    await until('the daemon is dead', () => !isAlive(pid))
  }

  path(...parts: string[]): string { return join(this.dir, ...parts) }

  /** Names, types, modes, sizes, times and content of all that is mounted. */
  async tree(): Promise<string> {
    const names = await must('find', ['.', '-printf', '%P %y %m %n %l %TY-%Tm-%Td %TT %s\\n'], { cwd: this.dir })
    const sums = await must('sh', ['-c', 'find . -type f -print0 | sort -z | xargs -0r sha256sum'], { cwd: this.dir })
    // Sizes of directories are no one's business.
    return names.replace(/^(.* d .*) \d+$/gm, '$1').split('\n').sort().join('\n') + sums
  }

  async #end(): Promise<void> {
    // The store goes with the test: nothing has to be flushed.
    for (const pid of processesOf(this.store)) kill(pid)
    while (isMounted(this.dir) && ((await run('umount', ['-l', this.dir])).code === 0 || (await run('fusermount3', ['-uz', this.dir])).code === 0));
    await until('the processes are gone', () => processesOf(this.store).length === 0)
    await checkAgreement(this.store).finally(() => rmSync(this.scratch, { recursive: true, force: true }))
  }
}

/** `to` joins the drive of `from`, whose daemon runs, with its key of that kind; not mounted yet. */
export async function joinDrive(from: TestDevice, to: TestDevice, kind?: 'read-only' | 'storage'): Promise<void> {
  const client = (await clientOf(from.store))!
  const key = await client.key(kind ?? 'full').finally(() => client.close())
  const { code, stderr } = await to.dfs(['join', '-', '--peer', await from.address()], { input: key })
  if (code !== 0) throw new Error(`dfs join: ${stderr}`)
}

/** Two devices with the drive mounted on each, and in sync. */
export async function twoDevices(t: Pick<Assert, 'teardown'>): Promise<[TestDevice, TestDevice]> {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await settled([a, b])
  return [a, b]
}

/** Waits until the devices are in sync and their mounts show the same, content included. Throws if their indexes disagree. */
export async function sameTree(...devices: TestDevice[]): Promise<string> {
  await settled(devices)
  await assertSameTrees(devices.map((d) => d.store))
  return until('all mounts show the same', async () => {
    const [first, ...rest] = await Promise.all(devices.map((d) => d.tree()))
    return rest.every((tree) => tree === first) && first!
  })
}
