/** `dfs join KEY --from-store DIR`. */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { rescueStore } from '../lib/assembly/rescue.js'
import { fail } from '../lib/errors.js'
import { untilAborted } from '../lib/util/until-aborted.js'
import type { Context } from './context.js'
import { keyFromInput } from './key-input.js'
import { writeJson } from './output.js'
import { NEXT_FOR_COPY } from './restore-backup.js'
import { rememberStore } from './known-stores.js'

export async function rescue(
  context: Context,
  words: string[],
  options: { fromStore: string; passphrase?: boolean; json?: boolean },
): Promise<void> {
  const { signal } = context
  const { store } = context.config
  const source = resolve(options.fromStore)
  if (!existsSync(join(source, 'index.db'))) throw fail('STORE_MISSING', `${source} is not a store of dfs`)
  const given = words.join(' ')
  const key = given === '-' ? await untilAborted(signal, keyFromInput(context)) : given
  const passphrase = await untilAborted(signal, context.newPassphrase(options.passphrase ?? false))
  process.umask(0o077)
  const { drive, omitted } = await context.working((onProgress) =>
    rescueStore(store, key.trim(), { source, passphrase, onProgress, signal }),
  )
  await rememberStore(store)
  await context.noteNewStore()
  for (const text of omitted) context.notice(`${source} also has ${text}, which cannot be copied without its key file`)
  if (options.json)
    return writeJson({
      drive,
      store,
      keyKind: 'read-only',
      peers: [],
      hasPassphrase: passphrase !== undefined,
      omitted,
    })
  context.say(`Copied ${source} to ${store}.`)
  context.say(NEXT_FOR_COPY)
}
