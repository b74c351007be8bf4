/** Commands that act on this machine, and cannot be sent to a remote node. */
import type { Command } from 'commander'
import type { Config } from '../lib/config.js'
import { fail } from '../lib/errors.js'

const HERE = new Set([
  'create',
  'join',
  'mount',
  'unmount',
  'umount',
  'key',
  'serve',
  'http',
  's3',
  'webdav',
  'token',
  'web',
  'share',
  'service',
  'stop',
  'bootstrap',
  'completion',
  'cluster',
  'verify',
  'doctor',
])
/** Commands that use no drive, regardless of the environment. */
const WITHOUT_DRIVE = new Set(['bootstrap', 'completion', 'cluster', 'verify'])

/** Throws USAGE if a local-only command is directed at a remote node. */
export function refuseNode(command: Command, { node }: Pick<Config, 'node'>): void {
  const name = nameOf(command)
  if (!node || !HERE.has(name) || (node.from === 'environment' && WITHOUT_DRIVE.has(name))) return
  throw fail(
    'USAGE',
    `dfs ${name} works only on this machine, not on a remote device; ${node.from === 'option' ? 'remove --node' : 'unset DFS_NODE, or choose a store with --store'}`,
  )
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
