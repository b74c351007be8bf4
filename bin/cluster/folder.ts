/**
 * The folder of a cluster. It contains `drive.key` and a folder for each node, with the node's `.env`, its store
 * `.dfs`, and its mount point `drive`. These are ordinary nodes: `dfs serve`, `dfs status` and so on work in their
 * folders.
 */
import { existsSync, mkdirSync, readdirSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { fail } from '../../lib/errors.js'
import { isWithin, readMountTable } from '../../lib/util/mount-table.js'
import type { Context } from '../context.js'
import { leadsIntoDrive } from '../../lib/util/in-drive.js'
import { usage } from '../context.js'

export interface Node {
  number: number
  name: string
  folder: string
  store: string
  mountpoint: string
  port: number
}

/** All nodes listen on loopback, so other machines cannot reach them. Discovery is off, too. */
const HOST = '127.0.0.1'
const KEY_FILE = 'drive.key'
const DEFAULT_PORT = 4000
const MAX_PORT = 65_535

export function addressOf({ port }: Node): string {
  return `${HOST}:${port}`
}

/** Returns the nodes, sorted by number. Throws USAGE if the cluster, or a part of it, is in a drive. */
export function nodesIn(context: Context, dir: string): Node[] {
  refuseInDrive(dir)
  if (!existsSync(join(dir, KEY_FILE))) return []
  const numbers = readdirSync(dir)
    .flatMap((name) => /^node([1-9]\d{0,3})$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b)
  return numbers
    .filter((number) => existsSync(join(dir, `node${number}`, '.env')))
    .map((number) => {
      const name = `node${number}`
      const folder = join(dir, name)
      // The file would be ignored, and the user's own store taken for the node's.
      refuseInDrive(join(folder, '.env'))
      const { store, network } = context.ofNode(folder).config
      refuseInDrive(store)
      return { number, name, folder, store, mountpoint: join(folder, 'drive'), port: network.port ?? 0 }
    })
}

function refuseInDrive(path: string): void {
  if (leadsIntoDrive(path))
    throw usage(`${path} is in a drive, where other devices could change it; choose a different folder with --dir`)
}

/** Throws USAGE if the folder has files but is not a cluster. */
export function refuseForeign(dir: string): void {
  if (!existsSync(dir) || existsSync(join(dir, KEY_FILE)) || readdirSync(dir).length === 0) return
  throw usage(`${dir} is not empty and does not contain a cluster; choose a different folder with --dir`)
}

export function writeKey(dir: string, key: string): void {
  writeFileSync(join(dir, KEY_FILE), `${key}\n`, { mode: 0o600 })
}

/** Creates the folder and the `.env` of a new node. */
export async function makeNode(
  dir: string,
  others: readonly Node[],
  firstPort = Math.max(DEFAULT_PORT, ...others.map((node) => node.port + 1)),
): Promise<Node> {
  const number = Math.max(0, ...others.map((node) => node.number)) + 1
  const name = `node${number}`
  const folder = join(dir, name)
  const port = await freePort(firstPort, others)
  mkdirSync(folder, { mode: 0o700 })
  writeFileSync(
    join(folder, '.env'),
    [
      `NODE_ID=${name}`,
      `NODE_PORT=${port}`,
      `NODE_HOST=${HOST}`,
      'DFS_STORE=.dfs',
      `DFS_KEY_FILE=../${KEY_FILE}`,
      'DFS_DISCOVERY=none',
      ...(others.length > 0 ? [`DFS_PEERS=${others.map(addressOf).join(',')}`] : []),
      '',
    ].join('\n'),
  )
  return { number, name, folder, store: join(folder, '.dfs'), mountpoint: join(folder, 'drive'), port }
}

/** Returns the first port, starting at `from`, that is neither in use nor assigned to another node. */
async function freePort(from: number, others: readonly Node[]): Promise<number> {
  const taken = new Set(others.map(({ port }) => port))
  for (let port = from; port <= MAX_PORT; port++) if (!taken.has(port) && (await isFree(port))) return port
  throw usage(`no free port at or above ${from}; choose a lower one with --port`)
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ port, host: HOST, exclusive: true }, () => server.close(() => resolve(true)))
  })
}

/** Throws MOUNTPOINT_BUSY if anything is mounted in the node's folder, because its files would be deleted too. */
export async function removeNode({ folder }: Node): Promise<void> {
  const mounted = (await readMountTable())?.find(({ path }) => isWithin(path, Buffer.from(folder).toString('latin1')))
  if (mounted)
    throw fail(
      'MOUNTPOINT_BUSY',
      `${Buffer.from(mounted.path, 'latin1').toString()} is still mounted; unmount it first`,
    )
  rmSync(folder, { recursive: true, force: true })
}

/** Call it after the nodes are removed. Unrelated files are kept, and in that case so is the folder. */
export function removeCluster(dir: string): void {
  rmSync(join(dir, KEY_FILE), { force: true })
  if (existsSync(dir) && readdirSync(dir).length === 0) rmdirSync(dir)
}
