/** The drives on which `npm run bench -- release` measures one build, and the accounting of their CPU time. */
import { readFileSync, utimesSync } from 'node:fs'
import type { Assert } from 'brittle'
import { CpuMeter } from '../helpers/cpu-meter.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { DEFERRED_MS, untilQuiet } from './dfs-target.js'

/** For each kind of drive, what the CPU time of its running daemons is reported as. */
export const SITUATIONS = {
  alone: ['alone'],
  off: ['second device off'],
  connected: ['sending', 'receiving'],
}
export type Situation = keyof typeof SITUATIONS

/** A mounted drive with the default settings. Work runs on its first device. */
export class MeasuredDrive {
  readonly #devices: TestDevice[]
  readonly #pids: number[]
  readonly #meters: CpuMeter[]
  #restedAtMs = 0
  #report: ((cpuSec: number[]) => void) | undefined

  private constructor(devices: TestDevice[], pids: number[]) {
    this.#devices = devices
    this.#pids = pids
    this.#meters = pids.map((pid) => new CpuMeter((one) => one === pid))
  }

  /** The teardowns of `t` remove the drive. */
  static async open(t: Pick<Assert, 'teardown'>, program: string, situation: Situation): Promise<MeasuredDrive> {
    const devices = (situation === 'alone' ? ['a'] : ['a', 'b']).map((name) => new TestDevice(t, name, {}, program))
    const [first, second] = devices
    await first.mount()
    if (situation !== 'alone') {
      await joinDrive(first, second)
      await second.mount()
      // Release 1.2 marks its ops only once its features have begun, which they all do at once.
      await until('the ops are marked', async () => {
        const { features } = (await first.status()) as { features?: string[] }
        return features?.includes('merge-3') ?? true
      })
      for (const device of devices) await device.ok('sync', '--wait')
    }
    if (situation === 'off') await devices.pop()!.unmount()
    const pids = await Promise.all(devices.map(async (device) => (await device.status()).pid))
    return new MeasuredDrive(devices, pids)
  }

  /** The options with which Node runs the first daemon. */
  get nodeFlags(): string {
    const args = readFileSync(`/proc/${this.#pids[0]}/cmdline`, 'utf8').split('\0')
    return args.filter((arg) => arg.startsWith('--')).join(' ')
  }

  get dir(): string {
    return this.#devices[0].dir
  }

  /**
   * Call it after work in `dir`. `report` gets the CPU time of each daemon since the previous `rest`, once the next `rest`
   * has waited for the deferred work too. You can work on other drives meanwhile.
   */
  async endWork(report: (cpuSec: number[]) => void): Promise<void> {
    for (const { dir } of this.#devices.slice(1)) {
      await untilQuiet(this.#pids)
      // Any change acknowledges what the device has received, which it would otherwise do up to a minute later.
      utimesSync(dir, new Date(), new Date())
    }
    this.#restedAtMs = performance.now() + DEFERRED_MS
    this.#report = report
  }

  async rest(): Promise<void> {
    await sleep(Math.max(0, this.#restedAtMs - performance.now()))
    const cpuSec = this.#meters.map((meter) => meter.take())
    this.#report?.(cpuSec)
    this.#report = undefined
  }

  /** Throws unless the daemons that were measured are still running, and a connected device has received everything. */
  async check(): Promise<void> {
    for (const [i, device] of this.#devices.entries()) {
      const { pid, peers, chunks } = await device.status()
      if (pid !== this.#pids[i]) throw new Error('a daemon has restarted')
      if (peers.length !== this.#devices.length - 1) throw new Error(`a daemon has ${peers.length} connections`)
      if (chunks.owed > 0 || peers.some(({ owedFromPeer }) => owedFromPeer > 0))
        throw new Error('a device has not received all changes')
    }
  }
}
