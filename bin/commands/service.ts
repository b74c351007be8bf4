import { userInfo } from 'node:os'
import { fileURLToPath } from 'node:url'
import { Option, type Command } from 'commander'
import { Client } from '../../lib/client/client.js'
import { within } from '../../lib/util/wait.js'
import { DISCOVERIES, logPath } from '../../lib/config.js'
import { fail } from '../../lib/errors.js'
import { findUnit, install, planInstall, uninstall, unitOfStore, type Installed, type Plan } from '../../lib/service/systemd/install.js'
import { canonicalDir } from '../../lib/service/mountpoint.js'
import { inherit, inheritedByUnit, offeredBy } from '../../lib/service/systemd/inherited.js'
import { Systemd, type Unit, type UnitState } from '../../lib/service/systemd/units.js'
import type { Scope } from '../../lib/service/systemd/unit-file.js'
import { parseSize } from '../amounts.js'
import { confirmCacheLimit } from '../history-loss.js'
import { cacheOption, parseCache } from '../cache-option.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { sealIfDue } from '../keyring-seal.js'
import { MountedDaemon } from '../mounted-daemon.js'
import { addNetworkOptions } from '../network-options.js'
import { formatBytes, write, writeJson, writeLine } from '../output.js'
import { addServedOptions, servedArguments, type ServedOptions } from '../served-options.js'
import { mountOption } from './serve.js'

const DFS = fileURLToPath(new URL('../dfs.js', import.meta.url))
/** A service that ends flushes first; one that begins may have much to read. */
const PATIENCE_MS = 30_000

interface Which extends GlobalOptions { user?: boolean; system?: boolean; name?: string }
interface InstallWords extends Which, ServedOptions {
  mount?: string | false
  options?: string[]
  cache?: string
  passphraseCredential?: string
  memoryMax?: string
  cpuWeight?: string
  ioWeight?: string
  nice?: string
  print?: boolean
}

export function define(command: Command): void {
  command.helpCommand(false)
    .description(`Runs the daemon as a systemd service, which starts at boot or login, restarts after a failure, and
shuts down cleanly. Each store has its own service. See docs/reference/service.md for details.`)
    .addHelpText('after', `
Examples:
  dfs service install                            a user service: runs while you are logged in
  dfs service install --mount ~/drive
  sudo dfs --store /srv/dfs service install      a system service: runs from boot to shutdown
  dfs service install --print
  dfs service status
  dfs service logs -f
  dfs service uninstall`)

  addServedOptions(addNetworkOptions(which(command.command('install'))))
    .summary('install the service, start it, and enable it for future boots')
    .description(`Writes a systemd unit for the store, then enables and starts it. Run it again to change the
options; the service restarts only if something has changed. A system service runs as the user who
owns the store.

If you have mounted the drive with \`dfs mount\`, the service takes over its mounts, servers and
network options. No program may be using the drive at that moment. If the service fails to start,
the drive is mounted again as it was.`)
    .option('--mount <dir>', 'keep the drive mounted on this folder while the service runs')
    .option('--no-mount', 'never mount the drive, and restrict a system service to its store (always the case on a storage device)')
    .addOption(mountOption())
    .addOption(cacheOption())
    .option('--passphrase-credential <file>', 'a file with the passphrase, encrypted by systemd-creds under the name "passphrase"')
    .option('--memory-max <size>', 'restart the service if it uses more memory than this, such as 512M')
    .option('--cpu-weight <n>', 'its share of CPU time under load, from 1 to 10000; other services have 100')
    .option('--io-weight <n>', 'its share of disk time under load, from 1 to 10000; other services have 100')
    .option('--nice <n>', 'its scheduling priority, from -20 (highest) to 19 (lowest)')
    .option('--print', 'print the unit without installing it')
    .action((_: unknown, own: Command) => run(own, (context) => doInstall(context, own.optsWithGlobals<InstallWords>())))

  which(command.command('uninstall')).summary('stop the service and remove it').description(`Stops the service, after saving pending writes and unmounting the drive, and removes its unit. The
store and your files are kept.`)
    .action(on(async (context, unit) => {
      await uninstall(unit)
      context.say(`Removed ${unit.path}. The store ${unit.store} is unchanged, and its daemon is no longer running.`)
    }))
  which(command.command('status')).summary('show the state of the service').description('Shows the state of the service according to systemd, and the status that the daemon reports.')
    .option('--json', 'print one JSON object')
    .action(on((_, unit, options) => status(unit, options.json ?? false)))
  which(command.command('logs')).summary('show the messages of the service').description(`Shows the messages of the service from the systemd journal. Recent messages are also in daemon.log
in the store.`)
    .option('-f, --follow', 'keep printing new messages')
    .option('-n, --lines <n>', 'number of recent lines to show', '50')
    .action(on(async (context, unit, { lines = '50', follow }) => {
      if (!/^\d{1,9}$/.test(lines)) throw usage(`--lines expects a number, not '${lines}'`)
      const code = await (await Systemd.reach(unit.scope, { toChange: false })).journal(unit.name, [`--lines=${lines}`, ...(follow ? ['--follow'] : ['--no-pager'])], context.signal)
      if (code !== 0 && !context.signal.aborted) throw fail('EACCES', `cannot read the systemd journal; use sudo journalctl, or see ${logPath(unit.store!)}, which lacks errors from before the store was opened`)
      return code
    }))
  for (const verb of ['start', 'restart'] as const) {
    which(command.command(verb)).summary(verb === 'start' ? 'start the service' : 'restart the service')
      .description(verb === 'start' ? 'Starts the service and waits until it is running.' : 'Restarts the service while the drive stays mounted. Unlike `dfs restart`, it does not wait for locks: programs that hold one get errors on that file.')
      .action(on(async (context, unit) => {
        const systemd = await Systemd.reach(unit.scope, { toChange: true })
        if (verb === 'restart' && unit.store) await leaveMounts(unit.store, (await systemd.state(unit.name)).pid)
        await systemd.start(unit.name, verb)
        tellState(context, unit, await systemd.settled(unit.name, PATIENCE_MS))
      }))
  }
  which(command.command('stop')).summary('stop the service until the next boot or login')
    .description('Stops the service, after saving pending writes and unmounting the drive. It starts again at the next boot or login.')
    .action(on(async (context, unit) => {
      await (await Systemd.reach(unit.scope, { toChange: true })).stop(unit.name)
      context.say(`Stopped ${unit.name}. It starts again at the next ${unit.scope === 'system' ? 'boot' : 'login'}, or when you run dfs service start.`)
    }))
}

/** The signal from systemd would make the daemon unmount. It still does if the daemon is frozen, or cannot keep its mounts. */
async function leaveMounts(store: string, pid: number | null): Promise<void> {
  const daemon = await Client.connectAny(store).catch(() => undefined)
  if (daemon?.pid === pid) await within(PATIENCE_MS, daemon.restart({ force: true }).catch(() => {}))
  await daemon?.close()
}

function which(command: Command): Command {
  return command
    .addOption(new Option('--user', 'use a service of your own user').conflicts('system'))
    .addOption(new Option('--system', 'use a system service (the default for root)').conflicts('user'))
    .option('--name <name>', 'name the service dfs-NAME (default: dfs, or a name derived from --store)')
}

function scopeOf({ user, system }: Which): Scope | undefined {
  return user ? 'user' : system ? 'system' : undefined
}

type Words = Which & { json?: boolean; follow?: boolean; lines?: string }

function on(work: (context: Context, unit: Unit, options: Words) => Promise<number | void>) {
  return (_: unknown, own: Command) => run(own, (context) => {
    const options = own.optsWithGlobals<Words>()
    const scope = scopeOf(options)
    return work(context, findUnit({ store: context.config.store, ...(options.name !== undefined && { name: options.name }), ...(scope && { scope }) }), options)
  })
}

async function doInstall(context: Context, options: InstallWords): Promise<void> {
  await confirmCacheLimit(context, parseCache(options.cache))
  if (options.options && typeof options.mount !== 'string') throw usage('-o requires --mount DIR')
  if (options.options) (await import('../../mount/options.js')).parseMountOptions(options.options)
  const number = (name: string, text: string | undefined) => {
    if (text !== undefined && !/^-?\d{1,9}$/.test(text)) throw usage(`${name} expects a number, not '${text}'`)
    return text === undefined ? undefined : Number(text)
  }
  const [cpuWeight, ioWeight, nice] = [number('--cpu-weight', options.cpuWeight), number('--io-weight', options.ioWeight), number('--nice', options.nice)]
  const { config } = context
  const predecessor = await MountedDaemon.find(context)
  const wish = typeof options.mount === 'string' ? { dir: await canonicalDir(options.mount), options: options.options ?? [] } : undefined
  const isDiscoveryChosen = Boolean(options.discovery ?? options.bootstrap ?? process.env.DFS_DISCOVERY) || config.network.discovery.join() !== DISCOVERIES.join()
  const offered = predecessor ? offeredBy(predecessor.setup, wish?.dir) : inheritedByUnit(unitOfStore(config.store)?.text ?? '')
  const inherited = inherit(offered, { mount: wish, neverMounts: options.mount === false, network: config.network, isDiscoveryChosen })
  const { mount = wish, ...network } = inherited
  const plan = await planInstall({
    config: { ...config, network: { ...config.network, ...network } }, inherited, scope: scopeOf(options) ?? (process.geteuid!() === 0 ? 'system' : 'user'), script: DFS,
    ...(options.name !== undefined && { name: options.name }),
    ...(mount && { mount }),
    servers: servedArguments(options, context.config),
    neverMounts: options.mount === false,
    ...(options.cache !== undefined && { cache: options.cache }),
    ...(options.passphraseCredential !== undefined && { encryptedPassphrase: options.passphraseCredential }),
    limits: {
      ...(options.memoryMax !== undefined && { memoryMaxBytes: parseSize('--memory-max', options.memoryMax) }),
      ...(cpuWeight !== undefined && { cpuWeight }), ...(ioWeight !== undefined && { ioWeight }), ...(nice !== undefined && { nice }),
    },
    passphrase: () => context.passphrase(),
  })
  if (options.print) return write(plan.text)
  await predecessor?.prepare(plan)
  tellInstalled(context, plan, await install(plan, predecessor))
  for (const { dir } of predecessor?.setup.mounts ?? []) {
    context.say(dir === plan.mount ? `The service has taken over the mount on ${dir}.` : `The drive stays mounted on ${dir} too, but only until the service stops.`)
  }
  await sealIfDue(context, { isJson: false })
}

function tellInstalled(context: Context, plan: Plan, { path, change, state, lingers, timeToEnd }: Installed): void {
  const whose = plan.scope === 'system' ? `system service, running as ${plan.user ?? 'root'}` : 'user service'
  context.say({ written: `Wrote ${path} (${whose}).`, replaced: `Replaced ${path} (${whose}).`, none: `${path} is already up to date (${whose}).` }[change])
  tellState(context, plan, state)
  if (plan.kind === 'shut') context.say(`The service does not mount the drive${plan.scope === 'system' ? ', and can only write to its store' : ''}.`)
  if (plan.usesKeyring) context.say('The service starts when you log in, as soon as your keyring is unlocked.')
  else if (!lingers) context.say(`The service runs only while you are logged in. To start it at boot instead, run: loginctl enable-linger ${userInfo().username}`)
  if (timeToEnd) context.say(`At logout and shutdown, systemd gives your services only ${timeToEnd} to stop. See docs/reference/service.md for how to allow more time.`)
}

/** Says how it does. SERVICE_FAILED if badly. */
function tellState(context: Context, { name }: { name: string }, state: UnitState): void {
  if (state.active === 'active') return context.say(`${name} is running (process ${state.pid}): ${state.status}.`)
  if (state.active === 'activating' && state.sub !== 'auto-restart') return context.say(`${name} is still starting. Run dfs service logs to see what it is waiting for.`)
  throw fail('SERVICE_FAILED', `${name} is not running (${state.active}: ${state.result}, exit code ${state.exitStatus}); run dfs service logs to see why`)
}

async function status(unit: Unit, asJson: boolean): Promise<void> {
  const state = await (await Systemd.reach(unit.scope, { toChange: false })).state(unit.name)
  const lingers = unit.scope === 'system' || Systemd.lingers()
  if (asJson) return writeJson({ name: unit.name, scope: unit.scope, path: unit.path, store: unit.store, lingers, ...state })
  const lines = [
    ['service', `${unit.name} (${unit.scope}), ${unit.path}`],
    ['store', unit.store ?? ''],
    ['state', `${state.active}${state.sub === state.active ? '' : ` (${state.sub})`}${state.since ? `, since ${state.since}` : ''}`],
    ...(state.status && state.active === 'active' ? [['status', state.status]] : []),
    ...(state.pid === null ? [] : [['process', `${state.pid}${state.memoryBytes === null ? '' : `, ${formatBytes(state.memoryBytes)} of memory`}`]]),
    ...(state.result === 'success' ? [] : [['result', `${state.result}, exit code ${state.exitStatus}`]]),
    ['restarts', String(state.restarts)],
    ['starts', `at ${unit.scope === 'system' || lingers ? 'boot' : 'login'} (${state.enabled})`],
  ]
  for (const [name, text] of lines) await writeLine(`${name!.padEnd(9)} ${text}`)
}
