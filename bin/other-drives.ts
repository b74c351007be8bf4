/** Finds the user's other mounted drives, and lets the paths of a command select one. */
import { posix } from 'node:path'
import type { Command } from 'commander'
import { Client } from '../lib/client/client.js'
import { DFS_TYPE, mountsAlong } from '../lib/util/in-drive.js'
import { mountOf, readMountTable, type Mount } from '../lib/util/mount-table.js'
import { readNote } from '../lib/util/note-file.js'
import { linksIn, processFolders } from '../lib/util/processes.js'
import { within } from '../lib/util/wait.js'
import { pathOf } from './arguments.js'

/** A daemon that hangs must not hold up a command for another drive. */
const ANSWER_MS = 2000

/** The arguments that are paths in the drive, as a range for `slice`. */
const PATH_ARGUMENTS: [commands: string, from: number, to?: number][] = [
  ['ls list cat rm delete mv mkdir pin unpin evict log trash restore share status unmount umount', 0],
  ['put upload', -1],
  ['get download', 0, -1],
  ['conflicts', 1],
  ['snapshot', 2],
]

export interface MountedDrive {
  store: string
  mountpoints: string[]
}

/** The drives that this user's daemons have mounted, except that of the daemon `ownPid`. */
export async function mountedDrives(ownPid?: number): Promise<MountedDrive[]> {
  const table = (await readMountTable()) ?? []
  const stores = processFolders().flatMap((folder) => {
    if (folder === `/proc/${ownPid}` || !/daemon\.js\0|\0--no-fork\0/.test(readNote(`${folder}/cmdline`))) return []
    const indexes = linksIn(`${folder}/fd`)
      .map(({ target }) => target)
      .filter((path) => path.endsWith('/index.db'))
    // The store of the local folders lies within the drive's.
    return indexes
      .sort((a, b) => a.length - b.length)
      .slice(0, 1)
      .map((path) => Buffer.from(posix.dirname(path), 'latin1').toString())
  })
  const ask = async (store: string): Promise<MountedDrive> => {
    const answer = Client.connectAny(store).then((client) => client?.mountpoints().finally(() => void client.close()))
    const dirs =
      (await within(
        ANSWER_MS,
        answer.catch(() => undefined),
      )) ?? []
    return { store, mountpoints: dirs.filter((dir) => mountAt(table, dir)?.type === DFS_TYPE) }
  }
  return (await Promise.all([...new Set(stores)].sort().map(ask))).filter(({ mountpoints }) => mountpoints.length > 0)
}

/**
 * The store on whose mount all the paths lie. Mixed paths select none, because a path from the root could
 * then mean either drive.
 */
export async function storeOfPaths(paths: readonly string[]): Promise<string | undefined> {
  const table = (paths.length > 0 && (await readMountTable())) || []
  if (!table.some(({ type }) => type === DFS_TYPE)) return undefined
  const [device, ...others] = new Set(paths.map((path) => driveMountOf(table, path)?.device))
  if (device === undefined || others.length > 0) return undefined
  const drives = await mountedDrives()
  return drives.find(({ mountpoints }) => mountpoints.some((dir) => mountAt(table, dir)?.device === device))?.store
}

export function pathsOf(command: Command): string[] {
  const [name, { args }] = [command.name(), command]
  if (name === 'config') return [command.opts<{ dir?: string }>().dir ?? []].flat()
  if (name === 'token') return [command.opts<{ folder?: string }>().folder ?? []].flat()
  if (name === 'local') return ['make', 'share'].includes(args[0]) ? args.slice(1) : []
  const range = PATH_ARGUMENTS.find(([names]) => names.split(' ').includes(name))
  return range ? args.slice(range[1], range[2]) : []
}

function mountAt(table: Mount[], dir: string): Mount | undefined {
  return mountOf(table, Buffer.from(dir).toString('latin1'))
}

function driveMountOf(table: Mount[], argument: string): Mount | undefined {
  const mount = mountsAlong(table, pathOf(argument)).at(-1)
  return mount?.type === DFS_TYPE ? mount : undefined
}
