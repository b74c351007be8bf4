import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { backendOption, readBackend } from '../backend-option.js'
import { defaultLocks } from '../default-locks.js'
import { writeJson } from '../output.js'

interface Options extends GlobalOptions { name?: string; order?: string; chain?: string; locks?: string; passphrase?: boolean; backend?: string; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Makes a new drive in the store. Everything in it is sealed: contents, names, symlink targets and
extended attributes. Without a passphrase its key lies beside the data, so that whoever can
read the store directory can read the drive; with one, the key is sealed too, and every
command that opens the store asks for it.`)
    .option('--name <name>', 'a name for people')
    .option('--order <order>', 'who decides the order of changes: causal, raft, chain, or an etcd cluster, by its address (fixed for the life of the drive)', 'causal')
    .option('--chain <file>', 'with --order chain: its settings, JSON with the names of the consensus file system')
    .option('--locks <where>', 'where file locks hold: among "connected" devices (the default), or "local" to each device')
    .addOption(backendOption())
    .option('--passphrase', 'seal the key under a passphrase, asked for twice')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
With causal order every device writes at any time, also alone, and changes are merged. With a chain it is
the same, and nobody can say later that a change was made earlier than it was (docs/reference/chain.md). The other two
give all devices one truth: a name that is taken on one is taken on all, and nothing is changed while
no majority of voters can be reached. With raft, devices of the drive vote; dfs runs the program etcd
for that. See docs/reference/order.md.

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
      if (keyFile !== undefined) throw fail('USAGE', 'DFS_KEY_FILE names the key of a drive that exists; dfs serve or dfs mount joins it')
      const order = options.chain === undefined ? options.order : await chainOrderIn(context, options)
      const backend = options.backend === undefined ? undefined : await readBackend(context, options.backend)
      // Before anybody has to type.
      if (Drive.exists(store)) throw fail('STORE_EXISTS', `there is already a drive in ${store}; use another --store`)
      const passphrase = await context.newPassphrase(options.passphrase ?? false)
      if (deviceName) process.env.NODE_ID = deviceName
      process.umask(0o077)
      const drive = await Drive.create(store, {
        ...(options.name !== undefined && { name: options.name }),
        ...(order !== undefined && { order }),
        ...(options.locks === undefined ? await defaultLocks(order) : { locks: options.locks }),
        ...(passphrase && { passphrase }),
        ...(replication !== undefined && { replication }),
      })
      if (backend) await drive.setBackend(backend)
      const status = await drive.status()
      await drive.close()
      if (options.json) return writeJson({ drive: status.drive, name: status.name, store, order: status.order, device: status.device, hasPassphrase: passphrase !== undefined })
      context.say(`Made a drive in ${store}.`)
      context.say(passphrase
        ? 'Its key is sealed under the passphrase. Keep a copy of what `dfs key` shows: without either, nobody can read the drive.'
        : 'Its key lies beside the data: whoever can read that directory can read the drive (see --passphrase). Keep a copy of what `dfs key` shows.')
      context.say('Next: dfs mount DIR')
    }))
}

/** USAGE. */
async function chainOrderIn(context: Context, { order, chain }: Options): Promise<string> {
  const { CHAIN, chainOrder, MINER_SETTINGS } = await import('../../lib/order/chain/rules.js')
  if (order !== CHAIN) throw usage('--chain is for --order chain')
  let text: string
  try { text = await readFile(chain!, 'utf8') } catch (e) { throw usage(`the settings of the chain cannot be read: ${(e as Error).message}`) }
  const { order: made, ignored } = chainOrder(text)
  for (const name of ignored) context.notice(`${name} is of one miner, and not of the drive: use ${MINER_SETTINGS[name]}`)
  return made
}
