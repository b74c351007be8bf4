/** Opens the store's tokens and links for commands. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { AccessFile } from '../lib/gateway/access-file.js'
import { DriveKeys } from '../lib/keys/derive.js'
import { openKeyFile } from '../lib/keys/keyfile.js'
import { storeMissing } from '../lib/service/launch.js'
import type { Context } from './context.js'
import type { DriveApi } from '../lib/api.js'

/** Gets the key from the daemon. Without a daemon, a store that has a passphrase asks for it. */
export async function openAccess(context: Context): Promise<AccessFile> {
  const { store } = context.config
  const keyFile = join(store, 'keys')
  if (!existsSync(keyFile)) throw storeMissing(store)
  process.umask(0o077)
  const daemon = await context.daemon()
  const keys = daemon
    ? DriveKeys.fromCapability(await originalKey(daemon))
    : (await openKeyFile(keyFile, { passphrase: () => context.passphrase() })).keys
  const access = new AccessFile(store, keys.accessKey)
  access.migrate()
  return access
}

export async function accessThrough(daemon: Pick<DriveApi, 'status' | 'key'>, store: string): Promise<AccessFile> {
  return new AccessFile(store, DriveKeys.fromCapability(await originalKey(daemon)).accessKey)
}

/** The key that seals the access file, even if it no longer admits devices. */
async function originalKey(daemon: Pick<DriveApi, 'status' | 'key'>): Promise<string> {
  const { keyKind } = await daemon.status()
  return daemon.key(keyKind, { isOriginal: true })
}
