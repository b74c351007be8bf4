import { rmdir } from 'node:fs/promises'
import { Option, type Command } from 'commander'
import { readSettings } from '../../lib/alerts/settings.js'
import { ALERTS_ARE_ON } from '../../lib/alerts/new-store.js'
import { Client } from '../../lib/client/client.js'
import { fail } from '../../lib/errors.js'
import type { MountRequest } from '../../lib/client/mounting.js'
import type { Reached } from '../../lib/service/launch.js'
import { canonicalDir, makeMountpoint } from '../../lib/service/mountpoint.js'
import { hidesText } from '../../lib/service/mounts.js'
import type { MountAnswer } from '../../lib/client/mounting.js'
import { autostartAdvice, startsByItself } from '../../lib/service/systemd/autostart.js'
import { wasMounted } from '../../mount/covered-folder.js'
import { refuseStore } from '../../mount/hidden.js'
import { mountOptionTable, parseMountOptions } from '../../mount/options.js'
import { isSeen } from '../../mount/place.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { refuseLatePassphrase, startDaemon, waitForForeground } from '../launch.js'
import { confirmCacheLimit } from '../history-loss.js'
import { leaving, tellOnlyHere } from '../leave.js'
import { cacheOption, parseCache } from '../cache-option.js'
import { requireMountSupport } from '../mount-checks.js'
import { explainMount } from '../mount-hints.js'
import { addNetworkOptions } from '../network-options.js'
import { writeJson } from '../output.js'
import { freeFolder, freeStore } from '../recover.js'
import { shellWord } from '../../lib/util/shell-word.js'
import { awaitRestart, isSupervisionOn } from '../supervision.js'
import { pathPastAutofs } from '../../mount/kernel/automount.js'
import { refuseVanishedStore, rememberStore } from '../known-stores.js'
import { sealOf } from '../../lib/keys/keyfile.js'
import { isOnDesktop, KEYRING_IS_NEXT } from '../new-store-seal.js'
import { sudoNotice } from '../sudo.js'

interface Options extends GlobalOptions { foreground?: boolean; supervise: boolean; options: string[]; driver: string; passphrase?: boolean; cache?: string; json?: boolean; fstab?: 'check' | 'create' }

export function define(command: Command): void {
  addNetworkOptions(command)
    .description(`Mounts the drive on the folder DIR, which is created if it is missing. If the store has no drive
yet, a new one is created. The command starts the daemon if necessary, and that daemon syncs with
your other devices until its last mount is unmounted. After \`dfs join\`, the first mount downloads
the drive's metadata, so one of the other devices must be online.

Files that are already in DIR are hidden while the drive is mounted, and the command lists them.
A mount left behind by a crashed daemon is replaced. If the drive is already mounted on DIR with
the given options, the command succeeds and changes nothing.

If a daemon in the background crashes, is killed or freezes, it is restarted with its servers,
and programs carry on in the same mounts.`)
    .addOption(cacheOption())
    .option('-f, --foreground', 'stay in the foreground; press Ctrl-C to unmount')
    .option('--no-supervise', 'if this command starts the daemon, do not restart it after a crash or a freeze')
    .addOption(new Option('-o, --options <options>', 'comma-separated mount options (listed below)').argParser((value, all: string[]) => [...all, ...value.split(',').filter(Boolean)]).default([], 'none'))
    .addOption(new Option('--driver <driver>', 'the FUSE driver to use').choices(['kernel', 'fuse-native']).default('kernel'))
    .option('--passphrase', 'if a new drive is created, ask for a passphrase to encrypt its key')
    .option('--json', 'print one JSON object')
    .addOption(new Option('--fstab <mode>', 'set for calls from mount(8)').choices(['check', 'create']).hideHelp())
    .addHelpText('after', () => `
Mount options:
${mountOptionTable.map(({ name, meaning, default: standard }) => `  ${name.padEnd(14)} ${meaning} (default: ${standard})`).join('\n')}
  remount        change ro, suid, dev or exec on an existing mount (root only)

Examples:
  dfs mount ~/drive
  dfs mount -o ro,noexec ~/drive
  sudo dfs mount -o remount,rw /mnt/dfs
  dfs mount --peer 192.168.1.5:4977 ~/drive
  dfs --store ~/.dfs-work mount -f ~/work`)
    .action((dir: string, options: Options) => run(command, (context) => mount(command, context, dir, options), { onInterrupt: 'command' }))
}

async function mount(command: Command, context: Context, path: string, options: Options): Promise<number | void> {
  requireMountSupport(options.driver)
  if (options.options.includes('remount')) {
    const { remount } = await import('../../mount/kernel/remount.js')
    const changes = options.options.filter((option) => option !== 'remount')
    await remount(path, changes)
    return context.say(changes.length > 0 ? `Remounted ${path} with ${changes.join(', ')}.` : `Remounted ${path} with no changes.`)
  }
  if (options.fstab === 'check' && context.config.keyFile === undefined) await refuseVanishedStore(context.config.store)
  await awaitRestart(context.config.store)
  await freeFolder(path)
  const isDriverMeant = command.getOptionValueSource('driver') === 'cli'
  const request: MountRequest = { dir: await canonicalDir(path), driver: options.driver, options: options.options, ...(isDriverMeant && { isDriverMeant }) }
  const foreground = options.foreground ?? false
  // Before a folder or a drive is made for nothing.
  await refuseStore(request.dir, context.config.store)
  if (options.passphrase) await refuseLatePassphrase(context.config.store)
  await freeStore(context.config.store)
  await confirmCacheLimit(context, parseCache(options.cache))
  if (!options.supervise) process.env.DFS_SUPERVISE = 'off'
  const isSupervised = isSupervisionOn() && !foreground
  request.via = await pathPastAutofs(request.dir)
  const isNewFolder = await makeMountpoint(request.dir)
  const isFirst = process.platform === 'linux' && !wasMounted(context.config.store)
  context.isUnattended = options.fstab !== undefined
  let reached: Reached
  try {
    reached = await startDaemon(context, options, { create: true, lifetime: 'while-mounted', mount: request, foreground, isSupervised, wantsPassphrase: options.passphrase ?? false, cache: parseCache(options.cache) })
  } catch (error) {
    if (isNewFolder) await rmdir(request.dir).catch(() => {})
    throw error
  }
  const answer = await look(context, request, reached)
  const created = reached.state === 'started' && reached.created
  if (created) await rememberStore(context.config.store)
  if (created && options.fstab) context.notice(`created a new, empty drive in ${context.config.store}; run dfs key and keep a copy of the key, or unmount it and check the path if you expected an existing drive`)
  await tell(context, request, answer, { created, json: options.json ?? false })
  if (isFirst && !options.json && !options.fstab && !startsByItself(context.config.store, [request.dir])) context.say(autostartAdvice(request.dir))
  if (!created && !options.fstab && isOnDesktop(context.config)) await (await import('../keyring-seal.js')).sealIfDue(context, { isJson: options.json ?? false })
  const sudo = options.fstab ? undefined : sudoNotice(context.config, request.dir, created)
  if (sudo) context.notice(sudo)
  if (answer.already && !options.json && (options.cache !== undefined || options.peer?.length)) context.say('The new settings have been applied.')
  if (!foreground) return reached.state === 'running' ? reached.client.close() : undefined
  if (reached.state === 'started') return waitForForeground(context, reached.child)
  return waitForUnmount(context, reached.client, request.dir)
}

/** What the mount is like; it must be one that we see, too. */
async function look(context: Context, request: MountRequest, reached: Reached): Promise<MountAnswer> {
  const { dir } = request
  const already = reached.state === 'running' && reached.answer?.already === true
  // A daemon that was just started is asked once more: its first answer says only that it runs.
  const answer = reached.state === 'running' ? reached.answer : await context.daemon().then((client) => client?.mount(request))
  if (process.platform === 'linux' && !(await isSeen(dir, answer?.device))) {
    const client = await context.daemon()
    if (client && !already) await client.unmount(dir, { waitMs: 0 })
    throw fail('MOUNT_FAILED', `the daemon${client ? ` (process ${client.pid})` : ''} mounted the drive on ${dir}, but the mount is not visible here: the daemon runs in a separate mount namespace (a container or a service); run dfs stop, then mount again`)
  }
  return { dir, ...answer, already }
}

/** More than there are: it may be meant so, and no sync succeeds until there are. */
async function warnOfAcks(context: Context, options: string[]): Promise<void> {
  const { acks, timeout } = parseMountOptions(options)
  if (acks === 0) return
  const daemon = await context.daemon()
  if (!daemon) return
  const [devices, { placement }] = await Promise.all([daemon.devices(), daemon.status()])
  const others = devices.filter((d) => !d.isThisDevice && d.role !== 'guest').length
  if (others < acks) context.notice(`with acks=${acks}, fsync waits for ${acks} other ${acks === 1 ? 'device' : 'devices'}, but the drive has ${others}; it will fail after ${timeout} s until more devices join`)
  else if (placement && placement.wanted <= acks) {
    context.notice(`with acks=${acks}, fsync waits for ${acks} other ${acks === 1 ? 'device' : 'devices'}, but replication is ${placement.wanted}, so it fails after ${timeout} s whenever this device holds one of the copies; lower acks or raise replication`)
  }
}

async function tell(context: Context, { dir, options, ...request }: MountRequest, { already, hidden, driver = request.driver }: MountAnswer, { created, json }: { created: boolean; json: boolean }): Promise<void> {
  const { store } = context.config
  if (hidden && !already) context.notice(hidesText(dir, hidden))
  if (json) {
    if (!already) await warnOfAcks(context, options)
    return writeJson({ dir, driver, store, created, already, ...(hidden && { hidden }) })
  }
  if (created) context.say(`Created a new drive in ${store}.`)
  context.say(already ? `The drive is already mounted on ${dir}.` : `Mounted on ${dir}.`)
  if (created) context.say(`To unmount it, run \`dfs unmount ${shellWord(Buffer.from(dir))}\`.`)
  if (!already) await explainMount(context, { dir, hidden })
  if (!already) await warnOfAcks(context, options)
  if (!already && (process.env.WAYLAND_DISPLAY || process.env.DISPLAY) && Object.keys(readSettings(store)).length === 0) {
    context.say('To be notified of conflicts and other problems, run `dfs alerts desktop on`.')
  }
  if (!created) return
  if (readSettings(store).desktop) context.say(ALERTS_ARE_ON)
  context.say('')
  context.say('Run `dfs key` to see the key of the drive, and keep a copy in a safe place.')
  context.say('Anyone who has the key can read and change all your files.')
  if ((await sealOf(`${store}/keys`)).awaitsKeyring) context.say(KEYRING_IS_NEXT)
  context.say('To add a device, run `dfs invite`.')
}

/** The daemon was there before us and stays after us. */
async function waitForUnmount(context: Context, client: Client, dir: string): Promise<void> {
  const interrupted = new Promise<true>((resolve) => context.signal.addEventListener('abort', () => resolve(true)))
  const over = client.unmounted(dir).then(() => false, () => false)
  try {
    if (!(await Promise.race([interrupted, over]))) return
    const { onlyHere } = await leaving(context, {}, (leave) => client.unmount(dir, leave))
    tellOnlyHere(context, onlyHere)
  } finally {
    await client.close()
  }
  throw fail('EINTR', 'interrupted')
}
