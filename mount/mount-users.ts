/** Who keeps a mount from being taken away. */
import { promises as fs } from 'node:fs'
import { isWithin } from '../lib/util/mount-table.js'
import { mounts } from './table.js'

export interface Holder {
  pid: number
  /** Its name, as ps(1) shows it: at most 15 bytes. */
  command: string
  /** How: its working directory, root, program, an open file, or a mapped one. */
  by: 'cwd' | 'root' | 'exe' | 'fd' | 'map'
  path: string
}

/** Everything that keeps the mount on `dir` in use, processes first; without a `pid`, what else does. */
export async function usersOf(dir: string): Promise<{ pid?: number; command: string }[]> {
  const [holders, table, disks] = await Promise.all([whoHolds(dir), mounts().catch(() => []), loopFiles()])
  return [
    ...holders,
    ...table.filter(({ path }) => path !== dir && isWithin(path, dir)).map(({ type, path }) => ({ command: `another mount, ${type} on ${path}` })),
    ...disks.filter(({ file }) => isWithin(file, dir)).map(({ device, file }) => ({ command: `the loop device ${device}, backed by ${file}` })),
  ]
}

/** Files that are attached as disks (losetup(8)): the kernel itself has them open. */
async function loopFiles(): Promise<{ device: string; file: string }[]> {
  const names = (await fs.readdir('/sys/block').catch(() => [])).filter(name => name.startsWith('loop'))
  const files = await Promise.all(names.map(name => fs.readFile(`/sys/block/${name}/loop/backing_file`, 'utf8').then(text => text.trimEnd(), () => '')))
  return names.flatMap((name, i) => (files[i] ? [{ device: `/dev/${name}`, file: files[i] }] : []))
}

/**
 * The processes that hold a file under `dir` (resolved, as KernelMount.dir), one entry each. Only link targets and maps in
 * /proc are read: the mount itself may be dead, or our own. Processes of others are left out where /proc hides them.
 */
export async function whoHolds(dir: string): Promise<Holder[]> {
  const pids = (await fs.readdir('/proc')).filter(name => /^\d+$/.test(name)).map(Number)
  const holders = await Promise.all(pids.map(pid => holding(pid, dir)))
  return holders.filter(holder => holder !== undefined)
}

async function holding(pid: number, dir: string): Promise<Holder | undefined> {
  const inside = (path: string | undefined) => path !== undefined && isWithin(path, dir)
  const found = async (by: Holder['by'], path: string): Promise<Holder> =>
    ({ pid, by, path, command: (await fs.readFile(`/proc/${pid}/comm`, 'utf8').catch(() => '?')).trim() })
  for (const by of ['cwd', 'root', 'exe'] as const) {
    const path = await target(`/proc/${pid}/${by}`)
    if (inside(path)) return found(by, path!)
  }
  for (const fd of await fs.readdir(`/proc/${pid}/fd`).catch(() => [])) {
    const path = await target(`/proc/${pid}/fd/${fd}`)
    // The daemon has the folder below the mount open (covered-folder.ts).
    if (pid === process.pid && path === dir) continue
    if (inside(path)) return found('fd', path!)
  }
  for (const line of (await fs.readFile(`/proc/${pid}/maps`, 'utf8').catch(() => '')).split('\n')) {
    const slash = line.indexOf('/')
    if (slash >= 0 && inside(line.slice(slash))) return found('map', line.slice(slash))
  }
  return undefined
}

async function target(link: string): Promise<string | undefined> {
  return fs.readlink(link).catch(() => undefined)
}
