/** What is measured: a plain directory, a dfs mount, gocryptfs, the limit (limit.c), or any folder by name. All stay mounted through the run. */
import { spawn, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { makeMount } from '../helpers/mount.js'
import { hasProgram } from '../helpers/programs.js'
import { compile, must, REPOSITORY, sleep } from '../helpers/run.js'

export interface Target {
  name: string
  /** Where the phases work. */
  dir: string
  /** The daemon's process id, where it can be profiled. */
  pid?: number
  /** Does now what it would do when it is idle, which is while other targets are measured. */
  tidy?(): Promise<void>
  close(): Promise<void>
}

/** `parent`: a folder on the disk that all targets end up on. `profileDir`: record the dfs daemon (profiler.ts) into it. */
export async function openTarget(name: string, parent: string, profileDir?: string): Promise<Target> {
  const [label, folder] = name.split('=') as [string, string | undefined]
  if (folder) return directory(label, resolve(folder))
  if (name === 'ext4' || name === 'plain') return directory(name, parent)
  if (name === 'dfs') return dfsMount(parent, profileDir)
  if (name === 'gocryptfs') return gocryptfs(parent)
  if (name === 'limit') return limit(parent)
  throw new Error(`no target '${name}': ext4, dfs, gocryptfs, limit, or NAME=DIR`)
}

/** Targets of a plain run: gocryptfs where it is installed. */
export const defaultTargets = (): string[] => ['ext4', 'dfs', ...(hasProgram('gocryptfs') ? ['gocryptfs'] : []), 'limit']

function directory(name: string, parent: string): Target {
  const dir = mkdtempSync(join(parent, 'dfs-bench-'))
  return { name, dir, close: async () => rmSync(dir, { recursive: true, force: true }) }
}

async function dfsMount(parent: string, profileDir: string | undefined): Promise<Target> {
  const profiler = pathToFileURL(join(REPOSITORY, 'dist/test/bench/profiler.js')).href
  const mount = await makeMount({ parent, ...(profileDir ? { env: { NODE_OPTIONS: `--import ${profiler}`, BENCH_PROFILE_DIR: profileDir } } : {}) })
  const tidy = async (): Promise<void> => {
    const { code, stderr } = await mount.dfs('gc')
    if (code !== 0) throw new Error(`dfs gc: ${stderr}`)
  }
  return { name: 'dfs', dir: mount.dir, pid: await mount.pid(), tidy, close: () => mount.close() }
}

async function gocryptfs(parent: string): Promise<Target> {
  const scratch = mkdtempSync(join(parent, 'dfs-bench-'))
  const [cipher, dir, password] = ['cipher', 'mnt', 'password'].map((n) => join(scratch, n)) as [string, string, string]
  mkdirSync(cipher)
  mkdirSync(dir)
  writeFileSync(password, 'bench\n')
  // The cost of the password is no part of any phase.
  await must('gocryptfs', ['-init', '-q', '-scryptn', '10', '-passfile', password, cipher])
  await must('gocryptfs', ['-q', '-passfile', password, cipher, dir])
  return mounted('gocryptfs', dir, scratch)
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
