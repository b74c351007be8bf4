/** Commands that act on this machine, and cannot be sent to a remote node. */
import type { Command } from 'commander'
import { refuseStoreInDrive, type Config } from '../lib/config.js'
import { fail } from '../lib/errors.js'
import { checkStorePath } from './path-errors.js'
import { makeUsersStore } from './sudo.js'

const HERE = new Set([
  'create',
  'join',
  'mount',
  'unmount',
  'umount',
  'adopt',
  'key',
  'invite',
  'passphrase',
  'discard',
  'serve',
  'http',
  's3',
  'webdav',
  'token',
  'web',
  'share',
  'service',
  'restart',
  'stop',
  'bootstrap',
  'completion',
  'cluster',
  'verify',
  'doctor',
  'alerts',
])
/** Commands that use no drive, regardless of the environment. */
const WITHOUT_DRIVE = new Set(['bootstrap', 'completion', 'cluster', 'verify'])
/** Commands that are useful even if the store is gone, for example because its disk was unplugged. */
const WITH_ANY_STORE = new Set(['doctor', 'unmount', 'umount', 'service'])
/** Commands that create a store if there is none. */
const CREATING = new Set(['create', 'join', 'mount'])

/** Throws USAGE if a local-only command is directed at a remote node. */
export function refuseNode(command: Command, { node }: Pick<Config, 'node'>): void {
  const name = nameOf(command)
  if (!node || !HERE.has(name) || (node.from === 'environment' && WITHOUT_DRIVE.has(name))) return
  throw fail(
    'USAGE',
    `dfs ${name} works only on this machine, not on a remote device; ${node.from === 'option' ? 'remove --node' : 'unset DFS_NODE, or choose a store with --store'}`,
  )
}

/** Throws if the command needs a store, and the store is in a drive or its path cannot be a folder. */
export function checkStore(command: Command, config: Pick<Config, 'node' | 'store' | 'storeFrom'>): void {
  const name = nameOf(command)
  if (config.node || WITHOUT_DRIVE.has(name)) return
  refuseStoreInDrive(config)
  if (!WITH_ANY_STORE.has(name)) checkStorePath(config.store, CREATING.has(name) ? 'ENOTDIR' : 'STORE_MISSING')
  if (CREATING.has(name)) makeUsersStore(config)
}

/** The names of all commands that work on a store. `command` is any command of the program. */
export function storeCommands(command: Command): string[] {
  if (command.parent) return storeCommands(command.parent)
  return command.commands.map((one) => one.name()).filter((name) => !WITHOUT_DRIVE.has(name))
}

/** The name of the top-level command: "service" for `dfs service install`. */
function nameOf(command: Command): string {
  return command.parent?.parent ? nameOf(command.parent) : command.name()
}
