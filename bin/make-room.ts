/**
 * `dfs mount` creates a drive if there is none, so a user who meant to join first ends up with an empty drive in the
 * store. That drive is moved aside so that `dfs join` can proceed. A drive that is not empty is never moved.
 */
import { existsSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import type { DriveApi } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import { fail, isDfsError, type DfsError } from '../lib/errors.js'
import { serviceOf } from '../lib/service/systemd/units.js'
import type { Context } from './context.js'
import { ended, leaving } from './leave.js'
import { shellWord } from '../lib/util/shell-word.js'

export interface Room {
  /** The former mount points of the drive that was moved aside. */
  mountpoints: string[]
  /** Where its store is now. */
  aside: string
  /** Call it if joining fails. Moves the store back, without starting a daemon for it. */
  undo(): Promise<void>
}

/** Throws STORE_EXISTS unless the drive is empty and on no other device. Returns its daemon, if one is running. */
export async function refuseUsed(context: Context): Promise<Client | undefined> {
  const { store } = context.config
  let drive: DriveApi
  try {
    drive = await context.drive()
  } catch (error) {
    // The store has joined a drive but has not connected to another device yet, so it is empty.
    if (isDfsError(error, 'STORE_JOINING')) return undefined
    throw isDfsError(error, 'PASSPHRASE_NEEDED') ? exists(store, '') : error
  }
  const { files, keyKind } = await drive.status()
  if (files > 0) throw exists(store, ` and contains ${files === 1 ? 'a file' : `${files} files`}`)
  if (keyKind !== 'full' || (await drive.devices()).length > 1) throw exists(store, ' and is shared with other devices')
  for await (const { name } of drive.opendir('/')) throw exists(store, ` and contains ${name.toString()}`)
  if (!(drive instanceof Client)) return undefined
  const service = serviceOf(drive.pid)
  if (service !== undefined) throw exists(store, ` and is in use by the service ${service}`)
  return drive
}

/** Moves the store aside if `refuseUsed` allows it. Throws MOUNTPOINT_BUSY if programs are using it. */
export async function makeRoom(context: Context): Promise<Room> {
  const { store } = context.config
  const daemon = await refuseUsed(context)
  const mountpoints = daemon ? (await daemon.status()).mountpoints.map(({ dir }) => dir) : []
  if (daemon) {
    const end = ended(daemon)
    await leaving(context, { wait: false }, (leave) => daemon.stop({ lazy: false, ...leave }))
    await end
  }
  await context.close()
  const aside = freeName(`${store}-before-join`)
  try {
    await rename(store, aside)
  } catch (error) {
    throw exists(store, ` and cannot be moved out of the way (${(error as NodeJS.ErrnoException).code})`)
  }
  return { mountpoints, aside, undo: () => rename(aside, store) }
}

function exists(store: string, what: string): DfsError {
  const beside = shellWord(Buffer.from(freeName(`${store}-2`)))
  const choices = `mount it with dfs mount DIR, or join the new drive in a separate store with dfs --store ${beside} join KEY`
  return fail('STORE_EXISTS', `a drive already exists in ${store}${what}; ${choices}`)
}

function freeName(path: string): string {
  let name = path
  for (let i = 2; existsSync(name); i++) name = `${path}-${i}`
  return name
}
