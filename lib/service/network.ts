/**
 * The network of a served drive: a Swarm with the settings of the daemon, what
 * the store remembers of addresses, and what is told of it (`dfs peers`,
 * `dfs status`).
 *
 * Owned by the drive, which closes it.
 */
import type { ConnectionProblem, NetworkStatus, PeerStatus } from '../api.js'
import type { NetworkConfig } from '../config.js'
import { systemTimers, type Clock } from '../clock.js'
import type { DriveNetwork } from '../swarm/host.js'
import { isDfsError } from '../errors.js'
import type { Database } from '../store/index/database.js'
import type { SwarmHost } from '../swarm/host.js'
import { keepAddresses, keptAddresses, knownPeers, lastPort, noteSeen, rememberPeers, rememberPort } from '../swarm/known-peers.js'
import type { Link, MeetingPlace, NetStatus } from '../swarm/net/link.js'
import { Swarm, type SwarmOptions } from '../swarm/swarm.js'
import type { Journal } from '../log/journal.js'
import { Alarm } from '../util/alarm.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { problemWith, REMOVED } from '../status/connection-problems.js'
import type { IndexRepairer } from '../assembly/index-repair.js'
import { hasLostRows } from '../store/index/lost-rows.js'

/** So often it is noted who is connected; a daemon that is killed has lost no more. */
const NOTE_MS = 600_000

export interface StartOptions {
  /** What a person should know: a lying peer, a fork. */
  onNotice(text: string): void
  /** Listens elsewhere if the port that was asked for is taken. */
  anyPort?: boolean
  /** Where HTTP connections to the port go (lib/swarm/net/http-relay.ts). */
  httpSocket?: string
}

/** A Drive, or a StoragePeer. */
export interface Served {
  readonly swarmHost: SwarmHost
  readonly journal: Journal
  readonly db: Database
  readonly clock: Clock
  readonly indexRepair?: Pick<IndexRepairer, 'connect'>
  network: DriveNetwork | null
}

export class ServedNetwork implements DriveNetwork {
  readonly #drive: Served
  readonly #swarm: Swarm
  readonly #config: NetworkConfig
  readonly #alarm = new Alarm(systemTimers)

  private constructor(drive: Served, swarm: Swarm, config: NetworkConfig) {
    this.#drive = drive
    this.#swarm = swarm
    this.#config = config
    this.#alarm.every(NOTE_MS, () => this.#note())
    swarm.left.on((device) => this.#note([device]))
  }

  /**
   * From now on the drive takes part. Listens where `config` says, else where it did last, so that addresses stay good; if others
   * have that port by now, on any. USAGE if the port that was asked for cannot be had.
   */
  static async start(drive: Served, config: NetworkConfig, { onNotice, anyPort = false, httpSocket }: StartOptions): Promise<void> {
    const { db, journal, clock } = drive
    // The copy of a backup would catch up with the other devices, and so with their deletions.
    if (db.getMeta('backup_copy_ms') !== undefined) return
    if (hasLostRows(db)) return connectForRepair(drive, config)
    if (rememberPeers(db, config.peers).length > 0) journal.touched()
    const open = async (port: number) => {
      const swarm = new Swarm(drive.swarmHost, { ...swarmOptions(config), port, peers: knownPeers(db), kept: keptAddresses(db, clock.nowMs()), httpSocket })
      swarm.onNotice = onNotice
      swarm.onReached = (device, addresses) => {
        if (!journal.stopped && keepAddresses(db, device, addresses, clock.nowMs())) journal.touched('derived')
      }
      try {
        await swarm.ready()
        return swarm
      } catch (error) {
        await swarm.close()
        throw error
      }
    }
    const wanted = config.port ?? lastPort(db)
    const swarm = await open(wanted).catch((error: unknown) => {
      if (wanted === 0 || (config.port !== undefined && !anyPort) || !isDfsError(error, 'USAGE')) throw error
      return open(0)
    })
    if (swarm.net.port !== lastPort(db)) {
      rememberPort(db, swarm.net.port)
      journal.touched()
    }
    drive.network = new ServedNetwork(drive, swarm, config)
  }

  peers(): PeerStatus[] {
    return this.#swarm.peers()
  }

  indirect(): ReturnType<DriveNetwork['indirect']> {
    return this.#swarm.indirect()
  }

  compareTrees(...given: Parameters<Swarm['compareTrees']>): ReturnType<Swarm['compareTrees']> {
    return this.#swarm.compareTrees(...given)
  }

  get late(): Swarm['late'] {
    return this.#swarm.late
  }

  linkAll(): void {
    this.#swarm.linkAll()
  }

  /** Undefined for a moment after the network's thread had to be started again. */
  async status(): Promise<NetworkStatus | undefined> {
    const status = await this.#swarm.net.status()
    return status && { ...networkStatus(status, this.#config), wanted: this.#swarm.chunks.wanted, sent: this.#swarm.counts.sent, problems: this.#problems(status) }
  }

  get resync(): DriveNetwork['resync'] {
    return this.#swarm.resync
  }

  #problems(status: NetStatus): ConnectionProblem[] {
    const { members, device: own, replica, reports, deviceVersions } = this.#drive.swarmHost
    const present = new Set([encodeZ32(own.publicKey), ...[...this.peers(), ...this.indirect()].map(({ device }) => device)])
    const isExpected = (key: Buffer) => !replica.fencing?.isAway(key) && reports?.stageOf(key.toString('hex')) !== 'left'
    const absent = members.all().filter(({ device }) => !present.has(encodeZ32(device)) && isExpected(device))
    const { isRemoved } = this.#drive.swarmHost.membership
    return absent.map(({ device, name }) => ({ device: encodeZ32(device), name, ...(isRemoved ? REMOVED : problemWith(device.toString('hex'), status, deviceVersions.of(device))) }))
  }

  dial(addresses: readonly string[]): void {
    for (const address of addresses) this.#swarm.net.addPeer(address)
  }

  announce(certificate: Buffer): void {
    this.#swarm.announce(certificate)
  }

  hostMeeting(place: MeetingPlace, onLink: (link: Link) => void): Promise<{ close(): Promise<void> }> {
    return this.#swarm.hostMeeting(place, onLink)
  }

  close(): Promise<void> {
    this.#alarm.close()
    this.#note()
    return this.#swarm.close()
  }

  #note(devices = [...this.peers(), ...this.indirect()].map((p) => p.device)): void {
    const { db, journal, clock } = this.#drive
    if (devices.length === 0 || journal.stopped) return
    noteSeen(db, devices, clock.nowMs())
    journal.touched('derived')
  }
}

/** A device whose index has lost rows only looks for one that can replace it. Does nothing for any other. */
export async function connectForRepair({ db, journal, indexRepair }: Served, config: NetworkConfig): Promise<void> {
  if (!hasLostRows(db)) return
  if (rememberPeers(db, config.peers).length > 0) journal.touched()
  const connect = (port: number) => indexRepair?.connect({ ...swarmOptions(config), port })
  await connect(config.port ?? lastPort(db))?.catch((error: unknown) => (isDfsError(error, 'USAGE') ? connect(0) : Promise.reject(error)))
}

/** As Swarm and Net take them. */
export function swarmOptions(config: NetworkConfig): SwarmOptions {
  return {
    ...(config.host !== undefined && { host: config.host }),
    ...(config.bootstrap && { bootstrap: config.bootstrap }),
    dht: config.discovery.includes('dht'), mdns: config.discovery.includes('lan'), servesDht: config.discovery.includes('dht-server'),
  }
}

function networkStatus(s: NetStatus, config: NetworkConfig): Omit<NetworkStatus, 'wanted'> {
  return {
    port: s.port, addresses: s.addresses,
    dht: { ...s.dht, bootstrap: config.bootstrap ?? null },
    lan: { isOn: s.mdns.isOn },
    dials: s.dials.map(({ lastError, peers: _peers, ...dial }) => ({ ...dial, lastError: lastError ?? null })),
    refused: s.refused,
  }
}
