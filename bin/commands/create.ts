import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { backendOption, readBackend } from '../backend-option.js'
import { settingText } from '../amounts.js'
import { rootOwners } from '../root-owners.js'
import { writeJson } from '../output.js'
import { decodeText } from '../../lib/util/text.js'
import { ALERTS_ARE_ON, startDesktopAlerts, wantsDesktopAlerts } from '../../lib/alerts/new-store.js'
import { KEYRING_IS_NEXT } from '../new-store-seal.js'
import { rememberStore } from '../known-stores.js'

interface Options extends GlobalOptions { name?: string; order?: string; chain?: string; locks?: string; retention?: string; passphrase?: boolean; backend?: string; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Creates a new drive in the store, the folder where this device keeps its data. You only need this
command to choose options, because \`dfs mount\` creates a drive if there is none.

File contents, names, symlink targets and extended attributes are encrypted. The key is saved in
the store. On a desktop, your keyring seals it once \`dfs key --check\` has passed. Elsewhere, dfs
offers a passphrase if it runs on a terminal, and asks for it whenever it opens the store.`)
    .option('--name <name>', 'a display name for the drive')
    .option('--order <order>', 'the ordering mode: causal, raft, chain, or the address of an etcd cluster; cannot be changed later', 'causal')
    .option('--chain <file>', 'with --order chain: a JSON file with the settings of the chain (see docs/reference/chain.md)')
    .option('--retention <time>', 'how long to keep previous versions and deleted files: "auto" for up to 30 days while there is room (the default), a time such as 90d, or 0 for no history')
    .option('--locks <where>', 'scope of file locks: "connected" for all connected devices (the default), or "local" for each device separately')
    .addOption(backendOption())
    .option('--passphrase', 'encrypt the key with a passphrase, which you type twice')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Ordering modes:
  causal   every device can write at any time, even offline, and dfs merges the changes
  chain    like causal, with proofs of when each change happened (see docs/reference/chain.md)
  raft     strong order: all devices see the same changes in the same order. Some of the devices
           vote on each change, using the etcd program. The drive is read-only while a majority of
           them is unreachable (see docs/reference/order.md)
  etcd     strong order as with raft, decided by an etcd cluster that you run

Examples:
  dfs create --name family
  dfs create --order raft
  dfs create --order chain --chain settings.json
  dfs create --order etcd://10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379/family
  dfs create --passphrase
  dfs --store /srv/dfs --passphrase-file /run/secrets/dfs create`)
    .action((options: Options) => run(command, async (context) => {
      const { Drive } = await import('../../lib/drive.js')
      const { fail } = await import('../../lib/errors.js')
      const { store, deviceName, replication, keyFile } = context.config
      if (keyFile !== undefined) throw fail('USAGE', 'DFS_KEY_FILE names the key of an existing drive; join that drive with dfs mount or dfs serve, or unset DFS_KEY_FILE')
      const order = options.chain === undefined ? options.order : await chainOrderIn(context, options)
      const backend = options.backend === undefined ? undefined : await readBackend(context, options.backend)
      // Before anybody has to type.
      if (Drive.exists(store)) throw fail('STORE_EXISTS', `a drive already exists in ${store}; choose a different folder with --store`)
      const wantsAlerts = wantsDesktopAlerts()
      const passphrase = await context.newPassphrase(options.passphrase ?? false)
      if (deviceName) process.env.NODE_ID = deviceName
      process.umask(0o077)
      const drive = await Drive.create(store, {
        ...(options.name !== undefined && { name: options.name }),
        ...(order !== undefined && { order }),
        ...rootOwners(),
        ...(options.locks !== undefined && { locks: options.locks }),
        ...(options.retention !== undefined && { retention: settingText('retention', options.retention) }),
        ...(passphrase && { passphrase }),
        ...(replication !== undefined && { replication }),
      })
      if (backend) await drive.setBackend(backend)
      const status = await drive.status()
      await drive.close()
      await rememberStore(store)
      const awaitsKeyring = await context.noteNewStore()
      const hasAlerts = wantsAlerts && startDesktopAlerts(store)
      if (options.json) return writeJson({ drive: status.drive, name: status.name, store, order: status.order, device: status.device, hasPassphrase: passphrase !== undefined })
      context.say(`Created a drive in ${store}.`)
      context.say(passphrase
        ? 'Its key is encrypted with your passphrase. Run `dfs key` and keep a copy in a safe place: if you forget the passphrase, only the key can open the drive.'
        : `Its key is in that folder too, so anyone who can read the folder can read the drive${awaitsKeyring ? '' : ' (see --passphrase)'}.\nRun \`dfs key\` and keep a copy of the key in a safe place.`)
      if (awaitsKeyring) context.say(KEYRING_IS_NEXT)
      if (hasAlerts) context.say(ALERTS_ARE_ON)
      context.say('Next: dfs mount DIR')
    }))
}

/** USAGE. */
async function chainOrderIn(context: Context, { order, chain }: Options): Promise<string> {
  const { CHAIN, chainOrder, MINER_SETTINGS } = await import('../../lib/order/chain/rules.js')
  if (order !== CHAIN) throw usage('--chain requires --order chain')
  let text: string
  try { text = decodeText(await readFile(chain!)) } catch (e) { throw usage(`cannot read the chain settings: ${(e as Error).message}`) }
  const { order: made, ignored } = chainOrder(text)
  for (const name of ignored) context.notice(`ignoring ${name}, which applies to a single miner and not to the drive; use ${MINER_SETTINGS[name]}`)
  return made
}
