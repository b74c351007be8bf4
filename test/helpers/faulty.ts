/** A device whose daemon can be given bugs while it runs. inject-faults.ts lists the places. */
import { promises as fs, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import type { DriveStatus, Task } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { TestDevice } from './devices.js'
import { isAlive, supervisorOf } from './mount.js'
import type { Ran, RunOptions } from './run.js'
import { until } from './until.js'

export class FaultyDevice extends TestDevice {
  constructor(t: Assert, name = 'faulty', env: NodeJS.ProcessEnv = {}) {
    super(t, name, { ...env, NODE_OPTIONS: `--import=${new URL('./inject-faults.js', import.meta.url).href}` })
    this.env.TEST_FAULTS = this.scratch
  }

  /** Only a daemon gets the bugs, so other commands need not load them. */
  override dfs(args: string[], options: RunOptions = {}): Promise<Ran> {
    if (args[0] === 'mount') return super.dfs(args, options)
    return super.dfs(args, { ...options, env: { NODE_OPTIONS: undefined, ...options.env } })
  }

  inject(place: string, how = 'throw'): void {
    writeFileSync(join(this.scratch, place), how)
  }

  cure(place: string): void {
    rmSync(join(this.scratch, place))
  }

  /** Makes the daemon fail outside of any task. Returns its process id. */
  async failNow(how: string): Promise<number> {
    const { pid } = await this.status()
    this.inject('signal', how)
    process.kill(pid, 'SIGUSR2')
    return pid
  }

  /** Waits until `task` is suspended and the drive is mounted. `provoke` is repeated until then. */
  suspended(task: Task, provoke: () => Promise<unknown> = async () => {}): Promise<DriveStatus> {
    return mountedWith(this, `${task} is suspended`, async ({ faults }) => {
      if (faults!.suspended.some((one) => one.task === task)) return true
      await provoke()
      return false
    })
  }
}

/** Waits until a daemon has the drive mounted, with a status that `isRight` accepts. */
export function mountedWith(
  device: TestDevice,
  what: string,
  isRight: (status: DriveStatus) => boolean | Promise<boolean>,
): Promise<DriveStatus> {
  return until(what, async () => {
    const client = await Client.connect(device.store)
    if (!client) return false
    const status = await client.status().finally(() => client.close())
    await fs.statfs(device.dir)
    return status.mountpoints.length > 0 && (await isRight(status)) && status
  })
}

/** Kills the daemon, but not its supervisor. Returns its process id. */
export async function killed(device: TestDevice): Promise<number> {
  const { pid } = await device.status()
  process.kill(pid, 'SIGKILL')
  await until('the daemon is dead', () => !isAlive(pid))
  return pid
}

/** Kills the daemon, and keeps its supervisor from starting another until the returned function is called. */
export async function keptDown(
  t: Assert,
  device: TestDevice,
  kill: () => Promise<unknown> = () => killed(device),
): Promise<() => void> {
  const supervisor = supervisorOf((await device.status()).pid)!
  const resume = (): void => void (isAlive(supervisor) && process.kill(supervisor, 'SIGCONT'))
  t.teardown(resume, { force: true })
  process.kill(supervisor, 'SIGSTOP')
  await kill()
  return resume
}

export function restarted(device: TestDevice, formerPid: number): Promise<DriveStatus> {
  return mountedWith(device, 'another daemon has mounted the drive', ({ pid }) => pid !== formerPid)
}

/** Writes a file and syncs it. */
export function save(path: string, data: string | Buffer): Promise<void> {
  return fs.writeFile(path, data, { flush: true })
}
