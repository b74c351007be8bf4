/** Makes the daemon of a store a service of systemd's, and takes that back. */
import { existsSync, realpathSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Client } from '../../client/client.js'
import { DISCOVERIES, type Config } from '../../config.js'
import { fail } from '../../errors.js'
import { isKeyFileSealed, openKeyFile, sealOf } from '../../keys/keyfile.js'
import { POOL_THREADS, storeMissing } from '../launch.js'
import { nameOfUser, removeUnit, Systemd, unitsIn, writeUnit, type Unit, type UnitState } from './units.js'
import { canonicalDir } from '../mountpoint.js'
import { unmarkOff } from '../servers-off.js'
import type { Inherited } from './inherited.js'
import { requireKeyringInService } from './keyring-start.js'
import { takeOver, type Predecessor } from './takeover.js'
import { programWords } from './program-words.js'
import { STOP_MS, unitName, unitText, type Limits, type Passphrase, type Scope } from './unit-file.js'

export interface InstallOptions {
  config: Config
  scope: Scope
  /** Chosen by the user. */
  name?: string
  /** The script of the command line. */
  script: string
  mount?: { dir: string; options: readonly string[] }
  /** Nothing is ever mounted, so that the service can be shut in. */
  neverMounts: boolean
  /** As it was given. */
  cache?: string
  /** The arguments of `dfs serve` that start HTTP, S3 and WebDAV servers. */
  servers?: readonly string[]
  /** A file of systemd-creds(1). */
  encryptedPassphrase?: string
  limits: Limits
  /** The parts of `mount` and `config` that come from the daemon that the service has replaced. */
  inherited?: Inherited
  /** Of the drive. */
  passphrase: () => Promise<Buffer>
}

export interface Plan {
  scope: Scope
  store: string
  name: string
  text: string
  /** Whom it runs as, where that is not who installs it. */
  user: string | undefined
  kind: 'open' | 'shut'
  mount: string | undefined
  usesKeyring: boolean
}

/**
 * The unit. Checks all that can be checked without systemd: the store and its passphrase are there and fit.
 * STORE_MISSING, PASSPHRASE_NEEDED, PASSPHRASE_WRONG, USAGE.
 */
export async function planInstall(options: InstallOptions): Promise<Plan> {
  const { scope, limits } = options
  let { config } = options
  checkLimits(limits, scope)
  const isDefault = config.storeFrom === 'default'
  const keys = join(config.store, 'keys')
  if (!existsSync(keys)) throw storeMissing(config.store)
  const store = realpathSync(config.store)
  const { keyring } = await sealOf(keys)
  if (keyring !== undefined) {
    await requireKeyringInService(keyring, scope)
    // What opens the store for this command may be the drive's key, which must not reach the unit.
    config = { ...config, passphraseCommand: '' }
  }
  const passphrase = keyring === undefined ? await passphraseOf(options, keys) : undefined
  // What only stores can not be mounted. An encrypted passphrase is systemd's to open.
  const stores = !passphrase?.isEncrypted && (await openKeyFile(keys, { passphrase: options.passphrase })).keys.kind === 'storage'
  if (stores && options.mount) throw fail('KEY_KIND', 'this is a storage device, which cannot mount the drive; install the service without --mount')
  const kind = stores || options.neverMounts ? 'shut' : 'open'
  const owner = statSync(store).uid
  if (scope === 'user' && owner !== process.geteuid!()) throw fail('EACCES', `the store ${store} belongs to a different user; install the service as ${await nameOfUser(owner)}`)
  const user = scope === 'system' && owner !== 0 ? await nameOfUser(owner) : undefined
  const mount = options.mount && (await canonicalDir(options.mount.dir))
  const program = programWords(options.script)
  const text = unitText({
    scope, store, kind, limits, ...(options.inherited && { inherited: options.inherited }),
    command: [...program.daemon, `--store=${store}`, 'serve', '--no-fork', ...serveArguments(options, mount, kind), ...options.servers ?? []],
    afterStop: [...program.command, `--store=${store}`, 'alerts', 'service-ended'],
    environment: {
      UV_THREADPOOL_SIZE: POOL_THREADS,
      ...(scope === 'user' && passphrase && { DFS_PASSPHRASE_FILE: passphrase.file }),
      ...(!passphrase && config.passphraseCommand && { DFS_PASSPHRASE_COMMAND: config.passphraseCommand }),
      // The command was checked with this PATH. A system service may belong to another user.
      ...(!passphrase && config.passphraseCommand && scope === 'user' && process.env['PATH'] && { PATH: process.env['PATH'] }),
      ...(config.network.host !== undefined && { NODE_HOST: config.network.host }),
    },
    ...(user !== undefined && { user }),
    ...(mount !== undefined && { mount }),
    ...(scope === 'system' && passphrase && { passphrase }),
  })
  return { scope, store, name: unitName({ store, isDefault, ...(options.name !== undefined && { chosen: options.name }) }), text, user, kind, mount, usesKeyring: keyring !== undefined }
}

/** What the environment and a `.env` file say here does not reach a service: it is written out. */
function serveArguments({ config, mount: wish, cache }: InstallOptions, mount: string | undefined, kind: Plan['kind']): string[] {
  const { peers, port, bootstrap, discovery } = config.network
  return [
    ...(mount !== undefined ? [`--mount=${mount}`] : kind === 'shut' ? ['--no-mount'] : []),
    ...(wish && wish.options.length > 0 ? [`--options=${wish.options.join(',')}`] : []),
    ...peers.map((peer) => `--peer=${peer}`),
    ...(port !== undefined ? [`--port=${port}`] : []),
    ...(discovery.join() !== DISCOVERIES.join() ? [`--discovery=${discovery.join(',') || 'none'}`] : []),
    ...(bootstrap && discovery.includes('dht') ? [`--bootstrap=${bootstrap.join(',')}`] : []),
    ...(cache !== undefined ? [`--cache=${cache}`] : []),
  ]
}

async function passphraseOf({ config, scope, encryptedPassphrase }: InstallOptions, keys: string): Promise<Passphrase | undefined> {
  const { passphraseFile } = config
  if (!(await isKeyFileSealed(keys))) {
    if (encryptedPassphrase !== undefined) throw fail('USAGE', 'this store has no passphrase; leave out --passphrase-credential')
    return undefined
  }
  if (encryptedPassphrase !== undefined) {
    if (scope === 'user') throw fail('USAGE', '--passphrase-credential works only for a system service; use --passphrase-file FILE')
    const file = resolve(encryptedPassphrase)
    if (!existsSync(file)) throw fail('PASSPHRASE_NEEDED', `${file} does not exist; create it with systemd-creds encrypt --name=passphrase - ${file}`)
    return { file, isEncrypted: true }
  }
  if (config.passphraseCommand !== undefined) return undefined
  if (passphraseFile === undefined || passphraseFile === '-') {
    throw fail('PASSPHRASE_NEEDED', `the drive has a passphrase, and a service cannot prompt for it; save it in a file that only you can read (chmod 600) and use --passphrase-file FILE, or read it from a keyring with --passphrase-command${scope === 'system' ? ', or encrypt it with systemd-creds and use --passphrase-credential FILE' : ''}`)
  }
  return { file: passphraseFile, isEncrypted: false }
}

/** Node and its libraries alone take 60 MiB, and an index wants its cache. */
const MIN_MEMORY_BYTES = 128 * 2 ** 20

function checkLimits({ memoryMaxBytes, cpuWeight, ioWeight, nice }: Limits, scope: Scope): void {
  const within = (name: string, value: number | undefined, least: number, most: number) => {
    if (value !== undefined && !(Number.isInteger(value) && value >= least && value <= most)) throw fail('USAGE', `${name} expects a number from ${least} to ${most}`)
  }
  if (memoryMaxBytes !== undefined && memoryMaxBytes < MIN_MEMORY_BYTES) throw fail('USAGE', '--memory-max must be at least 128M, or the daemon would be killed repeatedly')
  within('--cpu-weight', cpuWeight, 1, 10_000)
  within('--io-weight', ioWeight, 1, 10_000)
  within('--nice', nice, scope === 'user' ? 0 : -20, 19)
}

/** `timeToEnd`: how long it has at logout and shutdown, where that is less than its unit gives it. */
export type Installed = { path: string; change: 'written' | 'replaced' | 'none'; state: UnitState; lingers: boolean; timeToEnd: string | undefined }

/** With everything that it waits for a unit is ready in less than this, or it is told what it waits for. */
const PATIENCE_MS = 30_000

/** Writes the unit, and has it run now and from each boot on. Nothing is changed if it runs like that already. It replaces `predecessor`, and refuses any other daemon. */
export async function install({ scope, store, name, text }: Plan, predecessor?: Predecessor): Promise<Installed> {
  const systemd = await Systemd.reach(scope, { toChange: true })
  const units = [...unitsIn('user'), ...unitsIn('system')]
  const other = units.find((u) => u.store === store && (u.scope !== scope || u.name !== name))
  if (other) throw fail('USAGE', `the store ${store} already has the service ${other.name} (${other.path}); remove it first with dfs service uninstall --${other.scope} --name ${other.name}`)
  const present = units.find((u) => u.scope === scope && u.name === name)
  if (present && present.store !== store) throw fail('USAGE', `${present.path} already exists and ${present.store === undefined ? 'was not written by dfs' : `belongs to the store ${present.store}`}; choose a different --name`)
  const before = await systemd.state(name)
  const client = await Client.connectAny(store).catch(() => undefined)
  await client?.close()
  if (client && client.pid !== before.pid && client.pid !== predecessor?.pid) throw fail('STORE_LOCKED', `a daemon for ${store} is already running outside this service (process ${client.pid}); run dfs stop, then install the service again`)
  const change = !present ? 'written' : present.text !== text ? 'replaced' : 'none'
  const installed = async (path: string, state: UnitState): Promise<Installed> => ({ path, change, state, lingers: scope === 'system' || Systemd.lingers(), timeToEnd: scope === 'system' ? undefined : await Systemd.timeToEnd(STOP_MS) })
  if (predecessor) {
    const { path, state } = await takeOver(systemd, { name, store, text, present, before }, predecessor)
    return installed(path, state)
  }
  const path = change === 'none' ? present!.path : writeUnit(scope, name, text)
  await systemd.reload()
  await systemd.enable(name)
  const wasTurnedOff = unmarkOff(store)
  if (before.active !== 'active' || change !== 'none' || wasTurnedOff) await systemd.start(name, before.active === 'inactive' || before.active === 'failed' ? 'start' : 'restart')
  return installed(path, await systemd.settled(name, PATIENCE_MS))
}

/** Ends the service, which flushes, and removes its unit. What the user has put beside it (drop-ins) stays. */
export async function uninstall(unit: Unit): Promise<void> {
  const systemd = await Systemd.reach(unit.scope, { toChange: true })
  await systemd.disableNow(unit.name)
  removeUnit(unit)
  await systemd.reload()
  await systemd.forget(unit.name)
}

/** The service of the store, or of that name. SERVICE_MISSING, naming those that there are. */
export function findUnit({ store, name, scope }: { store: string; name?: string; scope?: Scope }): Unit {
  const all = (scope ? [scope] : process.geteuid!() === 0 ? ['system', 'user'] as const : ['user', 'system'] as const).flatMap(unitsHere)
  const own = existsSync(store) ? realpathSync(store) : store
  const found = all.find((u) => (name === undefined ? u.store === own : u.name === name || u.name === `dfs-${name}`))
  if (found) return found
  const others = all.map((u) => `${u.name} (${u.store})`).join(', ')
  throw fail('SERVICE_MISSING', `there is no service ${name === undefined ? `for the store ${own}` : `named ${name}`}; ${others ? `use --name or --store to choose one of these: ${others}` : 'create one with dfs service install'}`)
}

/** The service of a store, if it has one. */
export function unitOfStore(store: string): Unit | undefined {
  const own = existsSync(store) ? realpathSync(store) : store
  return (['user', 'system'] as const).flatMap(unitsHere).find((u) => u.store === own)
}

function unitsHere(scope: Scope): Unit[] {
  return unitsIn(scope).filter((u) => u.store !== undefined)
}
