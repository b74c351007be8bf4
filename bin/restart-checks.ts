/** Refuses a restart after which the daemon would not come back. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { supervisedStore } from '../lib/client/supervisor.js'
import { fail } from '../lib/errors.js'
import { passphraseSalt } from '../lib/keys/keyfile.js'
import type { Succession } from '../lib/service/succession.js'
import { mountKeeper } from '../mount/kept/mount-keeper.js'

const BY_HAND = 'run dfs stop, and start it again'

/** Call it at startup. The returned function throws EOPNOTSUPP. */
export function restartCheck(store: string, { keeper }: Succession): () => Promise<void> {
  const salt = (): Promise<string | undefined> => passphraseSalt(join(store, 'keys')).catch(() => undefined)
  const saltAtStart = salt()
  return async () => {
    if (keeper === undefined || (keeper !== 'systemd' && supervisedStore(keeper) === undefined))
      throw fail('EOPNOTSUPP', `the daemon has no supervisor or service that would restart it; ${BY_HAND}`)
    if (keeper === 'systemd' && !mountKeeper())
      throw fail(
        'EOPNOTSUPP',
        'the service cannot keep its mounts; run dfs service install again, with the same options',
      )
    const missing = [process.execPath, process.argv[1]].find((path) => !existsSync(path))
    if (missing) throw fail('EOPNOTSUPP', `the daemon was started from ${missing}, which is gone; ${BY_HAND}`)
    const saltNow = await salt()
    // The supervisor has only the passphrase with which the drive was mounted.
    if (keeper !== 'systemd' && saltNow !== undefined && saltNow !== (await saltAtStart))
      throw fail('EOPNOTSUPP', `the passphrase has changed since the daemon was started; ${BY_HAND}`)
  }
}
