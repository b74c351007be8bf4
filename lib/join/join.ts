/**
 * Joining a drive that others have:
 *
 *   prepared   the store holds the key, an identity, and an empty index
 *   joined     the metadata of a device that may write was taken in, from itself
 *              or from one that keeps it for others; from here on it is a store
 *              like any other
 *
 * With a storage key nothing is taken in: the store is ready as soon as it is
 * prepared, and what is sealed comes as to any other device (storage-peer.ts).
 *
 * `prepareJoin` needs no network; `finishJoin` asks until somebody answers. One
 * that was interrupted begins anew.
 */
import { existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { OnProgress, SetBackendOptions } from '../api.js'
import { SystemClock, systemTimers } from '../clock.js'
import { checkCacheBytes } from '../cache/cache.js'
import { fail } from '../errors.js'
import { certify } from '../keys/certificate.js'
import { DriveKeys } from '../keys/derive.js'
import { createDevice, type Device } from '../keys/device.js'
import { chosenDeviceName, deviceNameIn } from '../keys/device-name.js'
import { createKeyFile, openKeyFile } from '../keys/keyfile.js'
import { clearUnfinished, syncPath } from '../store/segments/directory.js'
import { DEVICE_FIELDS, ownMeta, type DeviceField } from '../tree/settings.js'
import { checkBackendPlace } from '../store/backends/folder-place.js'
import { sealCredentials } from '../store/backends/providers.js'
import { Database } from '../store/index/database.js'
import { StoreLock } from '../store/lock.js'
import { ObjectTable } from '../store/object-table.js'
import { keepAddresses, rememberPeers } from '../swarm/known-peers.js'
import type { NetOptions } from '../swarm/net/link.js'
import type { Net } from '../swarm/net/net.js'
import { setOwnIncarnation } from '../log/log.js'
import { SnapshotIntake } from '../swarm/snapshots/download.js'
import { JoiningLinks, joinerCertificate, joinerNet, type Joiner } from './joining-links.js'
import { Membership } from '../membership/membership.js'
import { ticketKeyPair } from '../keys/key-pairs.js'
import { circleOf } from '../swarm/circle.js'
import { searchProblem } from '../status/connection-problems.js'
import { rmSync } from '../util/store-fs.js'

/** Without a device that gives the metadata for so long, who waits is told; again after so long each time. */
const WAITING_MS = [2000, 60_000] as const

export interface JoinOptions {
  passphrase?: Buffer
  deviceName?: string
  /** 'HOST:PORT' of devices of the drive, to be remembered. */
  peers?: string[]
  /** A cache of this size; null or absent: everything is kept. */
  cacheBytes?: number | null
  /** What it offers, and where it stands: as `dfs devices set` takes them. */
  capacity?: string
  zone?: string
  /** Where it keeps its segments. */
  backend?: SetBackendOptions
  /** Accepts metadata that a removed device has left on a storage device. */
  trustsRemoved?: boolean
  /** The identity of this device, if an invitation has enrolled it already. */
  device?: Device
  /** The device that invited this one (its public key in hex), where it listens, and its Isolation.tag. */
  inviter?: { device: string; addresses: string[]; isolation?: Buffer }
}

/** USAGE for what a setting does not take. */
function ownFields({ capacity, zone }: JoinOptions): [DeviceField, string][] {
  const given: [DeviceField, string | undefined][] = [['capacity', capacity], ['zone', zone]]
  return given.flatMap(([field, text]) => (text === undefined ? [] : [[field, DEVICE_FIELDS[field](text)]]))
}

/** Puts the drive into a new store, in place of another device. */
export type Fill = (db: Database, dir: string, device: Device) => Promise<void>

/**
 * Makes a store for the drive that `key` belongs to. STORE_EXISTS, STORE_LOCKED, KEY_INVALID. With `fill`, the store has
 * joined when this resolves, and nothing is left of it if `fill` throws.
 */
export async function prepareJoin(storeDir: string, key: string, options: JoinOptions = {}, fill?: Fill): Promise<{ drive: string; kind: string }> {
  const keys = DriveKeys.fromCapability(key)
  if (keys.kind === 'storage' && typeof options.cacheBytes === 'number') throw fail('USAGE', 'a storage device keeps all the data it can, so it cannot have a cache size')
  if (typeof options.cacheBytes === 'number') checkCacheBytes(options.cacheBytes)
  if (!keys.canWrite && (options.capacity ?? options.zone) !== undefined) throw fail('USAGE', 'only a device with the full key can set a capacity or zone; join without these options, then run dfs devices set on a device with the full key')
  const own = ownFields(options)
  const deviceName = chosenDeviceName(options.deviceName)
  const dir = resolve(storeDir)
  if (options.backend?.address) await checkBackendPlace(options.backend.address, dir)
  if (existsSync(join(dir, 'keys'))) throw fail('STORE_EXISTS', `${dir} already contains a drive; choose a different folder with --store`)
  const made = mkdirSync(dir, { recursive: true, mode: 0o700 })
  const lock = StoreLock.acquire(dir)
  let db: Database | undefined
  try {
    clearUnfinished(dir)
    // A restore would mix its data with these, and delete both if it fails.
    if (fill && existsSync(join(dir, 'segments')) && readdirSync(join(dir, 'segments')).length > 0) throw fail('STORE_EXISTS', `${dir} already has a folder named segments; move it away, or choose a different folder with --store`)
    const device = options.device ?? createDevice()
    db = Database.create(join(dir, 'index.db'))
    db.setMeta('drive', keys.driveId)
    if (keys.canRead || keys.ticket) db.setMeta('joining', 1)
    if (!keys.canRead) setOwnIncarnation(db, device)
    if (options.cacheBytes) db.setMeta('cache_bytes', options.cacheBytes)
    if (options.backend?.address) {
      const { address, credentials = {}, cacheBytes } = options.backend
      new ObjectTable(db).choose({ address, credentials: sealCredentials(keys.backendKey, credentials) }, cacheBytes)
    }
    for (const [field, value] of own) db.setMeta(ownMeta(field), value)
    db.setMeta('device_name', deviceName)
    rememberPeers(db, options.peers ?? [])
    if (options.inviter) keepAddresses(db, options.inviter.device, options.inviter.addresses, Date.now())
    if (options.inviter?.isolation) db.setMeta('isolation', options.inviter.isolation)
    if (!options.inviter && !fill) db.setMeta('joined_by_key', 1)
    if (options.trustsRemoved) db.setMeta('trusts_removed', 1)
    if (fill) {
      await fill(db, dir, device)
      await becomeMember(db, device, keys.canWrite ? certify(keys, { device: device.publicKey, role: keys.kind, name: deviceName }) : undefined, false)
      syncPath(dir, made ?? dir)
    }
    await db.syncWal()
    await createKeyFile(join(dir, 'keys'), { keys, device, ...(options.passphrase ? { passphrase: options.passphrase } : {}) })
    if (fill) db.setMeta('finished', 1)
    return { drive: keys.driveName, kind: keys.kind }
  } catch (error) {
    if (fill && db && !existsSync(join(dir, 'keys'))) {
      db.close()
      const written = made === undefined ? ['segments', 'index.db', 'index.db-wal', 'index.db-shm'] : ['']
      for (const name of written) rmSync(join(dir, name), { recursive: true, force: true })
    }
    throw error
  } finally {
    db?.close()
    lock.release()
  }
}

export interface FinishOptions {
  passphrase?: () => Promise<Buffer>
  /** `peers` are remembered, and tried beside those that were given before. */
  network: Pick<NetOptions, 'port' | 'host' | 'peers' | 'bootstrap' | 'tcp' | 'dht' | 'mdns'>
  onProgress?: OnProgress
  /** Ends the attempt: rejects with EINTR. */
  signal?: AbortSignal
  /** What a person who waits should know. */
  onNotice?: (text: string) => void
}

/** Takes in the metadata of the first device that offers it. Returns at once for a store that has it. */
export async function finishJoin(storeDir: string, options: FinishOptions): Promise<void> {
  const dir = resolve(storeDir)
  const lock = StoreLock.acquire(dir)
  let db: Database | undefined
  let net: Net | undefined
  try {
    const { keys, device } = await openKeyFile(join(dir, 'keys'), options.passphrase ? { passphrase: options.passphrase } : {})
    db = Database.open(join(dir, 'index.db'))
    if (db.getMeta('joining') !== 1) return
    const membership = new Membership({ db, keys, device, clock: new SystemClock() })
    const joiner = { keys, device, name: deviceNameIn(db), membership, timers: systemTimers }
    rememberPeers(db, options.network.peers ?? [])
    if (membership.isAwaited) {
      // Members answer only members on the DHT, so a later key connects under its own identity until the device has enrolled.
      const identity = ticketKeyPair(keys.ticket) ?? device
      net = joinerNet({ ...joiner, device: identity }, db, Date.now(), options.network)
      await net.ready()
      await awaitRecords(joiner, net, options)
      await net.close()
    }
    if (membership.isRemoved) throw removedKey()
    if (keys.canRead) {
      const second = net = joinerNet(joiner, db, Date.now(), { ...options.network, circle: circleOf(membership, keys) })
      const stopWatching = membership.changed.on(() => second.setCircle(circleOf(membership, keys)))
      await net.ready()
      await takeSnapshot(db, joiner, net, options).finally(stopWatching)
    }
    membership.saveTo(db)
    if (keys.canRead) return await becomeMember(db, device, joinerCertificate(joiner))
    db.setMeta('joining', 0)
    await db.syncWal()
  } finally {
    await net?.close()
    db?.close()
    lock.release()
  }
}

function removedKey(): Error {
  return fail('KEY_INVALID', 'this key is no longer valid, because it or a device that had it was removed from the drive; run dfs invite on a device of the drive, and join with a new store')
}

/** Resolves when the records that a key from after a removal needs have arrived. */
async function awaitRecords(joiner: Joiner, net: Net, { signal, onNotice }: FinishOptions): Promise<void> {
  const links = new JoiningLinks(net, joiner)
  const stops = [tellWaiting({ isTaking: false }, net, links, onNotice, ['it must have synced since this key was issued']), () => links.close()]
  await new Promise<void>((resolve, reject) => {
    const onAbort = () => reject(fail('EINTR', 'interrupted before another device of the drive was found'))
    signal?.addEventListener('abort', onAbort)
    stops.push(() => signal?.removeEventListener('abort', onAbort), joiner.membership.changed.on(resolve))
    if (signal?.aborted) onAbort()
    links.start()
  }).finally(() => stops.forEach((stop) => stop()))
}

async function takeSnapshot(db: Database, joiner: Joiner, net: Net, options: FinishOptions): Promise<void> {
  const { keys, membership } = joiner
  const links = new JoiningLinks(net, joiner)
  const removed = new AbortController()
  const signal = options.signal ? AbortSignal.any([options.signal, removed.signal]) : removed.signal
  const intake = new SnapshotIntake(db, links, keys, systemTimers, { ...options, signal, membership })
  const stops = [tellWaiting(intake, net, links, options.onNotice), () => links.close(), membership.changed.on(() => { if (membership.isRemoved) removed.abort() })]
  try {
    const taking = intake.run()
    links.start()
    await taking
  } catch (error) {
    throw membership.isRemoved ? removedKey() : error
  } finally {
    for (const stop of stops) stop()
  }
}

/** Tells what it waits for, and what is known of why. Gives what ends it. */
function tellWaiting(intake: { isTaking: boolean }, net: Net, links: JoiningLinks, onNotice: (text: string) => void = () => {}, conditions: string[] = []): () => void {
  let timer: NodeJS.Timeout
  let isOver = false
  const tell = async () => {
    const status = await net.status()
    if (isOver) return
    timer = setTimeout(() => void tell(), WAITING_MS[1])
    if (intake.isTaking) return
    if (links.mismatch) return onNotice(`cannot join yet: ${links.mismatch}`)
    const why = [...conditions]
    if (net.links.length > 0) why.push('the connected devices cannot send the drive metadata: they do not have the full key, or have only just joined')
    for (const { address, from, lastError } of status?.dials ?? []) if ((from === 'given' || from === 'kept') && lastError) why.push(`${address}: ${lastError}${lastError.includes('handshake') ? '; the key may belong to a different drive' : ''}`)
    if (status && !status.dht.isOn && !status.mdns.isOn && !status.dials.some((d) => d.from === 'given' || d.from === 'kept')) why.push('discovery is off and no address is known: specify one with --peer HOST:PORT')
    const problem = status && searchProblem(status)
    if (problem) why.push(problem.text)
    onNotice(`waiting for another device of this drive; make sure that one is running \`dfs mount\` or \`dfs serve\`${why.length > 0 ? ` (${why.join('; ')})` : ''}`)
  }
  timer = setTimeout(() => void tell(), WAITING_MS[0])
  return () => {
    isOver = true
    clearTimeout(timer)
  }
}

/** The index holds what the others have: from here on it is this device's. Durable when it resolves. `isFinished`: the store has its key file. */
export async function becomeMember(db: Database, device: Pick<Device, 'publicKey' | 'incarnation'>, certificate: Buffer | undefined, isFinished = true): Promise<void> {
  const index = db.sql.prepare('SELECT max(idx) + 1 AS n FROM incarnation').get() as { n: number }
  db.sql.exec('BEGIN')
  db.sql.prepare('INSERT INTO incarnation VALUES (?,?,?)').run(index.n, device.incarnation, device.publicKey)
  if (certificate) db.sql.prepare('INSERT OR REPLACE INTO device VALUES (?,?)').run(device.publicKey, certificate)
  db.setMeta('incarnation', index.n)
  db.setMeta('joining', 0)
  if (isFinished) db.setMeta('finished', 1)
  db.sql.exec('COMMIT')
  await db.syncWal()
}
