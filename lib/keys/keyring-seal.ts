/** Seals a key file under a random secret that only the desktop's keyring has. */
import { randomBytes } from 'node:crypto'
import { dirname } from 'node:path'
import { fail } from '../errors.js'
import { changePassphrase, NO_STRETCHING } from './keyfile.js'
import { keyringIdFor, saveSecret } from './keyring.js'

export interface KeyringSealOptions {
  /** Called only if the file is sealed already. */
  current?: () => Promise<Buffer>
  /** The public keys of the drive's keys that will open the file without the keyring. */
  recoveryKeys: readonly Buffer[]
  /** Called with the id of the new item before the file changes. It may throw. */
  check?: (id: string) => Promise<void>
}

/**
 * The file changes last, so a failure leaves it as it was. An earlier item stays in the keyring, because a copy of the
 * store may need it. Throws like `changePassphrase`, and EIO if the keyring fails.
 */
export async function sealWithKeyring(path: string, options: KeyringSealOptions): Promise<void> {
  const { current, recoveryKeys, check } = options
  if (recoveryKeys.length === 0)
    throw fail('KEY_INVALID', 'no valid key could open this store if the keyring is lost; run dfs key first')
  const secret = Buffer.from(randomBytes(32).toString('hex'))
  const keyring = keyringIdFor(secret)
  const next = async (): Promise<Buffer> => {
    await saveSecret(secret, `dfs store ${dirname(path)}`)
    await check?.(keyring)
    return secret
  }
  await changePassphrase(path, { ...(current && { current }), next, cost: NO_STRETCHING, recoveryKeys, keyring })
}
