/**
 * Where things are: the store, its socket and log, and the few settings that
 * come from the environment. Options beat the environment, the environment
 * beats a `.env` file in the current directory, and that beats the default.
 */
import { existsSync, lstatSync } from 'node:fs'
import { isIP } from 'node:net'
import { homedir } from 'node:os'
import { isAbsolute, join, resolve } from 'node:path'
import { cleanVariable, likely, parseEnvLines, readEnvText, type EnvLines } from './config/env-file.js'
import { fail } from './errors.js'
import { formatAddress, parseAddress } from './swarm/net/address.js'
import { leadsIntoDrive, settingPath } from './util/in-drive.js'
import { orElse } from './util/processes.js'
import { isFromDeadMount } from './util/system-errors.js'

/** The credential by which systemd hands over a passphrase. */
export const PASSPHRASE_CREDENTIAL = 'passphrase'
/** Only these are taken from a `.env` file: the rest of it belongs to other programs. */
const VARIABLES = ['DFS_STORE', 'DFS_PASSPHRASE_FILE', 'DFS_BOOTSTRAP', 'DFS_DISCOVERY', 'NODE_ID', 'NODE_PORT', 'REPLICATION_FACTOR', 'HTTP_PORT', 'NODE_HOST', 'DFS_PEERS', 'DFS_KEY_FILE', 'DFS_TLS'] as const
/** These from the environment alone: a `.env` file may be somebody else's, and a passphrase is never taken from either. */
const NOT_FROM_FILE: Record<string, string> = {
  DFS_NODE: 'it can only be set in the environment', DFS_TOKEN: 'it can only be set in the environment',
  DFS_ETCD: 'it can only be set in the environment', DFS_PASSPHRASE_COMMAND: 'it can only be set in the environment',
  DFS_PASSPHRASE: 'other programs could read it; put the passphrase in a file and set DFS_PASSPHRASE_FILE',
}
/** The store of a folder whose `.env` names a node. */
const FOLDER_STORE = '.dfs'

type EnvFile = Partial<Record<(typeof VARIABLES)[number], string>>

export interface Config {
  /** Absolute path of the store directory, which need not exist. */
  store: string
  storeFrom: 'option' | 'environment' | '.env' | 'default'
  /** The folder in which `.env` was looked for. */
  folder: string
  /** The node of another machine, whose drive is meant instead of the store's; and what lets in there. */
  node?: { url: string; token?: string; fingerprint?: string; from: 'option' | 'environment' }
  /** NODE_ID and NODE_PORT are set: `dfs serve` makes or joins the drive if there is none, and serves HTTP on that port. */
  isNode: boolean
  /** The `.env` here names a node, and yet the default store is used, since that was there before. */
  isDefaultKept: boolean
  /** DFS_KEY_FILE: absolute path of a file with the key of the drive that a node joins. */
  keyFile?: string
  /** Absolute path, or '-' for standard input. */
  passphraseFile?: string
  /** A shell command that prints the passphrase. Never set together with `passphraseFile`. */
  passphraseCommand?: string
  /** NODE_ID: what this device is called in a drive that it makes; the host's name where absent. */
  deviceName?: string
  /** REPLICATION_FACTOR: copies of each chunk in a drive that is made here. */
  replication?: string
  /** HTTP_PORT: a port, or HOST:PORT. */
  http?: string
  /** DFS_TLS: `off` stands for --no-tls. */
  tls?: string
  network: NetworkConfig
  /** For people: settings that seem to be meant for dfs, and are not obeyed. */
  notices: string[]
}

/** How this device meets the others of its drive. What the store remembers (addresses, the last port) is not here. */
export interface NetworkConfig {
  /** 'HOST:PORT' of devices, given now. */
  peers: string[]
  /** Where to listen for TCP. Absent: where it listened last, or anywhere. */
  port?: number
  /** The address to listen on. Absent: all. */
  host?: string
  /** 'HOST:PORT' of the nodes of a private DHT. Absent: the public one. */
  bootstrap?: string[]
  /** Where to look for devices whose address is not known. */
  discovery: Discovery[]
}

/** 'dht-server' comes only together with 'dht'. */
export type Discovery = 'dht' | 'lan' | 'dht-server'
export const DISCOVERIES: readonly ('dht' | 'lan')[] = ['dht', 'lan']

export interface ConfigOptions {
  store?: string
  node?: string
  passphraseFile?: string
  passphraseCommand?: string
  peer?: string[]
  port?: string
  bootstrap?: string
  discovery?: string
}

export interface ConfigSources {
  options?: ConfigOptions
  env?: NodeJS.ProcessEnv
  cwd?: string
}

/** Throws USAGE if a given path is empty, an address or a port is none, or a `.env` file is there but cannot be read. */
export function loadConfig({ options = {}, env = process.env, cwd = process.cwd() }: ConfigSources = {}): Config {
  const { entries, notices } = readEnvFile(join(cwd, '.env'), env)
  const fromFile = (name: (typeof VARIABLES)[number]): string | undefined => {
    const entry = entries.get(name)
    if (entry?.problem !== undefined) throw fail('USAGE', `${name} in ${join(cwd, '.env')}, ${entry.problem}`)
    return entry?.value
  }
  const file: EnvFile = { get NODE_ID() { return fromFile('NODE_ID') }, get NODE_PORT() { return fromFile('NODE_PORT') }, get DFS_KEY_FILE() { return fromFile('DFS_KEY_FILE') } }
  const pick = (option: string | undefined, name: (typeof VARIABLES)[number]) => {
    if (option !== undefined) return { value: option, from: 'option' as const }
    // An empty variable counts as unset, as the XDG specification asks of its own.
    const variable = env[name] && cleanVariable(env[name])
    if (variable) return { value: variable, from: 'environment' as const }
    const value = fromFile(name)
    if (value) return { value, from: '.env' as const }
    return undefined
  }
  const store = pick(options.store, 'DFS_STORE')
  if (store?.value === '') throw fail('USAGE', '--store requires a folder, but its value is empty')
  const passphrase = pick(options.passphraseFile, 'DFS_PASSPHRASE_FILE')
  if (passphrase?.value === '') throw fail('USAGE', '--passphrase-file requires a file name, but its value is empty')
  const passphraseCommand = passphraseCommandIn(options, env, passphrase?.from)
  const node = nodeIn(options, env)
  const deviceName = pick(undefined, 'NODE_ID')
  const replication = pick(undefined, 'REPLICATION_FACTOR')
  const http = pick(undefined, 'HTTP_PORT')
  const tls = pick(undefined, 'DFS_TLS')
  const port = pick(options.port, 'NODE_PORT')
  const host = pick(undefined, 'NODE_HOST')
  const peers = pick(undefined, 'DFS_PEERS')
  const keyFile = pick(undefined, 'DFS_KEY_FILE')
  const folderStore = store ? undefined : storeOfFolder(file, cwd, env)
  const bootstrap = pick(options.bootstrap, 'DFS_BOOTSTRAP')
  const discovery = pick(options.discovery, 'DFS_DISCOVERY')
  const ways = discovery ? discoveryIn(discovery.value, discovery.from === 'option' ? '--discovery' : 'DFS_DISCOVERY') : [...DISCOVERIES]
  if (options.bootstrap !== undefined && !ways.includes('dht')) throw fail('USAGE', '--bootstrap has no effect while DHT discovery is off; add --discovery dht')
  return {
    store: store ? storeAt(store.value, store.from === '.env' ? entries.get('DFS_STORE')!.literal : store.from === 'environment' ? env.DFS_STORE! : store.value, cwd, env) : folderStore ?? defaultStore(env),
    storeFrom: store?.from ?? (folderStore ? '.env' : 'default'),
    folder: cwd,
    isNode: deviceName !== undefined && Number(pick(undefined, 'NODE_PORT')?.value) > 0,
    isDefaultKept: !store && !folderStore && namesNode(file),
    ...(keyFile && { keyFile: settingPath('DFS_KEY_FILE', expandHome(keyFile.value, env), cwd) }),
    ...(node && { node }),
    ...(passphraseCommand ? { passphraseCommand } : passphrase ? { passphraseFile: passphrase.value === '-' ? '-' : passphrase.from === 'option' ? resolve(cwd, expandHome(passphrase.value, env)) : settingPath('DFS_PASSPHRASE_FILE', expandHome(passphrase.value, env), cwd) } : credential(env)),
    ...(deviceName && { deviceName: deviceName.value }),
    ...(replication && { replication: replication.value }),
    ...(http && { http: http.value }),
    ...(tls && { tls: tls.value }),
    network: {
      peers: [...(options.peer ?? []).map((address) => addressIn(address, '--peer')), ...listIn(peers?.value ?? '').map((address) => addressIn(address, 'DFS_PEERS'))],
      ...(host && { host: hostIn(host.value) }),
      ...(port && { port: portIn(port.value, port.from === 'option' ? '--port' : 'NODE_PORT') }),
      ...(bootstrap && { bootstrap: listIn(bootstrap.value).map((address) => addressIn(address, bootstrap.from === 'option' ? '--bootstrap' : 'DFS_BOOTSTRAP')) }),
      discovery: ways,
    },
    notices: [...notices.map((notice) => `${join(cwd, '.env')}: ${notice}`), ...mistyped(env)],
  }
}

/** Throws USAGE if the store is in a drive, unless an option names it. A store has settings, such as the alert command. */
export function refuseStoreInDrive({ store, storeFrom }: Pick<Config, 'store' | 'storeFrom'>): void {
  if (storeFrom !== 'option' && leadsIntoDrive(store)) throw fail('USAGE', `the store ${store} is in a drive, where other devices could change it; choose a store with --store`)
}

/** Never from a `.env` file: that of a folder of somebody else would have the token sent to where it says. */
function nodeIn({ node, store }: ConfigOptions, { DFS_NODE, DFS_TOKEN, DFS_FINGERPRINT }: NodeJS.ProcessEnv): Config['node'] {
  if (node === '') throw fail('USAGE', '--node requires a URL such as http://HOST:PORT, but its value is empty')
  if (node !== undefined && store !== undefined) throw fail('USAGE', 'use either --node or --store, not both')
  const url = node ?? (store === undefined ? DFS_NODE : undefined)
  return url ? { url, ...(DFS_TOKEN && { token: DFS_TOKEN }), ...(DFS_FINGERPRINT && { fingerprint: DFS_FINGERPRINT }), from: node === undefined ? 'environment' : 'option' } : undefined
}

/** An option overrides a variable, whether it gives a file or a command. */
function passphraseCommandIn({ passphraseCommand: option }: ConfigOptions, env: NodeJS.ProcessEnv, fileFrom: string | undefined): string | undefined {
  if (option === '') throw fail('USAGE', '--passphrase-command requires a command, but its value is empty')
  if (option !== undefined && fileFrom === 'option') throw fail('USAGE', 'use either --passphrase-file or --passphrase-command, not both')
  if (option !== undefined || fileFrom === 'option') return option
  if (env.DFS_PASSPHRASE_COMMAND && fileFrom === 'environment') throw fail('USAGE', 'set either DFS_PASSPHRASE_FILE or DFS_PASSPHRASE_COMMAND, not both')
  return env.DFS_PASSPHRASE_COMMAND
}

function namesNode({ NODE_ID, NODE_PORT }: EnvFile): boolean { return Boolean(NODE_ID && NODE_PORT) }

/**
 * A folder whose `.env` names a node has its own store. Such a file has long been good for a drive in the default store as well: who has
 * that keeps it, unless the file names a key, or the folder has its store already.
 */
function storeOfFolder(file: EnvFile, cwd: string, env: NodeJS.ProcessEnv): string | undefined {
  if (!namesNode(file)) return undefined
  const own = resolve(cwd, FOLDER_STORE)
  return file.DFS_KEY_FILE || existsSync(join(own, 'keys')) || !existsSync(join(defaultStore(env), 'keys')) ? own : undefined
}

function hostIn(text: string): string {
  if (isIP(text) === 0) throw fail('USAGE', `NODE_HOST expects an IP address of this machine, such as 127.0.0.1, not '${text}'`)
  return text
}

function listIn(text: string): string[] {
  return text.split(/[,;\s]+/).filter(Boolean)
}

function addressIn(text: string, name: string): string {
  try {
    // As copied from a browser, or from what a program prints.
    return formatAddress(parseAddress(text.trim().replace(/^[a-z]+:\/\//i, '').replace(/\/+$/, '')))
  } catch {
    throw fail('USAGE', `${name} expects HOST:PORT (IPv6 as [ADDRESS]:PORT), not '${text}'`)
  }
}

function portIn(text: string, name: string): number {
  const digits = text.trim().replace(/^:/, '')
  const port = Number(digits)
  if (!/^\d{1,5}$/.test(digits) || port > 65535) throw fail('USAGE', `${name} expects a port from 1 to 65535, or 0 for any free port, not '${text}'`)
  return port
}

function discoveryIn(text: string, name: string): Discovery[] {
  const given = listIn(text.toLowerCase())
  const words = given.map((word) => (word === 'dht-server' ? 'dht' : word))
  if (words.length === 1 && (words[0] === 'none' || words[0] === 'off')) return []
  if (words.length === 0 || !words.every((word): word is Discovery => (DISCOVERIES as readonly string[]).includes(word))) {
    throw fail('USAGE', `${name} expects dht, lan, dht,lan or none, not '${text}'`)
  }
  return [...DISCOVERIES.filter((d) => words.includes(d)), ...(given.includes('dht-server') ? ['dht-server' as const] : [])]
}

/** A passphrase that the service manager hands over: systemd.exec(5), LoadCredential=. */
function credential(env: NodeJS.ProcessEnv): Pick<Config, 'passphraseFile'> {
  const dir = env.CREDENTIALS_DIRECTORY
  const file = dir && isAbsolute(dir) ? join(dir, PASSPHRASE_CREDENTIAL) : undefined
  return file && existsSync(file) ? { passphraseFile: file } : {}
}

/** XDG Base Directory specification: a relative XDG_DATA_HOME is invalid and ignored. */
export function defaultStore(env: NodeJS.ProcessEnv): string {
  const data = env.XDG_DATA_HOME
  return data && isAbsolute(data) ? join(data, 'dfs') : join(env.HOME || homedir(), '.local', 'share', 'dfs')
}

/** A shell does not expand ~ inside a `.env` file, nor after `--store=`; and $HOME not in single quotes. */
export function expandHome(path: string, env: NodeJS.ProcessEnv = process.env): string {
  return path.replace(/^(?:~|\$HOME|\$\{HOME\})(?=\/|$)/, () => env.HOME || homedir())
}

/** A drive that commit c1b247c made in a folder of the very text, as '$HOME/drive', stays in use there. */
function storeAt(value: string, literal: string, cwd: string, env: NodeJS.ProcessEnv): string {
  const store = resolve(cwd, expandHome(value, env))
  const former = resolve(cwd, literal)
  return former !== store && !existsSync(join(store, 'keys')) && existsSync(join(former, 'keys')) ? former : store
}

function readEnvFile(path: string, env: NodeJS.ProcessEnv): EnvLines {
  if (leadsIntoDrive(path)) return { entries: new Map(), notices: orElse(false, () => !lstatSync(path).isDirectory()) ? ['ignored because it is in a drive, where other devices could change it'] : [] }
  let text: string | undefined
  try {
    text = readEnvText(path)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    // A command from the folder of a dead mount may be about to mend it.
    if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'EISDIR' || isFromDeadMount(error)) return { entries: new Map(), notices: [] }
    if (code === undefined) return { entries: new Map(), notices: [`ignored because ${message}`] }
    throw fail('USAGE', `cannot read ${path} (${code}); fix its permissions, or run dfs in a different folder`, error)
  }
  return text === undefined ? { entries: new Map(), notices: [] } : parseLines(text, env)
}

export function parseLines(text: string, env: NodeJS.ProcessEnv): EnvLines {
  const { entries, notices } = parseEnvLines(text, [...VARIABLES, ...Object.keys(NOT_FROM_FILE)], env)
  for (const [name, why] of Object.entries(NOT_FROM_FILE)) if (entries.delete(name) && !env[name]) notices.push(`${name} is ignored: ${why}`)
  return { entries, notices }
}

/** Variables that nothing reads, named almost as one of ours. */
function mistyped(env: NodeJS.ProcessEnv): string[] {
  const names = [...VARIABLES, 'DFS_NODE', 'DFS_TOKEN', 'DFS_ETCD', 'DFS_PASSPHRASE_COMMAND']
  return Object.keys(env).flatMap((name) => {
    if (name === 'DFS_PASSPHRASE') return [`${name} is ignored: ${NOT_FROM_FILE[name]}`]
    const meant = names.includes(name) ? undefined : likely(name, names)
    return meant === undefined ? [] : [`unknown variable ${name}; did you mean ${meant}?`]
  })
}

/** The daemon's control socket, mode 0600 in the store's 0700 directory. */
export function socketPath(store: string): string {
  return join(store, 'control.sock')
}

/** Where HTTP connections that came to the port of the devices are passed on to the HTTP server; as safe as the control socket. */
export function httpSocketPath(store: string): string {
  return join(store, 'relay.sock')
}

/** The daemon's log. Holds no names of files in the drive: it lies beside sealed data. */
export function logPath(store: string): string {
  const path = join(store, 'daemon.log')
  // A link into a dead mount would keep the daemon from replacing that mount.
  return leadsIntoDrive(path) && !leadsIntoDrive(store) ? `${path}.local` : path
}
