/**
 * The connections that outlive this daemon, and those that an earlier one has left (docs/internals/mount.md#keeping-the-mount).
 *
 * Invariant: every connection in the descriptor store is served by this process, or has a guard that ends it in time.
 */
import { closeSync } from 'node:fs'
import type { MountRequest } from '../../lib/client/mounting.js'
import { orElse } from '../../lib/util/processes.js'
import { connectionOf, openAbort } from '../kernel/connection.js'
import { native } from '../native/index.js'
import { DescriptorStore } from './descriptor-store.js'
import { dismissGuard, startGuard, type Guard } from './guard.js'

/** Raise it for any change to the message, the shared memory or the reply to INIT. Other versions are not taken over. */
const KEPT_VERSION = 1

export interface ConnectionNote {
  request: MountRequest
  /** major:minor */
  device: string
  /** The kernel's INIT request, in base64. */
  init: string
}

export interface KeptConnection {
  readonly note: ConnectionNote
  /** `box` is a socket with /dev/fuse in it, which a guard can empty. `below` is the covered folder. */
  readonly fds: { box: number; dismissal: number; memory: number; below?: number }
  /** Present while this process serves the connection. */
  guard?: Guard | undefined
}

interface Message {
  version: number
  /** With the positions of the descriptors in the message. */
  connections: { note: ConnectionNote; fds: Record<string, number> }[]
}

let opened: { keeper: MountKeeper | undefined } | undefined

/** The keeper of this process. Undefined if its mounts end with it. */
export function mountKeeper(): MountKeeper | undefined {
  const open = (): MountKeeper | undefined => {
    const store = process.platform === 'linux' ? DescriptorStore.open() : undefined
    return store && new MountKeeper(store)
  }
  // Without the addon, nothing can be mounted.
  return (opened ??= { keeper: orElse(undefined, open) }).keeper
}

/** Whether this process has opened its keeper, and a mount on `dir` waits there. */
export function isKept(dir: string): boolean {
  return opened?.keeper?.waiting().some(({ note }) => note.request.dir === dir) === true
}

export class MountKeeper {
  readonly #store: DescriptorStore
  /** In the order in which they were mounted. */
  readonly #connections = new Set<KeptConnection>()

  constructor(store: DescriptorStore) {
    this.#store = store
    const { text, fds } = store.read() ?? { text: '{}', fds: [] }
    const { version, connections } = JSON.parse(text) as Message
    if (version !== KEPT_VERSION) for (const fd of fds) closeSync(fd)
    for (const { note, fds: positions } of version === KEPT_VERSION ? connections : []) {
      const own = Object.fromEntries(Object.entries(positions).map(([name, at]) => [name, fds[at]]))
      this.#connections.add({ note, fds: own as KeptConnection['fds'] })
    }
    // systemd has killed the guards together with their daemon.
    if (store.holder === 'systemd') for (const connection of this.#connections) this.#guardWhileStarting(connection)
    this.#write()
  }

  /** The connections that wait for a daemon. Forgets those that have been unmounted or aborted. */
  waiting(): KeptConnection[] {
    const unserved = (): KeptConnection[] => [...this.#connections].filter(({ guard }) => !guard)
    for (const connection of unserved()) {
      const fd = this.fuseOf(connection)
      if (fd === undefined) this.drop(connection)
      else closeSync(fd)
    }
    return unserved()
  }

  /** Returns a new descriptor of the connection, unless that has ended. */
  fuseOf({ fds }: KeptConnection): number | undefined {
    const message = native().peekFds(fds.box)
    const fd = typeof message === 'number' ? undefined : message.fds.at(0)
    return fd === undefined || native().isConnected(fd) ? fd : void closeSync(fd)
  }

  /** Keeps copies of the descriptors of a new mount. Undefined if that is not possible. */
  async add(
    note: ConnectionNote,
    { fuse, memory, below }: { fuse: number; memory: number; below: number | undefined },
  ): Promise<KeptConnection | undefined> {
    const pair = native().packetPair()
    if (typeof pair === 'number') return undefined
    const isBoxed = native().sendFds(pair[0], Buffer.from('\n'), [fuse]) === 0
    closeSync(pair[0])
    const fds = { box: pair[1], dismissal: -1, memory: native().duplicate(memory) }
    const connection = { note, fds: below === undefined ? fds : { ...fds, below: native().duplicate(below) } }
    if (isBoxed && (await this.serve(connection))) return connection
    // The mount goes on, and ends with this process.
    this.leave(connection)
    if (connection.fds.dismissal >= 0) dismissGuard(connection.fds.dismissal)
    connection.fds.dismissal = -1
    this.drop(connection)
    return undefined
  }

  /** Replaces the connection's guard with one for this process. Returns false if that is not possible. */
  async serve(connection: KeptConnection): Promise<boolean> {
    const { fds, note } = connection
    const abortFile = await openAbort(connectionOf(note.device))
    const guard = startGuard(fds.box, abortFile, this.#store.holder === 'supervisor')
    if (abortFile !== undefined) closeSync(abortFile)
    if (!guard) return false
    if (fds.dismissal >= 0) dismissGuard(fds.dismissal)
    fds.dismissal = guard.dismissal
    connection.guard = guard
    this.#connections.add(connection)
    return this.#write()
  }

  /** This process has stopped reading requests, and leaves them to a later session. */
  leave(connection: KeptConnection): void {
    connection.guard?.startWaiting()
    connection.guard = undefined
  }

  /** Ends the connection, as far as the kernel has not. May be called twice. */
  drop(connection: KeptConnection): void {
    const fds = connection.fds as Record<string, number>
    connection.guard?.abort()
    for (const [name, fd] of Object.entries(fds)) {
      if (fd >= 0) closeSync(fd)
      fds[name] = -1
    }
    // A guard that is waiting aborts the connection when its dismissal has left the store.
    if (this.#connections.delete(connection)) this.#write()
  }

  #guardWhileStarting({ fds }: KeptConnection): void {
    const guard = startGuard(fds.box, undefined, false)
    if (!guard) return
    guard.startWaiting()
    dismissGuard(fds.dismissal)
    fds.dismissal = guard.dismissal
  }

  #write(): boolean {
    const all: number[] = []
    const connections = [...this.#connections].map(({ note, fds }) => ({
      note,
      fds: Object.fromEntries(Object.entries(fds).map(([name, fd]) => [name, all.push(fd) - 1])),
    }))
    return this.#store.write(JSON.stringify({ version: KEPT_VERSION, connections } satisfies Message), all)
  }
}
