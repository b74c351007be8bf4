/** Two mounted devices and a storage device with the default settings, and the measurement of each step on them. */
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { FsckReport } from '../../../lib/api.js'
import type { Watched } from '../../bench/loop-watch.js'
import { CpuMeter } from '../../helpers/cpu-meter.js'
import { joinDrive, TestDevice } from '../../helpers/devices.js'
import { isAlive, memoryOf, processesOf } from '../../helpers/mount.js'
import { must, sleep } from '../../helpers/run.js'
import { until } from '../../helpers/until.js'

export const LIMIT_MS = 20 * 60_000
/** Passed on to the daemons, for example to profile them. */
const { NODE_OPTIONS = '' } = process.env
const WATCHER = new URL('../../bench/loop-watch.js', import.meta.url).href

export interface Measured {
  step: string
  wallSec: number
  /** Of the daemons of desk, lap and box. */
  cpuSec: number[]
  /** The most that one daemon has had since it started. */
  peakBytes: number
  /** The longest turn of a mount's event loop, without waiting for a CPU. */
  stallMs: number
  /** Where that turn spent its time, if BENCH_WATCH_STACKS is set. */
  stacks: string[]
}

export class Rig {
  readonly desk: TestDevice
  readonly lap: TestDevice
  readonly box: TestDevice
  readonly #teardowns: (() => unknown)[] = []
  /** The process ids of the running daemons. */
  readonly #pids = new Map<TestDevice, number>()
  /** A daemon that is starting cannot be stopped yet, so `close` waits for this. */
  #starting: Promise<unknown> = Promise.resolve()
  #closed: Promise<void> | undefined

  constructor(readonly report: (measured: Measured) => void) {
    const owner = { teardown: (end: () => unknown) => void this.#teardowns.push(end) }
    const devices = ['desk', 'lap', 'box'].map(
      (name) => new TestDevice(owner, name, { DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', NODE_OPTIONS }),
    )
    ;[this.desk, this.lap, this.box] = devices
    const options = `${NODE_OPTIONS} --import ${WATCHER}`
    for (const device of [this.desk, this.lap]) {
      mkdirSync(watchDirOf(device))
      Object.assign(device.env, {
        NODE_OPTIONS: options,
        BENCH_WATCH_DIR: watchDirOf(device),
        BENCH_WATCH_TICK_MS: '20',
      })
    }
  }

  async create(): Promise<void> {
    const { desk, lap, box } = this
    await this.start(desk)
    await joinDrive(desk, lap)
    await joinDrive(desk, box, 'storage')
    await this.start(lap, box)
    await until('the box has connected', async () => (await desk.devices()).some(({ name }) => name === 'box'))
    await desk.ok('devices', 'add', (await box.status()).device, '--role', 'storage')
    await this.sync()
  }

  async start(...devices: TestDevice[]): Promise<void> {
    for (const device of devices) {
      const addresses = await Promise.all([...this.#pids.keys()].map((other) => other.address()))
      const peers = addresses.flatMap((address) => ['--peer', address])
      if (this.#closed) throw new Error('interrupted')
      if (device === this.box) await serve(device, peers)
      else await (this.#starting = this.dfs(device, 'mount', ...peers, device.dir))
      this.#pids.set(device, (await device.status()).pid)
    }
  }

  async stop(...devices: TestDevice[]): Promise<void> {
    for (const device of devices) {
      const pid = this.#pids.get(device)!
      await this.dfs(device, 'stop', '--wait', '0')
      await until(`${device.name} has stopped`, () => !isAlive(pid), { limitMs: LIMIT_MS })
      this.#pids.delete(device)
    }
  }

  /** Each device works while the others are off. Then all meet, which is a step too. */
  async apart(what: string, work: (device: TestDevice) => Promise<unknown>): Promise<void> {
    const { desk, lap, box } = this
    await this.stop(lap, box)
    await this.step(`${what} on desk, alone`, () => work(desk))
    await this.stop(desk)
    await this.start(lap)
    await this.step(`${what} on lap, alone`, () => work(lap))
    // A pause would let the changes through, so the measurement starts just after the devices do.
    await this.start(desk, box)
    await this.step('merge', () => this.sync())
  }

  async dfs(device: TestDevice, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await device.dfs(args, { timeoutMs: LIMIT_MS })
    if (code !== 0) throw new Error(`dfs ${args.join(' ')} on ${device.name}: exit code ${code}\n${stdout}${stderr}`)
    return stdout
  }

  /** Runs a shell script in the mounted folder. */
  async sh(device: TestDevice, script: string): Promise<string> {
    return (await must('bash', ['-ec', `cd "$0"; ${script}`, device.dir], { timeoutMs: LIMIT_MS })).trim()
  }

  /** Waits until all three devices have everything. */
  async sync(): Promise<void> {
    const isIdle = async (device: TestDevice): Promise<boolean> => {
      const { peers } = await device.status()
      return peers.length === 2 && peers.every(({ owedFromPeer, owedToPeer }) => owedFromPeer + owedToPeer === 0)
    }
    for (const device of [this.desk, this.lap, this.desk]) {
      const startMs = performance.now()
      // Each question starts a process, which takes CPU time from the daemons.
      while (!(await isIdle(device))) {
        const waitedMs = performance.now() - startMs
        if (waitedMs > LIMIT_MS) throw new Error(`${device.name} does not get all changes`)
        await sleep(Math.min(5000, 300 + waitedMs / 4))
      }
      await this.dfs(device, 'sync', '--wait')
    }
  }

  async compare(): Promise<void> {
    const { comparisons } = JSON.parse(await this.dfs(this.desk, 'fsck', '--compare', '--json')) as FsckReport
    if (comparisons?.[0]?.result !== 'same') throw new Error(`the comparison says ${JSON.stringify(comparisons)}`)
  }

  /** Throws if a daemon has ended or was restarted meanwhile. */
  async step(step: string, work: () => Promise<unknown>): Promise<void> {
    const mounts = [...this.#pids].filter(([device]) => device !== this.box)
    for (const [, pid] of mounts) process.kill(pid, 'SIGUSR2')
    await sleep(100)
    const meters = [this.desk, this.lap, this.box]
      .map(({ store }) => processesOf(store))
      .map((pids) => new CpuMeter((pid) => pids.includes(pid)))
    const takeCpu = (): number[] => meters.map((meter) => meter.take())
    takeCpu()
    const startMs = performance.now()
    await work().finally(() => meters.forEach((meter) => meter.close()))
    const [wallSec, cpuSec] = [(performance.now() - startMs) / 1000, takeCpu()]
    for (const [{ name }, pid] of this.#pids) if (!isAlive(pid)) throw new Error(`${step}: the daemon of ${name} ended`)
    const stalls = await Promise.all(mounts.map(([device, pid]) => longestStall(device, pid)))
    const peakBytes = Math.max(...[...this.#pids.values()].map((pid) => memoryOf(pid).peak))
    const [{ stallMs, stacks }] = stalls.sort((a, b) => b.stallMs - a.stallMs)
    this.report({ step, wallSec, cpuSec, peakBytes, stallMs, stacks })
  }

  close(): Promise<void> {
    return (this.#closed ??= this.#close())
  }

  async #close(): Promise<void> {
    await Promise.allSettled([this.#starting])
    const ends = await Promise.allSettled(this.#teardowns.splice(0).map(async (end) => end()))
    for (const end of ends) if (end.status === 'rejected') throw end.reason
  }
}

async function serve(device: TestDevice, args: string[]): Promise<void> {
  const daemon = device.start('serve', ...args)
  await until(`${device.name} is running`, () => daemon.said().includes('is running'), { limitMs: LIMIT_MS })
}

const watchDirOf = ({ scratch }: TestDevice): string => join(scratch, 'watch')

async function longestStall(device: TestDevice, pid: number): Promise<Watched> {
  const dir = watchDirOf(device)
  process.kill(pid, 'SIGUSR2')
  const name = await until('the watch is written', () => readdirSync(dir).find((one) => one.endsWith('.json')), {
    limitMs: LIMIT_MS,
  })
  const watched = JSON.parse(readFileSync(join(dir, name), 'utf8')) as Watched
  rmSync(join(dir, name))
  return watched
}
