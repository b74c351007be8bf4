/**
 * The `quorum/` folder in the store of a drive whose etcd members dfs runs itself. Only its owner can access it.
 *
 *   voters.json   the devices that vote, as far as this device knows
 *   data/         the member's data, if this device votes
 *   client:1      the member's socket for clients
 *   peer.ID:1     the member's socket for other members; ID is this device's id
 *   client.ID:1   the same sockets for other devices: the daemon listens on them and forwards the connections
 *   peer.ID:1
 *   etcd.json     the member's settings, written at each start
 *   etcd.log      the member's log
 */
import { closeSync, constants, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { mkdirSync, openSync, renameSync, rmSync, writeFileSync } from '../../../util/store-fs.js'

const MAX_SOCKET_BYTES = 107

/** Devices are named by the z-base-32 of their public keys, also in etcd. */
export interface Voters {
  ids: string[]
  /** Members that have no vote yet, since they are catching up. */
  learners: string[]
  /** Set if this device is about to create the cluster, instead of joining one. */
  isFounder?: boolean
  /** The last known round-trip time to the farthest voter. */
  rttMs?: number
}

/** `leader`: empty if none is known. */
export interface QuorumView extends Voters {
  leader: string
}

/** A device's peer URL in the cluster. etcd treats a unix:// address as a path relative to its working directory. */
export function peerUrl(id: string): string {
  return `unix://peer.${id}:1`
}
/** The device id of a member. It is taken from the URL, because the name is empty until the member has started. */
export function idOf({ peerUrls }: { peerUrls: string[] }): string {
  return /peer\.(\w+):1$/.exec(peerUrls[0] ?? '')?.[1] ?? ''
}
export const CLIENT_URL = 'unix://client:1'
export const SETTINGS_FILE = 'etcd.json'
const CLIENT_SOCKET = 'client:1'

export class QuorumFolder {
  readonly path: string
  #fd: number | undefined

  constructor(storeDir: string) {
    this.path = join(storeDir, 'quorum')
  }

  /** Whether the member's data exists. It is created at the member's first start. */
  get hasData(): boolean {
    return existsSync(join(this.path, 'data'))
  }

  readVoters(): Voters {
    try {
      return JSON.parse(readFileSync(join(this.path, 'voters.json'), 'utf8')) as Voters
    } catch {
      // The voters are then learned from connected devices.
      return { ids: [], learners: [] }
    }
  }

  writeVoters(voters: Voters): void {
    this.make()
    const path = join(this.path, 'voters.json')
    writeFileSync(`${path}.new`, `${JSON.stringify(voters)}\n`, { mode: 0o600 })
    renameSync(`${path}.new`, path)
  }

  /** The settings are passed to etcd in a file, because other users can see a program's arguments. */
  writeSettings(settings: object): void {
    this.make()
    writeFileSync(join(this.path, SETTINGS_FILE), JSON.stringify(settings, undefined, 2), { mode: 0o600 })
  }

  make(): void {
    mkdirSync(this.path, { recursive: true, mode: 0o700 })
  }

  /** The client socket for the member of device `id`, by default this device's own. */
  clientSocket(id?: string): string {
    return this.socket(id === undefined ? CLIENT_SOCKET : `client.${id}:1`)
  }

  peerSocket(id: string): string {
    return this.socket(`peer.${id}:1`)
  }

  /** Returns a path that is short enough for a Unix socket, however long the store's path is. */
  socket(name: string): string {
    const path = join(this.path, name)
    if (Buffer.byteLength(path) <= MAX_SOCKET_BYTES) return path
    this.make()
    this.#fd ??= openSync(this.path, constants.O_RDONLY | constants.O_DIRECTORY)
    return `/proc/self/fd/${this.#fd}/${name}`
  }

  /** Removes the sockets that a killed member has left behind. */
  clearSockets(id: string): void {
    for (const path of [this.clientSocket(), this.peerSocket(id)]) rmSync(path, { force: true })
  }

  /** Permanently deletes the data of this device's member. */
  dropData(): void {
    rmSync(join(this.path, 'data'), { recursive: true, force: true })
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd)
    this.#fd = undefined
  }
}
