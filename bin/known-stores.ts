/**
 * Remembers the paths at which this user has had a drive, so that neither /etc/fstab nor a node puts a new drive in the
 * place of one whose disk is missing. Each path has an empty file, named by its hash, in the user's state folder.
 */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { fail } from '../lib/errors.js'
import { lostKeyHint } from '../lib/keys/lost-key.js'
import { canonicalDir } from '../lib/service/mountpoint.js'
import { orElse } from '../lib/util/processes.js'

/** Does nothing if `store` has no drive. Never throws: dfs also works without a writable home folder. */
export async function rememberStore(store: string): Promise<void> {
  const folder = stateFolder()
  if (folder === undefined || !hasDrive(store)) return
  const names = await namesOf(store)
  orElse(undefined, () => {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    for (const name of names) writeFileSync(join(folder, name), '', { flag: 'a', mode: 0o600 })
  })
}

/** Never throws. */
export async function forgetStore(store: string): Promise<void> {
  const folder = stateFolder()
  if (folder === undefined) return
  for (const name of await namesOf(store)) orElse(undefined, () => rmSync(join(folder, name)))
}

/** Whether `store` has had a drive. */
export async function isKnownStore(store: string): Promise<boolean> {
  const folder = stateFolder()
  return folder !== undefined && (await namesOf(store)).some((name) => existsSync(join(folder, name)))
}

/** Throws STORE_MISSING if `store` has had a drive, and has none now. */
export async function refuseVanishedStore(store: string): Promise<void> {
  if (hasDrive(store) || !(await isKnownStore(store))) return
  throw fail(
    'STORE_MISSING',
    `the drive that was in ${store} is missing; check that its disk is mounted, or add the mount option create to start a new, empty drive${lostKeyHint(store)}`,
  )
}

function hasDrive(store: string): boolean {
  return existsSync(join(store, 'keys'))
}

/** The path counts both as given and without symlinks, because a link to a missing disk cannot be resolved. */
async function namesOf(store: string): Promise<string[]> {
  return [store, await canonicalDir(store)].map((path) => createHash('sha256').update(path).digest('hex'))
}

/** Undefined in another user's home folder, as with `sudo -E`, where a new ~/.local would lock that user out. */
function stateFolder(): string | undefined {
  const chosen = process.env.XDG_STATE_HOME
  if (chosen && isAbsolute(chosen)) return join(chosen, 'dfs', 'stores')
  const isOwn = orElse(false, () => statSync(homedir()).uid === process.geteuid?.())
  return isOwn ? join(homedir(), '.local', 'state', 'dfs', 'stores') : undefined
}
