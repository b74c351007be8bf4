/** Starts the daemon on behalf of dfs mount and dfs serve. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { setTimeout as sleep } from 'node:timers/promises'
import { setHeapFlags } from '../lib/service/heap-flags.js'
import { LOCKED_TIMEOUT_MS, orderOf, reachDaemon, RETRY_INTERVAL_MS, type LaunchOptions, type Reached } from '../lib/service/launch.js'
import { Client } from '../lib/client/client.js'
import { isKeyFileSealed } from '../lib/keys/keyfile.js'
import { fail, isDfsError } from '../lib/errors.js'
import { isKept } from '../mount/kept/mount-keeper.js'
import { usage, type Context, type GlobalOptions } from './context.js'
import { waitForKeyring } from './keyring-unlock.js'
import { passOnPassphraseFiles } from './needed-paths.js'
import { checkFirstMount, refuseUncreatable, requireMountSupport } from './mount-checks.js'
import { joinByKeyFile, tellNode } from './node.js'
import { progressLine } from './output.js'
import { freezeLimitMs } from './supervision.js'
import { EXIT } from './exit-codes.js'
import { rememberStore } from './known-stores.js'
import { refuseLostStore, rememberNode } from './lost-store.js'

const SCRIPT = fileURLToPath(new URL('./daemon.js', import.meta.url))

type Wishes = Pick<LaunchOptions, 'create' | 'lifetime' | 'mount' | 'foreground' | 'refuseMounts' | 'http' | 'gateways' | 'isSupervised'> & { wantsPassphrase: boolean; cache: number | null | undefined; network?: LaunchOptions['network'] }

export async function startDaemon(context: Context, options: GlobalOptions, { wantsPassphrase, cache, network = context.config.network, ...wishes }: Wishes): Promise<Reached> {
  const freezeMs = wishes.isSupervised || wishes.foreground ? freezeLimitMs() : undefined
  const isCreating = await prepareStart(context, wishes)
  const { store, deviceName, replication } = context.config
  if (context.config.passphraseCommand && hasDrive(context) && !(await isKeyFileSealed(join(store, 'keys')))) context.notice('this store has no passphrase, so the passphrase command is not used; set one with dfs passphrase')
  if (deviceName) process.env.NODE_ID = deviceName
  passOnPassphraseFiles(context.config)
  return reachDaemon({
    isNode: context.config.isNode,
    ...wishes, freezeMs, store, network, ...(cache !== undefined && { cache }), ...(replication !== undefined && { replication }), script: SCRIPT, signal: context.signal,
    onRunning: async (client) => {
      await tellRunning(client, options)
      if (cache !== undefined) await client.setCache(cache)
    },
    finishJoin: () => finishJoin(context),
    passphrase: () => context.passphrase(),
    newPassphrase: () => context.newPassphrase(wantsPassphrase),
  }).catch((error: unknown) => {
    if (isCreating) tellIfCreated(context)
    throw error
  }).finally(async () => {
    await rememberNode(context.config)
    if (isCreating && hasDrive(context)) await context.noteNewStore()
  })
}

/** Checks the mount, and joins the drive of DFS_KEY_FILE. Returns whether the daemon is going to create a drive. */
async function prepareStart(context: Context, { create, mount }: Pick<Wishes, 'create' | 'mount'>): Promise<boolean> {
  if (mount) {
    requireMountSupport(mount.driver)
    if (!isKept(mount.dir)) await refuseUncreatable(mount.dir)
    if (create && !hasDrive(context)) await checkFirstMount(mount)
  }
  await joinByKeyFile(context)
  if (create) await refuseLostStore(context.config)
  await rememberStore(context.config.store)
  return create && !hasDrive(context)
}

function hasDrive(context: Context): boolean {
  return existsSync(join(context.config.store, 'keys'))
}

/** After a failed start. The drive is not removed, because another command may already be using it. */
function tellIfCreated(context: Context): void {
  if (hasDrive(context)) context.notice(`a new drive was created in ${context.config.store} before the error below; dfs key prints its key, so keep a copy of that`)
}

/** A passphrase seals the key of a drive that is made; on one that has none already it would be taken for sealed. USAGE. */
export async function refuseLatePassphrase(store: string): Promise<void> {
  const keys = join(store, 'keys')
  if (!existsSync(keys) || (await isKeyFileSealed(keys))) return
  throw usage(`the drive in ${store} has no passphrase, and --passphrase applies only to a new drive; leave it out, and set one with dfs passphrase`)
}

/**
 * The daemon in this very process, for service managers: until it ends, true if all went well. STORE_LOCKED if something else
 * holds the store for long; whatever the start failed with.
 */
export async function serveHere(context: Context, wishes: Pick<Wishes, 'create' | 'mount' | 'refuseMounts' | 'cache' | 'http' | 'gateways'>): Promise<boolean> {
  const { store, network, deviceName, replication } = context.config
  const isCreating = await prepareStart(context, wishes)
  if (deviceName) process.env.NODE_ID = deviceName
  // Until the daemon has handlers of its own, a signal ends this process at once: there is nothing to flush.
  context.leaveSignals()
  if (context.signal.aborted) throw fail('EINTR', 'interrupted')
  // As daemon-process.ts.
  process.umask(0o077)
  process.chdir('/')
  setHeapFlags()
  if (process.env.NOTIFY_SOCKET) await waitForKeyring(context)
  const { serve } = await import('./serving.js')
  for (let deadlineMs = performance.now() + LOCKED_TIMEOUT_MS; ;) {
    try {
      const client = await Client.connectAny(store)
      await client?.close()
      if (client) throw runsAlready(store, client.pid)
      const { order, passphrase } = await orderOf({
        ...(wishes.mount && { mount: wishes.mount }), ...(wishes.cache !== undefined && { cache: wishes.cache }), refuseMounts: wishes.refuseMounts ?? false, ...(wishes.http && { http: wishes.http }), ...(wishes.gateways && { gateways: wishes.gateways }),
        isNode: context.config.isNode,
        store, network, create: wishes.create, ...(replication !== undefined && { replication }), lifetime: 'until-stopped', foreground: true, freezeMs: freezeLimitMs(),
        passphrase: () => context.passphrase(), newPassphrase: () => context.newPassphrase(false),
      })
      passphrase?.fill(0)
      let failure: { error: unknown } | undefined
      const isWell = await serve(order, {
        started: ({ created }) => {
          context.say(`The daemon for ${store} is running (process ${process.pid}).`)
          void rememberNode(context.config).then(() => tellNode(context, created))
        },
        failed: (error) => (failure = { error }),
      })
      if (failure) throw failure.error
      return isWell
    } catch (error) {
      if (isDfsError(error, 'STORE_JOINING')) {
        await finishJoin(context)
        deadlineMs = performance.now() + LOCKED_TIMEOUT_MS
      } else if (!isDfsError(error, 'STORE_LOCKED') || performance.now() > deadlineMs) {
        if (isCreating) tellIfCreated(context)
        throw error
      } else {
        await sleep(RETRY_INTERVAL_MS)
      }
    }
  }
}

export function runsAlready(store: string, pid: number): Error {
  return fail('STORE_LOCKED', `the daemon for ${store} is already running (process ${pid}); stop it with dfs stop`)
}

/** New addresses reach a daemon that runs; the rest of its network is as it was started. */
async function tellRunning(client: Client, { peer = [], port, bootstrap, discovery }: GlobalOptions): Promise<void> {
  const fixed = Object.entries({ port, bootstrap, discovery }).find(([, value]) => value !== undefined)
  if (fixed) throw usage(`the daemon (process ${client.pid}) is already running, and --${fixed[0]} can only be set when it starts; run dfs stop first`)
  if (peer.length > 0) await client.addPeers(peer)
}

/** The first start of a store that was joined: takes in what the drive is, from a device that has it. */
export async function finishJoin(context: Context): Promise<void> {
  const { store, network } = context.config
  const join = await import('../lib/join/join.js')
  const { swarmOptions } = await import('../lib/service/network.js')
  const progress = progressLine(context.quiet)
  process.umask(0o077)
  try {
    await join.finishJoin(store, {
      passphrase: () => context.passphrase(), signal: context.signal,
      network: { ...swarmOptions(network), ...(network.port !== undefined && { port: network.port }), peers: network.peers },
      onProgress: progress.update,
      onNotice: (text) => { if (!context.quiet) context.notice(text) },
    })
  } finally {
    progress.end()
  }
}

/** Until it ends. Ctrl-C and SIGTERM reach this process alone: they are passed on, and all is flushed before this returns. */
export async function waitForForeground(context: Context, child: ChildProcess): Promise<number> {
  const stop = () => child.kill(context.signal.reason === EXIT.interrupted ? 'SIGINT' : 'SIGTERM')
  if (context.signal.aborted) stop()
  context.signal.addEventListener('abort', stop)
  const [code] = child.exitCode === null && child.signalCode === null ? ((await once(child, 'exit')) as [number | null]) : [child.exitCode]
  if (context.signal.aborted && code === 0) return context.signal.reason as number
  if (child.signalCode) context.notice(`the daemon was ended by ${child.signalCode}; dfs doctor shows whether it was frozen`)
  return code ?? 1
}
