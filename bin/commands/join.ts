import { Option, type Command } from 'commander'
import { untilAborted } from '../../lib/util/until-aborted.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { parseSize } from '../amounts.js'
import { backendOption, readAddress, readBackend } from '../backend-option.js'
import { cacheOption, parseCache } from '../cache-option.js'
import { peerOption } from '../network-options.js'
import { writeJson } from '../output.js'
import { keyFromInput } from '../key-input.js'
import { tellRestored } from '../restore-backup.js'
import type { Room } from '../make-room.js'
import { parseTime } from '../time.js'
import { ALERTS_ARE_ON, startDesktopAlerts, wantsDesktopAlerts } from '../../lib/alerts/new-store.js'
import { rememberStore } from '../known-stores.js'
import { fail } from '../../lib/errors.js'

interface Options extends GlobalOptions { passphrase?: boolean; backend?: string; cache?: string; capacity?: string; zone?: string; from?: string; fromStore?: string; at?: string; set?: string; writable?: boolean; trustRemoved?: boolean; json?: boolean }

const MEANING = {
  full: 'This device can read and write it.',
  'read-only': 'The key is read-only, so this device cannot change any files.',
  storage: 'This is a storage device: it holds encrypted data for the others and cannot read it.',
}

export function define(command: Command): void {
  command
    .description(`Adds this device to an existing drive. Give it the four words from \`dfs invite\`, or the key from
\`dfs key\`; both commands run on one of the drive's devices. Use - to read the words or the key
from standard input, which hides them from other users of this machine. Then run \`dfs mount\` or
\`dfs serve\` while one of the other devices is online, and the files start to sync.

The invitation or the key determines what this device can do. By default, it can read and write
like any other device. If the words or the key were printed with --read-only, it can only read.
With --storage, it becomes a storage device: it holds encrypted data for the others while \`dfs
serve\` runs, and cannot read or mount the drive.

With --from, the drive is restored from a target of \`dfs backup\`, and no other device is needed.
The restored device is isolated: it does not sync with your earlier devices until you decide so
(see dfs help devices). Add --at or --set to get an older backup as a read-only store that never
uses the network, or with --writable as a device.`)
    .addOption(peerOption())
    .option('--discovery <methods>', 'with words: how to find the inviting device: dht, lan, dht,lan or none (default: DFS_DISCOVERY, or dht,lan)')
    .option('--bootstrap <addresses>', 'with words: the HOST:PORT addresses of a private DHT (default: DFS_BOOTSTRAP, or the public DHT)')
    .addOption(cacheOption())
    .addOption(backendOption())
    .option('--capacity <size>', 'if the drive has a replication setting: the space that this device offers, such as 500G')
    .option('--zone <zone>', 'if the drive has a replication setting: where this device is; copies go to different zones')
    .option('--from <target>', 'restore the drive from the newest backup in this folder or s3://BUCKET/PREFIX')
    .option('--at <time>', 'with --from: a read-only copy of the last backup before this time, such as 2026-05-01 or 3d')
    .option('--set <id>', 'with --from: a read-only copy of this set; dfs backup list --from TARGET shows the ids')
    .option('--writable', 'with --at or --set: restore that backup as a device, instead of a read-only copy')
    .addOption(new Option('--from-store <dir>', 'make a read-only copy of a store whose passphrase or key file you have lost')
      .conflicts(['peer', 'discovery', 'bootstrap', 'cache', 'backend', 'capacity', 'zone', 'from', 'at', 'set', 'writable', 'trustRemoved']))
    .option('--trust-removed', 'if only a storage device is left: accept its metadata even if a removed device wrote it')
    .option('--passphrase', 'encrypt the key on this device with a passphrase, which you type twice')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Devices find each other on the local network and through a public directory on the internet (the
DHT). If neither works, give an address with --peer, or run your own DHT with dfs bootstrap.

Examples:
  dfs join orbit velvet canyon maple
  dfs join orbit velvet canyon maple --peer 192.168.1.5:4977
  dfs join dfs1-...
  dfs join - < drive.key
  dfs join dfs1-... --cache 20G
  dfs join dfs1-... --capacity 500G --zone attic
  dfs join - --peer 192.168.1.5:4977 < drive.key
  dfs join - --from /media/usb/dfs < drive.key
  dfs --store ~/old join - --from /media/usb/dfs --at 2026-05-01 < drive.key
  dfs --store ~/rescued join - --from-store ~/.local/share/dfs < drive.key
  ssh desk dfs key | dfs join - && dfs mount ~/drive`)
    .action((words: string[], options: Options) => run(command, async (context) => {
      // Overwrites the arguments in the process list, where other users could read a key.
      process.title = 'dfs join'
      if (options.fromStore !== undefined) return (await import('../rescue-store.js')).rescue(context, words, { ...options, fromStore: options.fromStore })
      const { store, deviceName, network } = context.config
      const atMs = options.at === undefined ? undefined : parseTime(options.at, Date.now())
      const copyOption = (['at', 'set'] as const).find((name) => options[name] !== undefined)
      if (copyOption && options.from === undefined) throw usage(`--${copyOption} requires --from TARGET`)
      if (options.writable && !copyOption) throw usage('--writable requires --from TARGET with --at or --set')
      if (options.trustRemoved && options.from !== undefined) throw usage('--trust-removed cannot be combined with --from; choose a set with --set')
      const isCopy = copyOption !== undefined && !options.writable
      const unused = (['peer', 'cache', 'capacity', 'zone'] as const).find((name) => isCopy && [options[name] ?? []].flat().length > 0)
      if (unused) throw usage(`--${copyOption} cannot be combined with --${unused}, because the store never connects to other devices`)
      const from = options.from === undefined ? undefined : await readAddress(options.from, { isBackup: true })
      const wantsAlerts = wantsDesktopAlerts() && !isCopy
      const cache = parseCache(options.cache)
      const capacity = options.capacity === undefined ? undefined : String(parseSize('--capacity', options.capacity))
      const backend = options.backend === undefined ? undefined : await untilAborted(context.signal, readBackend(context, options.backend))
      const { existsSync } = await import('node:fs')
      const { join } = await import('node:path')
      const isTaken = existsSync(join(store, 'keys'))
      const { makeRoom, refuseUsed } = await import('../make-room.js')
      // Before anybody has to type.
      if (isTaken) await untilAborted(context.signal, refuseUsed(context))
      if (words.length === 1 && words[0] !== '-' && existsSync(words[0]!)) throw fail('KEY_INVALID', `${words[0]} is a file, not a key; to read the key from it, run dfs join - < ${words[0]}`)
      // Without quotes, a key in two lines or behind a label comes as several words.
      const text = words.length === 1 && words[0] === '-' ? await untilAborted(context.signal, keyFromInput(context)) : words.join(' ')
      const { looksLikeWords, parseWords } = await import('../../lib/invite/words.js')
      const invitation = looksLikeWords(text) ? parseWords(text) : undefined
      if (invitation && from) throw usage('--from requires the key of the drive, not an invitation')
      if (!invitation && (options.discovery ?? options.bootstrap) !== undefined) throw usage('--discovery and --bootstrap apply only to the words of an invitation; with a key, pass them to dfs mount or dfs serve')
      const { prepareJoin } = await import('../../lib/join/join.js')
      const { parseKey } = await import('../../lib/keys/capability.js')
      if (!invitation) parseKey(text)
      const passphrase = await untilAborted(context.signal, context.newPassphrase(options.passphrase ?? false))
      process.umask(0o077)
      let room: Room | undefined = isTaken && !invitation ? await makeRoom(context) : undefined
      const wishes = {
        peers: network.peers, trustsRemoved: options.trustRemoved, ...(cache !== undefined && { cacheBytes: cache }), ...(capacity !== undefined && { capacity }), ...(options.zone !== undefined && { zone: options.zone }), ...(passphrase && { passphrase }), ...(backend && { backend }), ...(deviceName && { deviceName }),
      }
      const undo = async (error: unknown): Promise<never> => {
        await room?.undo()
        throw error
      }
      const restored = from && await context.working(async (onProgress) => {
        const { restoreBackup } = await import('../../lib/backup/restore.js')
        return restoreBackup(store, text.trim(), { ...wishes, ...from, atMs, setId: options.set, isWritable: options.writable, onProgress, signal: context.signal })
      }).catch(undo)
      const invited = invitation && await (await import('../../lib/invite/joiner.js')).joinByInvitation(store, invitation, {
        ...wishes, signal: context.signal,
        network: { host: network.host, bootstrap: network.bootstrap, dht: network.discovery.includes('dht'), mdns: network.discovery.includes('lan') },
        onNotice: (notice) => { if (!context.quiet && process.stderr.isTTY) context.notice(notice) },
        ...(isTaken && { makeRoom: async () => { room = await makeRoom(context) } }),
      }).catch(undo)
      const { drive, kind } = restored ?? invited ?? await prepareJoin(store, text.trim(), wishes).catch(undo)
      await rememberStore(store)
      const awaitsKeyring = await context.noteNewStore()
      const hasAlerts = wantsAlerts && startDesktopAlerts(store)
      const json = options.json ? { drive, store, keyKind: kind, peers: network.peers, hasPassphrase: passphrase !== undefined } : undefined
      const tellRoom = () => { if (room && !json) context.say(`The store held an empty drive, which was moved to ${room.aside}. You can delete it unless you gave its key to someone.`) }
      if (restored) return tellRestored(context, restored, { isCopy, json }).finally(tellRoom)
      if (json) return writeJson(json)
      context.say(`Joined the drive ${drive} in ${store}. ${MEANING[kind as keyof typeof MEANING]}`)
      tellRoom()
      if (hasAlerts) context.say(ALERTS_ARE_ON)
      if (awaitsKeyring && kind !== 'storage') context.say('If `dfs key --check` has passed on any device, the next mount seals the store with your keyring.')
      if (kind === 'storage') context.say('Next: run `dfs serve` and leave it running.')
      else context.say(`Next: run \`dfs mount ${room?.mountpoints[0] ?? 'DIR'}\`. The first time, another device must be online with \`dfs mount\` or \`dfs serve\`.`)
    }, { onInterrupt: 'command' }))
}
