/** A drive with the default settings for `npm run bench`: alone, or with a second device that is off or connected. */
import { utimesSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { DriveStatus } from '../../lib/api.js'
import { dfs, makeMount, type TestMount } from '../helpers/mount.js'
import { REPOSITORY, sleep } from '../helpers/run.js'
import { CpuMeter } from './cpu.js'
import type { Target } from './targets.js'

export const DFS_TARGETS = ['dfs', 'dfs-off', 'dfs-on']

/** A daemon finalizes changes, and tidies up its store, within this time after the last change. */
export const DEFERRED_MS = 7500
const QUIET_MS = 500
const QUIET_CPU_SEC = 0.025
const MAX_BUSY_MS = 300_000

async function ok(mount: TestMount, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await mount.dfs(...args)
  if (code !== 0) throw new Error(`dfs ${args.join(' ')}: ${stderr}`)
  return stdout
}

async function secondDevice(first: TestMount, parent: string, env: NodeJS.ProcessEnv): Promise<TestMount> {
  const { network } = JSON.parse(await ok(first, 'status', '--json')) as DriveStatus
  const input = await ok(first, 'key')
  const prepare = async (store: string): Promise<void> => {
    const { code, stderr } = await dfs(['--store', store, 'join', '-', '--peer', `127.0.0.1:${network!.port}`], {
      input,
    })
    if (code !== 0) throw new Error(`dfs join: ${stderr}`)
  }
  return makeMount({ parent, env, prepare })
}

export async function untilQuiet(pids: number[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < MAX_BUSY_MS; waitedMs += QUIET_MS) {
    const meters = pids.map((pid) => new CpuMeter(pid))
    await sleep(QUIET_MS)
    if (meters.every(({ seconds }) => seconds < QUIET_CPU_SEC)) return
  }
  throw new Error('a daemon does not come to rest')
}

/** With `profileDir`, the first daemon can record profiles there. NODE_OPTIONS is passed on to both daemons. */
export async function dfsTarget(name: string, parent: string, profileDir: string | undefined): Promise<Target> {
  const { NODE_OPTIONS = '' } = process.env
  const profiler = pathToFileURL(join(REPOSITORY, 'dist/test/bench/profiler.js')).href
  const profiled = { NODE_OPTIONS: `${NODE_OPTIONS} --import ${profiler}`, BENCH_PROFILE_DIR: profileDir }
  const first = await makeMount({ parent, env: profileDir ? profiled : { NODE_OPTIONS } })
  const mounts = [first]
  const close = async (): Promise<void> => void (await Promise.all(mounts.map((mount) => mount.close())))
  try {
    if (name !== 'dfs') {
      mounts.push(await secondDevice(first, parent, { NODE_OPTIONS }))
      for (const mount of mounts) await ok(mount, 'sync', '--wait')
    }
    if (name === 'dfs-off') await mounts[1].unmount()
    const running = name === 'dfs-on' ? mounts : [first]
    const daemons = await Promise.all(running.map((mount) => mount.pid()))
    const rest = async (): Promise<void> => {
      await untilQuiet(daemons)
      // Any change acknowledges what the device has received, which it would otherwise do up to a minute later.
      for (const { dir } of running.slice(1)) utimesSync(dir, new Date(), new Date())
      await sleep(DEFERRED_MS)
      await untilQuiet(daemons)
    }
    const tidy = async (): Promise<void> => void (await ok(first, 'gc', '--history', '--yes'))
    return { name, dir: first.dir, pid: daemons[0], daemons, catchUp: () => untilQuiet(daemons), rest, tidy, close }
  } catch (error) {
    await close()
    throw error
  }
}
