/**
 * The folder `quorum/` of a store whose drive is ordered by members that dfs runs. Open to its user alone.
 *
 *   voters.json   which devices vote, as this one knows it
 *   data/         of the member, if this device votes
 *   client:1      where the member listens for those who want to change something
 *   peer.ID:1     ... and for other members, with the id of this device
 *   client.ID:1   the same of other devices: here the daemon listens, and passes on what comes
 *   peer.ID:1
 *   etcd.json     settings of the member, written at each start
 *   etcd.log      what the member says
 */
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'

const MAX_SOCKET_BYTES = 107

/** Devices are named by the z-base-32 of their public keys, also in etcd. */
export interface Voters {
  ids: string[]
  /** Members that have no vote yet, since they are catching up. */
  learners: string[]
  /** This device is about to found the cluster; else it joins one. */
  isFounder?: boolean
  /** To the farthest of them, as it was last. */
  rttMs?: number
}

/** `leader`: empty if none is known. */
export interface QuorumView extends Voters {
  leader: string
}

/** Of a device in the cluster. etcd takes a unix:// address for a path that is relative to its working directory. */
export function peerUrl(id: string): string {
  return `unix://peer.${id}:1`
}
/** The device of a member: its name is empty until it has started. */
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

  /** Of a member that has started once. */
  get hasData(): boolean {
    return existsSync(join(this.path, 'data'))
  }

  readVoters(): Voters {
    try {
      return JSON.parse(readFileSync(join(this.path, 'voters.json'), 'utf8')) as Voters
    } catch {
      // Whoever is connected is asked.
      return { ids: [], learners: [] }
    }
  }

  writeVoters(voters: Voters): void {
    this.make()
    const path = join(this.path, 'voters.json')
    writeFileSync(`${path}.new`, `${JSON.stringify(voters)}\n`, { mode: 0o600 })
    renameSync(`${path}.new`, path)
  }

  /** As etcd takes them from a file: other users can see the arguments of a program. */
  writeSettings(settings: object): void {
    this.make()
    writeFileSync(join(this.path, SETTINGS_FILE), JSON.stringify(settings, undefined, 2), { mode: 0o600 })
  }

  make(): void {
    mkdirSync(this.path, { recursive: true, mode: 0o700 })
  }

  /** Of the own member, or of that of another device. */
  clientSocket(id?: string): string {
    return this.socket(id === undefined ? CLIENT_SOCKET : `client.${id}:1`)
  }

  peerSocket(id: string): string {
    return this.socket(`peer.${id}:1`)
  }

  /** To listen at or to connect to, however deep the store lies. */
  socket(name: string): string {
    const path = join(this.path, name)
    if (Buffer.byteLength(path) <= MAX_SOCKET_BYTES) return path
    this.make()
    this.#fd ??= openSync(this.path, constants.O_RDONLY | constants.O_DIRECTORY)
    return `/proc/self/fd/${this.#fd}/${name}`
  }

  /** What a killed member has left at its addresses. */
  clearSockets(id: string): void {
    for (const path of [this.clientSocket(), this.peerSocket(id)]) rmSync(path, { force: true })
  }

  /** The member of this device is gone for good. */
  dropData(): void {
    rmSync(join(this.path, 'data'), { recursive: true, force: true })
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd)
    this.#fd = undefined
  }
}
