/** What is measured: a plain directory, a dfs mount, gocryptfs, the limit (limit.c), or any folder by name. All stay mounted through the run. */
import { spawn, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { processesOf } from '../helpers/mount.js'
import { hasProgram } from '../helpers/programs.js'
import { compile, must, sleep } from '../helpers/run.js'
import { DFS_TARGETS, dfsTarget, untilQuiet } from './dfs-target.js'
import { syncthingPair } from './sync-pairs.js'

export interface Target {
  name: string
  /** Where the phases work. */
  dir: string
  /** The daemon's process id, where it can be profiled. */
  pid?: number
  /** The processes whose CPU time is reported: the one that serves the mount, and then those that sync. */
  daemons?: number[]
  /** Waits until the daemons are no longer busy, so that another target can be measured. */
  catchUp?(): Promise<void>
  /** Waits until the daemons have done the work that they deferred. */
  rest?(): Promise<void>
  /** Does now what it would do when it is idle, which is while other targets are measured. */
  tidy?(): Promise<void>
  close(): Promise<void>
}

/** `parent`: a folder on the disk that all targets end up on. `profileDir`: record the dfs daemon (profiler.ts) into it. */
export async function openTarget(name: string, parent: string, profileDir?: string): Promise<Target> {
  const [label, folder] = name.split('=') as [string, string | undefined]
  if (folder) return directory(label, resolve(folder))
  if (name === 'ext4' || name === 'plain') return directory(name, parent)
  if (DFS_TARGETS.includes(name)) return dfsTarget(name, parent, profileDir)
  if (name === 'gocryptfs') return gocryptfs(parent)
  if (name === 'gocryptfs-on') return syncedGocryptfs(parent)
  if (name === 'limit') return limit(parent)
  throw new Error(`no target '${name}': ext4, ${DFS_TARGETS.join(', ')}, gocryptfs, gocryptfs-on, limit, or NAME=DIR`)
}

/** Targets of a plain run: gocryptfs where it is installed. */
export const defaultTargets = (): string[] => ['ext4', ...DFS_TARGETS, ...(hasProgram('gocryptfs') ? ['gocryptfs', ...(hasProgram('syncthing') ? ['gocryptfs-on'] : [])] : [])]

function directory(name: string, parent: string): Target {
  const dir = mkdtempSync(join(parent, 'dfs-bench-'))
  return { name, dir, close: async () => rmSync(dir, { recursive: true, force: true }) }
}

/** Syncthing's watcher reports a change after a second, but may hold it back for six while changes keep coming. */
const WATCHER_MS = 7000

/** gocryptfs, with Syncthing on its encrypted folder and a second Syncthing. */
async function syncedGocryptfs(parent: string): Promise<Target> {
  const pair = await syncthingPair(parent)
  const mount = await gocryptfs(parent, pair.a).catch(async (error: unknown) => {
    await pair.close()
    throw error
  })
  return {
    name: 'gocryptfs-on', dir: mount.dir, daemons: [...mount.daemons!, ...pair.pids],
    catchUp: () => sleep(WATCHER_MS).then(() => untilQuiet(pair.pids)),
    close: () => mount.close().finally(() => pair.close()),
  }
}

async function gocryptfs(parent: string, synced?: string): Promise<Target> {
  const scratch = mkdtempSync(join(parent, 'dfs-bench-'))
  const [cipher, dir, password] = [join(synced ?? scratch, 'cipher'), join(scratch, 'mnt'), join(scratch, 'password')]
  mkdirSync(cipher)
  mkdirSync(dir)
  writeFileSync(password, 'bench\n')
  // The cost of the password is no part of any phase.
  await must('gocryptfs', ['-init', '-q', '-scryptn', '10', '-passfile', password, cipher])
  await must('gocryptfs', ['-q', '-passfile', password, cipher, dir])
  return { ...mounted('gocryptfs', dir, scratch), daemons: processesOf(cipher) }
}

async function limit(parent: string): Promise<Target> {
  const dir = mkdtempSync(join(parent, 'dfs-bench-'))
  const { dev } = statSync(dir)
  // A fresh small page costs more than all that is done with it.
  const child = spawn(compile('test/bench/limit.c'), [dir], { stdio: ['ignore', 'ignore', 'inherit'], env: { ...process.env, GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1' } })
  while (statSync(dir).dev === dev) {
    if (child.exitCode !== null) throw new Error('the limit was not mounted')
    await sleep(10)
  }
  return mounted('limit', dir, dir)
}

/** A mount of another program, which ends with it; also when the run is interrupted. */
function mounted(name: string, dir: string, scratch: string): Target {
  const close = () => {
    process.off('exit', close)
    spawnSync('umount', ['-l', dir])
    rmSync(scratch, { recursive: true, force: true })
  }
  process.on('exit', close)
  return { name, dir, close: async () => close() }
}
