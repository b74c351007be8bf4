/** Gets the secret of a store that the keyring has sealed, or a key of the drive in its place. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { sealOf } from '../lib/keys/keyfile.js'
import { findOrUnlockSecret, findSecret, keyringRefusal, unlockSecret } from '../lib/keys/keyring.js'
import { canAsk } from './ask.js'
import { typedKey } from './typed-key.js'

const FIRST_POLL_MS = 250
const LONGEST_POLL_MS = 10_000
/** A login unlocks the keyring soon after services have started. An automatic login does not, so dfs asks then. */
const LOGIN_MS = 30_000

/** The part of a command's context that these functions use. */
interface Context {
  readonly config: { readonly store: string }
  notice(text: string): void
}

/** Undefined unless the keyring has sealed the store. */
export async function keyringIdOf(store: string): Promise<string | undefined> {
  const path = join(store, 'keys')
  return existsSync(path) ? (await sealOf(path)).keyring : undefined
}

/** Lets the keyring ask for its password, and then asks for the key. Throws PASSPHRASE_NEEDED. */
export async function unlockOrAskForKey(context: Context, id: string): Promise<Buffer> {
  const found = await findOrUnlockSecret(id)
  if (found.state === 'found') return found.secret
  if (!canAsk()) throw keyringRefusal(found)
  const repair = found.state === 'missing' ? ', and run dfs passphrase --keyring afterwards to seal it again' : ''
  context.notice(`the store is sealed with the keyring, but ${found.why}; enter the key of the drive${repair}`)
  return Buffer.from(await typedKey(() => keyringRefusal(found)))
}

/** For a service: returns once the keyring gives the secret, or no longer seals the store. */
export async function waitForKeyring(context: Context): Promise<void> {
  let [waitedMs, pollMs, hasAsked, told] = [0, FIRST_POLL_MS, false, '']
  for (;;) {
    const id = await keyringIdOf(context.config.store)
    if (id === undefined) return
    const asks: boolean = !hasAsked && waitedMs >= LOGIN_MS
    hasAsked ||= asks
    const found = await (asks ? unlockSecret(id) : findSecret(id))
    if (found.state === 'found') return
    if (found.why !== told)
      context.notice(`waiting, because ${found.why}; if it is lost, run dfs passphrase --keyring with the drive's key`)
    told = found.why
    await sleep(pollMs)
    waitedMs += pollMs
    pollMs = Math.min(2 * pollMs, LONGEST_POLL_MS)
  }
}
