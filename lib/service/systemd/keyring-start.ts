/** The keyring opens at login, so a store that it seals cannot start at boot. */
import { fail } from '../../errors.js'
import { findSecret } from '../../keys/keyring.js'
import { isStoreInFstab } from './autostart.js'
import type { Scope } from './unit-file.js'
import { Systemd } from './units.js'

const USE_PASSPHRASE = 'set a passphrase with dfs passphrase, and install the service with --passphrase-file FILE'

/** Says what starts `store` at boot, if anything does. `scope` is that of its service. */
export function bootStartOf(store: string, scope: Scope | undefined): string | undefined {
  if (scope === 'system') return 'a system service'
  if (scope === 'user' && Systemd.lingers()) return 'a user service with lingering turned on'
  return isStoreInFstab(store) ? '/etc/fstab' : undefined
}

/** Throws PASSPHRASE_NEEDED unless a service of this scope would get the secret `id`. */
export async function requireKeyringInService(id: string, scope: Scope): Promise<void> {
  const refuse = (text: string): Error => fail('PASSPHRASE_NEEDED', text)
  const atBoot = 'the store is sealed with the keyring, which is locked until you log in, so it cannot start at boot'
  if (scope === 'system') throw refuse(`${atBoot}; install a user service without sudo, or ${USE_PASSPHRASE}`)
  if (Systemd.lingers())
    throw refuse(`${atBoot}; run loginctl disable-linger to start it at login, or ${USE_PASSPHRASE}`)
  // A service is on the user's bus, and a desktop session may have another.
  const found = await findSecret(id, { ...process.env, DBUS_SESSION_BUS_ADDRESS: undefined })
  if (found.state === 'found' || found.state === 'locked') return
  const remedy = found.state === 'missing' ? 'run dfs passphrase --keyring' : 'install the package dbus-user-session'
  throw refuse(`a service could not open the store with the keyring: ${found.why}; ${remedy}, or ${USE_PASSPHRASE}`)
}
