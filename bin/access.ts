/** The tokens and links of the store, for commands. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { AccessFile } from '../lib/gateway/access-file.js'
import { DriveKeys } from '../lib/keys/derive.js'
import { openKeyFile } from '../lib/keys/keyfile.js'
import { storeMissing } from '../lib/service/launch.js'
import type { Context } from './context.js'

/** The daemon has the key. Without a daemon, a store that has a passphrase needs it. */
export async function openAccess(context: Context): Promise<AccessFile> {
  const { store } = context.config
  const keyFile = join(store, 'keys')
  if (!existsSync(keyFile)) throw storeMissing(store)
  process.umask(0o077)
  const daemon = await context.daemon()
  // It would not find them in the sealed file, and so would miss that a token is revoked.
  if (daemon && !daemon.sealsAccess) return new AccessFile(store, undefined)
  const keys = daemon
    ? DriveKeys.fromCapability(await daemon.key((await daemon.status()).keyKind))
    : (await openKeyFile(keyFile, { passphrase: () => context.passphrase() })).keys
  const access = new AccessFile(store, keys.accessKey)
  access.migrate()
  return access
}
