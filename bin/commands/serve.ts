import { rmdir } from 'node:fs/promises'
import { resolve } from 'node:path'
import { Option, type Command } from 'commander'
import { Client } from '../../lib/client/client.js'
import type { MountRequest } from '../../lib/client/mounting.js'
import { canonicalDir, makeMountpoint } from '../../lib/service/mountpoint.js'
import { isKept, mountKeeper } from '../../mount/kept/mount-keeper.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { runsAlready, serveHere, startDaemon, waitForForeground } from '../launch.js'
import { confirmCacheLimit } from '../history-loss.js'
import { cacheOption, parseCache } from '../cache-option.js'
import { EXIT } from '../exit-codes.js'
import { addServedOptions, serversOf, type ServedOptions } from '../served-options.js'
import { tellNode } from '../node.js'
import { addNetworkOptions } from '../network-options.js'
import { tellActivity } from '../serve-activity.js'
import { tellServers } from '../transport-notices.js'

interface Options extends GlobalOptions, ServedOptions { cache?: string; mount?: string | false; options?: string[]; fork: boolean }

export function mountOption(): Option {
  return new Option('-o, --options <options>', 'with --mount: mount options, as in dfs mount').argParser((value, all: string[] | undefined) => [...(all ?? []), ...value.split(',').filter(Boolean)])
}

export function define(command: Command): void {
  addServedOptions(addNetworkOptions(command))
    .description(`Runs the daemon in the foreground until Ctrl-C, SIGTERM or \`dfs stop\`. The daemon is the process
that syncs with other devices and serves mounts and other commands. Unlike the daemon that \`dfs
mount\` starts, it keeps running when nothing is mounted. Use it on a storage device or server, or
under a service manager. For systemd, \`dfs service install\` sets this up for you.`)
    .addOption(cacheOption())
    .option('--mount <dir>', 'also mount the drive on this folder; the daemon keeps running if it is unmounted')
    .option('--no-mount', 'refuse all requests to mount the drive')
    .addOption(mountOption())
    // V8's flags and libuv's thread pool are fixed when a process starts, so `dfs serve` starts the daemon as another
    // process. A systemd unit sets both itself, which saves the waiting process and its 55 MB.
    .option('--no-fork', 'run the daemon in this process instead of a child process, and report its status to systemd')
    .addHelpText('after', `
Examples:
  dfs serve
  dfs serve --mount /mnt/dfs
  dfs serve --port 4977 --discovery lan
  dfs serve --http
  dfs --store /srv/dfs --passphrase-file /run/secrets/dfs serve`)
    .action((options: Options) => run(command, (context) => serve(context, options), { onInterrupt: 'command' }))
}

async function serve(context: Context, options: Options): Promise<number> {
  const { config } = context
  // From now on, the time for which programs wait for this daemon is limited.
  if (!options.fork) mountKeeper()
  if (config.isDefaultKept) context.notice(`serving the existing drive in ${config.store}; to give this folder its own drive, add DFS_STORE=.dfs to .env`)
  const running = await Client.connectAny(config.store).catch(() => undefined)
  await running?.close()
  if (running) throw runsAlready(config.store, running.pid)
  const servers = serversOf(options, config)
  await confirmCacheLimit(context, parseCache(options.cache))
  const mount = await requestOf(options)
  const wishes = { create: config.isNode, ...servers, ...(mount && { mount: mount.request }), refuseMounts: options.mount === false, cache: parseCache(options.cache) }
  try {
    if (!options.fork) return (await serveHere(context, wishes)) ? EXIT.ok : EXIT.failure
    const reached = await startDaemon(context, options, { ...wishes, lifetime: 'until-stopped', foreground: true, wantsPassphrase: false })
    if (reached.state === 'running') {
      await reached.client.close()
      throw runsAlready(config.store, reached.client.pid)
    }
    context.say(`The daemon for ${config.store} is running (process ${reached.pid}).`)
    await tellNode(context, reached.created)
    await tellServers(context, [servers.http, ...servers.gateways])
    if (process.stdout.isTTY && !context.quiet) void tellActivity(context)
    return await waitForForeground(context, reached.child)
  } catch (error) {
    if (mount?.isNewFolder) await rmdir(mount.request.dir).catch(() => {})
    throw error
  }
}

async function requestOf({ mount, options }: Options): Promise<{ request: MountRequest; isNewFolder: boolean } | undefined> {
  if (typeof mount !== 'string') {
    if (options) throw usage('-o requires --mount DIR')
    return undefined
  }
  // A call on a mount that waits for this daemon would wait too.
  if (isKept(resolve(mount))) return { request: { dir: resolve(mount), driver: 'kernel', options: options ?? [] }, isNewFolder: false }
  const dir = await canonicalDir(mount)
  return { request: { dir, driver: 'kernel', options: options ?? [] }, isNewFolder: await makeMountpoint(dir) }
}
