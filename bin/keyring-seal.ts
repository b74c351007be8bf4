/** Moves a store to the keyring: on request, or by itself if it was created on a desktop. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveApi } from '../lib/api.js'
import { fail, isDfsError } from '../lib/errors.js'
import type { KeyKind } from '../lib/keys/capability.js'
import { sealOf } from '../lib/keys/keyfile.js'
import { sealWithKeyring } from '../lib/keys/keyring-seal.js'
import { opensStore, recoveryKeysAmong } from '../lib/membership/recovery-keys.js'
import { unitOfStore } from '../lib/service/systemd/install.js'
import { bootStartOf, requireKeyringInService } from '../lib/service/systemd/keyring-start.js'
import type { Context } from './context.js'
import { isOnDesktop } from './new-store-seal.js'

export const SEALED =
  'Sealed the store with your keyring, which opens it when you log in. If the keyring is locked or lost, the key of the drive opens the store.'

/** `checked` is the kind of key that the user has just shown to have. */
export async function moveToKeyring(context: Context, checked?: KeyKind): Promise<void> {
  const { store } = context.config
  if (statSync(store).uid !== process.geteuid!())
    throw fail('EACCES', `the store ${store} belongs to a different user; run the command as that user, without sudo`)
  const scope = unitOfStore(store)?.scope
  const starter = bootStartOf(store, scope)
  if (starter !== undefined)
    throw fail(
      'USAGE',
      `${starter} starts this store at boot, when the keyring is still locked; set a passphrase with dfs passphrase instead`,
    )
  const drive = await context.drive()
  if (!(await hasSavedKey(drive, checked)))
    throw fail(
      'USAGE',
      'if the keyring is lost, only the key of the drive opens the store; save the output of dfs key, and run dfs key --check first',
    )
  await sealWithKeyring(join(store, 'keys'), {
    current: () => context.passphrase(),
    recoveryKeys: recoveryKeysAmong(await drive.memberKeys(), (await drive.status()).keyKind),
    ...(scope && { check: (id) => requireKeyringInService(id, scope) }),
  })
}

/** Seals a store that has waited for the check of the key. A failure is only a notice, and the next call tries again. */
export async function sealIfDue(
  context: Context,
  { checked, isJson }: { checked?: KeyKind; isJson: boolean },
): Promise<void> {
  const { store, node } = context.config
  if (node || !isOnDesktop(context.config)) return
  try {
    if (!(await sealOf(join(store, 'keys'))).awaitsKeyring) return
    const drive = await context.drive()
    const { keyKind, isKeyChecked } = await drive.status()
    if (keyKind === 'storage' || !(isKeyChecked || (checked && opensStore(checked, keyKind)))) return
    if (!checked && bootStartOf(store, unitOfStore(store)?.scope)) return
    await moveToKeyring(context, checked)
  } catch (error) {
    if (!isDfsError(error)) throw error
    return context.notice(`the key is still unprotected in the store: ${error.message}`)
  }
  if (isJson) context.notice(SEALED)
  else context.say(SEALED)
}

/** A device that cannot write has nothing that another device lacks. */
async function hasSavedKey(drive: DriveApi, checked: KeyKind | undefined): Promise<boolean> {
  const { keyKind, isKeyChecked } = await drive.status()
  return keyKind !== 'full' || checked === 'full' || isKeyChecked === true
}
