import type { Command } from 'commander'
import { run, type GlobalOptions } from '../context.js'
import { parseSize } from '../amounts.js'
import { backendOption, readBackend } from '../backend-option.js'
import { cacheOption, parseCache } from '../cache-option.js'
import { peerOption } from '../network-options.js'
import { writeJson } from '../output.js'
import { keyFromInput } from '../key-input.js'

interface Options extends GlobalOptions { passphrase?: boolean; backend?: string; cache?: string; capacity?: string; zone?: string; json?: boolean }

const MEANING = {
  full: 'This device will read and write it, and enrols itself.',
  'read-only': 'The key is one for reading: nothing can be changed here.',
  storage: 'The key is one for storage: this device keeps sealed data for the others, and reads none of it.',
}

export function define(command: Command): void {
  command
    .description(`Makes a store for a drive that other devices have. KEY is what \`dfs key\` shows on one of them, or -
to read it from standard input, where no other user of this machine can see it. What is in the
drive comes with the first \`dfs mount\` or \`dfs serve\`, while another of its devices runs; from
then on this one is as good as any. With the key of \`dfs key --read-only\` it reads and never
changes the drive; with that of \`dfs key --storage\` it keeps sealed data under \`dfs serve\`, for the
others, and cannot be mounted.`)
    .addOption(peerOption())
    .addOption(cacheOption())
    .addOption(backendOption())
    .option('--capacity <size>', 'with a replication factor: what it offers of its disk, as 500G')
    .option('--zone <zone>', 'with a replication factor: where it stands; copies are in different zones')
    .option('--passphrase', 'seal the key under a passphrase, asked for twice')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Devices find each other over the public DHT and on the local network; --peer is for where neither
works. In a closed network see dfs bootstrap.

Examples:
  dfs join dfs1-...
  dfs join - < drive.key
  dfs join dfs1-... --cache 20G
  dfs join dfs1-... --capacity 500G --zone attic
  dfs join - --peer 192.168.1.5:4977 < drive.key
  ssh desk dfs key | dfs join - && dfs mount ~/drive`)
    .action((words: string[], options: Options) => run(command, async (context) => {
      const { store, deviceName, network } = context.config
      const cache = parseCache(options.cache)
      const capacity = options.capacity === undefined ? undefined : String(parseSize('--capacity', options.capacity))
      const backend = options.backend === undefined ? undefined : await readBackend(context, options.backend)
      const { existsSync } = await import('node:fs')
      const { join } = await import('node:path')
      const isTaken = existsSync(join(store, 'keys'))
      const { makeRoom, refuseUsed } = await import('../make-room.js')
      // Before anybody has to type.
      if (isTaken) await refuseUsed(context)
      // Without quotes, a key in two lines or behind a label comes as several words.
      const text = words.length === 1 && words[0] === '-' ? await keyFromInput(context) : words.join(' ')
      const passphrase = await context.newPassphrase(options.passphrase ?? false)
      const { prepareJoin } = await import('../../lib/join/join.js')
      const { parseKey } = await import('../../lib/keys/capability.js')
      parseKey(text)
      process.umask(0o077)
      const room = isTaken ? await makeRoom(context) : undefined
      const { drive, kind } = await prepareJoin(store, text.trim(), {
        peers: network.peers, ...(cache !== undefined && { cacheBytes: cache }), ...(capacity !== undefined && { capacity }), ...(options.zone !== undefined && { zone: options.zone }), ...(passphrase && { passphrase }), ...(backend && { backend }), ...(deviceName && { deviceName }),
      }).catch(async (error: unknown) => {
        await room?.undo()
        throw error
      })
      if (options.json) return writeJson({ drive, store, keyKind: kind, peers: network.peers, hasPassphrase: passphrase !== undefined })
      context.say(`Joined the drive ${drive} in ${store}. ${MEANING[kind as keyof typeof MEANING]}`)
      if (room) context.say(`The empty drive that was there is now in ${room.aside}; remove it if nobody has its key.`)
      if (kind === 'storage') context.say('Next: dfs serve, for as long as it shall keep and give')
      else context.say(`Next: dfs mount ${room?.mountpoints[0] ?? 'DIR'}, while another of its devices runs \`dfs mount\` or \`dfs serve\``)
    }))
}
