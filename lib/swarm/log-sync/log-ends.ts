/** Tells the log sync where the logs of ended incarnations and removed devices stop, so that it asks for no more. */
import { isDfsError } from '../../errors.js'
import type { LogName } from '../../log/log.js'
import type { Hello } from '../hello.js'
import type { SwarmHost } from '../host.js'
import type { Peer } from '../messages.js'
import type { Link } from '../net/link.js'

export interface LogEndsParts {
  drive: Pick<SwarmHost, 'replica' | 'log' | 'journal' | 'device' | 'keys' | 'membership' | 'kept'>
  peers: ReadonlyMap<Peer, { link: Link; hello: Hello }>
  /** The local index of a log, or -1. */
  find(log: LogName): number
  /** No entry after `seq` is wanted. */
  end(log: LogName, seq: number): void
}

export class LogEnds {
  readonly #p: LogEndsParts
  /** The ends that the sync has been told, by incarnation. */
  readonly #told = new Map<number, number>()

  constructor(parts: LogEndsParts) {
    this.#p = parts
  }

  /** Whether this device has applied entries of a removed device that do not count. A storage device applies none. */
  get hasRejected(): boolean {
    return !this.#p.drive.kept && this.#p.drive.replica.removedLogs.hasRejected
  }

  /** Passes on the ends that have changed since the last call. */
  update(): void {
    const { replica, log } = this.#p.drive
    for (const inc of replica.fencing?.ended() ?? []) {
      const end = replica.fencing!.cap(inc)
      if (this.#told.get(inc) === end) continue
      const isFirst = !this.#told.has(inc)
      this.#told.set(inc, end)
      if (isFirst) this.#tellKeepers(inc)
      this.#p.end({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc) }, end)
      if (isFirst && log.head(inc).seq === 0) this.#reconnect(log.deviceOf(inc))
    }
  }

  /** Passes on the ends of the logs that a peer offers. This device may not know the logs of a removed device. */
  offered(logs: readonly LogName[]): void {
    const { membership, replica } = this.#p.drive
    const { fencing, removedLogs } = replica
    if (!membership.digest && fencing?.isEmpty !== false) return
    for (const name of logs) {
      const inc = this.#p.find(name)
      // A storage device goes on offering the entries after the end.
      if (fencing?.isEnded(inc)) this.#p.end(name, fencing.cap(inc))
      else if (!membership.digest) continue
      else if (inc < 0 || !fencing) this.#p.end(name, removedLogs.endOf(name))
      // A device with rejected entries takes as many as the entries of members need.
      else this.#p.end(name, removedLogs.mayExceedEnd(name.device) ? Infinity : fencing.cap(inc))
    }
  }

  /** See RemovedLogs.endDeadlock. */
  endDeadlock(): void {
    const { replica, device, journal } = this.#p.drive
    const hasRejected = (other: Buffer): boolean =>
      this.#p.peers.get(other.toString('hex'))?.hello.standing?.hasRejected === true
    try {
      if (!journal.stopped) replica.removedLogs.endDeadlock(device.publicKey, hasRejected)
    } catch (error) {
      // At the limit of records, both go on with what they have.
      if (!isDfsError(error)) throw error
    }
  }

  /** A storage device learns from a new handshake that it needs a snapshot from which the log's device can resync. */
  #tellKeepers(inc: number): void {
    const { peers, drive } = this.#p
    const device = drive.log.deviceOf(inc)
    if (!drive.keys.canWrite || device.equals(drive.device.publicKey) || peers.has(device.toString('hex'))) return
    const id = drive.log.incarnationId(inc)
    for (const { link, hello } of drive.membership.standing.includes(device) ? peers.values() : []) {
      const knows = hello.view?.ended.some((ended) => ended.equals(id))
      if (hello.kind === 'storage' && !knows) this.#reconnect(link.peer)
    }
  }

  /** A newcomer whose log is refused may refuse ours too, so it must learn of the end from a new handshake. */
  #reconnect(device: Buffer): void {
    const link = this.#p.peers.get(device.toString('hex'))?.link
    if (!link) return
    this.#p.drive.journal.settle().then(
      () => link.close('the device is resyncing'),
      () => {
        // The journal has stopped, and reports that to every caller.
      },
    )
  }
}
