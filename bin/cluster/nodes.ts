/** Starts, stops and kills the nodes of a cluster. */
import { Client } from '../../lib/client/client.js'
import { canonicalDir, makeMountpoint } from '../../lib/service/mountpoint.js'
import { fail } from '../../lib/errors.js'
import type { AccessFile } from '../../lib/gateway/access-file.js'
import { accessThrough } from '../access.js'
import type { Context } from '../context.js'
import { httpRequest } from '../http-options.js'
import { startDaemon } from '../launch.js'
import { clearDeadMount, freeFolder, freeStore } from '../recover.js'
import { addressOf, type Node } from './folder.js'
import { ended, leaveCurrentFolder } from '../leave.js'

export interface StartOptions {
  mount: boolean
  isSeenThrough?: boolean
}

/** Starts the node in the background, and returns once it is running. Does nothing if it is already running. */
export async function startNode(
  context: Context,
  node: Node,
  all: readonly Node[],
  { mount, isSeenThrough = false }: StartOptions,
): Promise<void> {
  const own = context.ofNode(node.folder, { isSeenThrough })
  const running = await Client.connect(node.store)
  await running?.close()
  if (running) return
  await freeFolder(node.mountpoint)
  await freeStore(node.store)
  if (mount) await makeMountpoint(node.mountpoint)
  const request = mount
    ? { mount: { dir: await canonicalDir(node.mountpoint), driver: 'kernel' as const, options: [] } }
    : {}
  // Ports may have changed since the nodes last connected.
  own.config.network.peers = all.filter(({ number }) => number !== node.number).map(addressOf)
  const reached = await startDaemon(
    own,
    {},
    {
      ...request,
      create: false,
      lifetime: 'until-stopped',
      foreground: false,
      http: httpRequest(undefined, own.config),
      wantsPassphrase: false,
      cache: undefined,
    },
  )
  if (reached.state === 'running') await reached.client.close()
}

/**
 * Stops and unmounts the node. Returns false if it was not running. `waitMs`: how long other nodes may take to fetch
 * the data that only this one has.
 */
export async function stopNode(node: Node, { lazy, waitMs }: { lazy: boolean; waitMs: number }): Promise<boolean> {
  leaveCurrentFolder()
  const client = await Client.connectAny(node.store)
  try {
    await client?.stop({ lazy, waitMs })
    if (client) await ended(client)
  } finally {
    await client?.close()
  }
  await clearMount(node)
  return client !== undefined
}

/** Simulates a crash or a power cut with kill -9. Returns false if the node was not running. */
export async function killNode(node: Node): Promise<boolean> {
  const client = await Client.connectAny(node.store)
  if (!client) return false
  process.kill(client.pid, 'SIGKILL')
  await ended(client)
  await clearMount(node)
  await freeStore(node.store)
  return true
}

async function clearMount({ mountpoint }: Node): Promise<void> {
  await freeFolder(mountpoint)
  await clearDeadMount(await canonicalDir(mountpoint))
}

/** The tokens and links of a running node. */
export async function accessOfNode(node: Node): Promise<AccessFile> {
  const access = await withNode(node, (client) => accessThrough(client, node.store))
  if (!access)
    throw fail('DAEMON_UNREACHABLE', `${node.name} has stopped; start it with dfs cluster start ${node.number}`)
  return access
}

/** Runs `work` with a client of the node's daemon. Returns undefined if the node is not running. */
export async function withNode<T>(node: Node, work: (client: Client) => Promise<T>): Promise<T | undefined> {
  const client = await Client.connect(node.store)
  if (!client) return undefined
  try {
    return await work(client)
  } finally {
    await client.close()
  }
}
