/**
 * What a daemon needs to take the place of one that has died: its mounts, its servers, and the tasks that it was
 * running. Only daemons that will be restarted keep this file, and they remove it when they are asked to stop.
 */
import { createHmac } from 'node:crypto'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import type { Task } from '../api/faults.js'
import type { HttpRequest } from './http-request.js'
import type { MountRequest } from './mounting.js'
import { bootId } from '../util/boot-id.js'
import { readNote, writeNote } from '../util/note-file.js'
import { rootsSecret, STATE_FILE, supervisedStore } from './supervisor.js'
import { ownerForRoot, rmSync } from '../util/store-fs.js'

const RESERVED_BYTES = 4096

export interface DaemonState {
  /** What restarts the daemon: the process id of a supervisor, or systemd. */
  keeper: number | 'systemd'
  pid: number
  mounts: MountRequest[]
  servers: HttpRequest[]
  running: Task[]
  /** The daemon has been asked to restart, and its successor is not ready yet. */
  isRestarting?: boolean
}

export class StateFile {
  readonly #store: string
  readonly #path: string
  /** A file from before a reboot, or from the store of which this one is a copy, must not start any servers. */
  #origin: string | undefined

  constructor(store: string) {
    this.#store = store
    this.#path = join(store, STATE_FILE)
  }

  /** Whether a daemon has started since the machine did, and has not been asked to stop. */
  get exists(): boolean {
    const text = readNote(this.#path)
    return text !== '' && text.includes(originOf(this.#store))
  }

  /** Undefined if there is no valid state, or if its supervisor is gone. */
  read(): DaemonState | undefined {
    try {
      const { origin, proof, ...state } = JSON.parse(readNote(this.#path).split('\n')[1]) as DaemonState & {
        origin: string
        proof?: string
      }
      const kept = state.keeper === 'systemd' ? this.#store : supervisedStore(state.keeper)
      if (!kept || origin !== originOf(kept) || origin !== originOf(this.#store)) return undefined
      // The owner of the store can write to this file, and must not choose what root mounts or serves.
      const isTrusted = !ownerForRoot(this.#store) || (proof !== undefined && proof === proofOf(state))
      return isTrusted ? state : { ...state, mounts: [], servers: [] }
    } catch {
      return undefined
    }
  }

  /** Only the first call creates the file, so that it stays removed. */
  write(state: DaemonState): void {
    const reservedBytes = this.#origin ? 0 : RESERVED_BYTES
    this.#origin ??= originOf(this.#store)
    writeNote(
      this.#path,
      `${state.keeper}\n${JSON.stringify({ ...state, origin: this.#origin, proof: proofOf(state) })}\n`,
      reservedBytes,
    )
  }

  remove(): void {
    try {
      rmSync(this.#path, { force: true })
    } catch {
      // On a disk that has become read-only, the next daemon fails to start.
    }
  }
}

function proofOf({ keeper, mounts, servers }: DaemonState): string | undefined {
  const secret = typeof keeper === 'number' ? rootsSecret(keeper) : undefined
  return (
    secret &&
    createHmac('sha256', secret)
      .update(JSON.stringify([mounts, servers]))
      .digest('hex')
  )
}

function originOf(store: string): string {
  const { dev, ino } = statSync(store, { bigint: true })
  return `${bootId()} ${dev}:${ino}`
}
