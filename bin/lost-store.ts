/**
 * A node without a drive creates one. That is wrong if it has lost its store, so this looks for signs of an earlier
 * drive: a note beside the node's `.env`, the user's list of stores, and a running node at one of its peer addresses.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join, relative } from 'node:path'
import type { Config } from '../lib/config.js'
import { fail } from '../lib/errors.js'
import { lostKeyHint } from '../lib/keys/lost-key.js'
import { parseAddress } from '../lib/swarm/net/address.js'
import { leadsIntoDrive } from '../lib/util/in-drive.js'
import { orElse } from '../lib/util/processes.js'
import { forgetStore, isKnownStore, rememberStore } from './known-stores.js'

/** Lists the stores that have had a drive, relative to its folder. */
const NOTE = '.dfs-node'
const FOLDER_STORE = '.dfs'
const CONNECT_MS = 2000

/** Throws STORE_MISSING if a node is about to replace a drive that it had, or should join. */
export async function refuseLostStore(config: Config): Promise<void> {
  const { isNode, isDefaultKept, folder } = config
  // Without its own store, such a node would serve the user's default drive.
  const store = isDefaultKept ? join(folder, FOLDER_STORE) : config.store
  if (!isNode || hasDrive(store)) return
  const hadDrive = storesIn(folder).includes(relative(folder, store)) || (await isKnownStore(store))
  const peer = hadDrive || isDefaultKept ? undefined : await runningPeer(config.network.peers)
  if (!hadDrive && peer === undefined) return
  const problem = hadDrive
    ? `the drive that this node had in ${store} is missing; check that its disk is mounted`
    : `this node has no drive in ${store}, but its peer ${peer} is running`
  throw fail(
    'STORE_MISSING',
    `${problem}. To join the cluster, set DFS_KEY_FILE and DFS_PEERS. To start a new, empty drive, run dfs --store ${store} create${lostKeyHint(store)}`,
  )
}

/** Records that a node has a drive. Never throws, because its folder may be read-only. */
export async function rememberNode({ isNode, keyFile, folder, store }: Config): Promise<void> {
  if (!isNode || !hasDrive(store)) return
  const [stores, own, envFile] = [storesIn(folder), relative(folder, store), join(folder, '.env')]
  // A node with a key file joins its drive again by itself.
  if (keyFile === undefined && !stores.includes(own) && existsSync(envFile) && !leadsIntoDrive(envFile))
    writeStores(folder, [...stores, own])
  await rememberStore(store)
}

/** Lets a node start a new drive after its store was deleted on purpose. */
export async function forgetNode({ isNode, folder, store }: Config): Promise<void> {
  if (!isNode) return
  const [stores, own] = [storesIn(folder), relative(folder, store)]
  const others = stores.filter((one) => one !== own)
  if (others.length < stores.length) writeStores(folder, others)
  await forgetStore(store)
}

function hasDrive(store: string): boolean {
  return existsSync(join(store, 'keys'))
}

function storesIn(folder: string): string[] {
  const note = join(folder, NOTE)
  return leadsIntoDrive(note) ? [] : orElse([], () => readFileSync(note, 'utf8').split('\n').filter(Boolean))
}

function writeStores(folder: string, stores: string[]): void {
  const note = join(folder, NOTE)
  orElse(undefined, () => {
    // Removed first, so that a symlink with this name is not followed.
    rmSync(note, { force: true })
    if (stores.length > 0) writeFileSync(note, `${stores.join('\n')}\n`, { flag: 'wx' })
  })
}

/** Other nodes need the key to start, so none of them runs before the drive exists. */
async function runningPeer(peers: readonly string[]): Promise<string | undefined> {
  const answers = await Promise.all(peers.map(isListening))
  return peers.find((_, i) => answers[i])
}

function isListening(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ ...parseAddress(address), timeout: CONNECT_MS })
    const end = (isUp: boolean) => (): void => {
      socket.destroy()
      resolve(isUp)
    }
    socket.once('connect', end(true)).once('timeout', end(false)).on('error', end(false))
  })
}
