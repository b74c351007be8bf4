/** For a device that is configured as a node: `dfs serve` creates or joins its drive, and prints how to use it. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ALERTS_ARE_ON, startDesktopAlerts, wantsDesktopAlerts } from '../lib/alerts/new-store.js'
import { Client } from '../lib/client/client.js'
import { fail } from '../lib/errors.js'
import { decodeText } from '../lib/util/text.js'
import type { Context } from './context.js'
import { ownCurl } from './own-curl.js'

/** A key has about 70 characters, but may be part of a longer note. */
const MAX_KEY_FILE_BYTES = 64 * 1024

/** Prepares the store for the drive of DFS_KEY_FILE, unless it has a drive. The first start fetches the metadata. */
export async function joinByKeyFile(context: Context): Promise<void> {
  const { store, keyFile, deviceName, network } = context.config
  if (keyFile === undefined || existsSync(join(store, 'keys'))) return
  const key = keyIn(keyFile)
  const wantsAlerts = !context.config.isNode && wantsDesktopAlerts()
  const passphrase = await context.newPassphrase(false)
  const { prepareJoin } = await import('../lib/join/join.js')
  process.umask(0o077)
  const { drive } = await prepareJoin(store, key, {
    peers: network.peers,
    ...(passphrase && { passphrase }),
    ...(deviceName && { deviceName }),
  })
  await context.noteNewStore()
  context.say(`Joined the drive ${drive} in ${store}.`)
  if (wantsAlerts && startDesktopAlerts(store)) context.say(ALERTS_ARE_ON)
}

function keyIn(path: string): string {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw fail(
      'KEY_INVALID',
      `cannot read DFS_KEY_FILE ${path} (${(error as NodeJS.ErrnoException).code}); create the file by running dfs key > FILE on another device`,
      error,
    )
  }
  if (bytes.length > MAX_KEY_FILE_BYTES)
    throw fail(
      'KEY_INVALID',
      `DFS_KEY_FILE ${path} does not contain a key; create the file by running dfs key > FILE on another device`,
    )
  return decodeText(bytes).trim()
}

function tellHttp(context: Context, url: string, publicUrl: string | undefined): void {
  // Uploads without a token need a loopback connection, which needs no TLS, and no proxy.
  const port = /\/\/(?:127\.0\.0\.1|localhost|0\.0\.0\.0|\[::1?\]):(\d+)$/.exec(url)?.[1]
  const takesUploads = port !== undefined && publicUrl === undefined
  const example = takesUploads ? `, for example curl -F 'file=@photo.jpg' http://localhost:${port}/upload` : ''
  context.say(`HTTP: ${url}${example}`)
  const own = ownCurl(context.config.store, '/files/')
  context.say(`${takesUploads ? 'Other requests' : 'Requests'} need a token, except on the socket: ${own}`)
}

/** After `dfs serve` has started, prints the node's address and any of its settings that differ from the drive's. */
export async function tellNode(context: Context, created: boolean): Promise<void> {
  const { isNode, store, deviceName, replication, keyFile } = context.config
  if (!isNode) return
  const client = await Client.connect(store).catch(() => undefined)
  if (!client) return
  try {
    const status = await client.status()
    if (created)
      context.say(
        'Created a new drive. To add a device, save the key with dfs key > FILE, and set DFS_KEY_FILE=FILE on that device.',
      )
    if (created)
      context.notice(
        'the new drive is empty; if this node belongs to an existing cluster, set DFS_KEY_FILE and DFS_PEERS, and start it with an empty store',
      )
    const url = status.servers?.http?.url
    if (url) tellHttp(context, url, status.servers?.http?.publicUrl)
    if (deviceName !== undefined && deviceName !== status.deviceName)
      context.notice(
        `NODE_ID is ${deviceName}, but this device is already named ${status.deviceName}; change its name with dfs devices rename`,
      )
    const current = (await client.config()).find(({ name }) => name === 'replication')
    const copies = current?.value ?? current?.default
    if (replication !== undefined && replication !== copies)
      context.notice(
        `REPLICATION_FACTOR is ${replication}, but the drive's replication is ${copies}; change it with dfs config set replication ${replication}`,
      )
    if (keyFile !== undefined && existsSync(keyFile)) {
      const { DriveKeys } = await import('../lib/keys/derive.js')
      if (DriveKeys.fromCapability(keyIn(keyFile)).driveName !== status.drive)
        context.notice(
          `the key in DFS_KEY_FILE does not belong to the drive in ${store}; to join its drive, use a different store`,
        )
    }
  } catch (error) {
    // The node is running despite this error.
    context.notice(error instanceof Error ? error.message : String(error))
  } finally {
    await client.close()
  }
}
