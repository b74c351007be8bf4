/**
 * Carries the question which chunks nobody needs (lib/storage-peer/garbage-collector.ts) between devices:
 * asks one that may write after the other, and answers where the drive's state can be read.
 */
import type { Certificate } from '../keys/certificate.js'
import { MAX_HAVE_LOGS } from '../limits.js'
import type { AppliedLog, LogName } from '../log/log.js'
import type { AnsweredLog } from '../maintenance/unreferenced-chunks.js'
import type { SwarmHost } from './host.js'
import type { Mesh } from './mesh/mesh.js'
import type { Peer, ReleaseMessage, Releases } from './messages.js'

/** A device that is busy takes its time. */
const ANSWER_MS = 30_000

export interface ReleaseLinkHost {
  drive: SwarmHost
  mesh?: Pick<Mesh, 'dialable' | 'isWriter' | 'reach'>
  peers: ReadonlyMap<Peer, { certificate: Certificate | undefined }>
  /** Whether a peer says that it holds a log up to an entry. */
  holds(peer: Peer, log: LogName, seq: number): boolean
  /** What this device has is about to be replaced: it says nothing more. */
  isReplaced(): boolean
  send(peer: Peer, m: ReleaseMessage): void
}

export class ReleaseLink {
  readonly #p: ReleaseLinkHost
  /** Our question, and whom it was put to. */
  #asking: { peer: Peer; ids: Set<string>; end: (answer: Releases | undefined) => void } | null = null
  /** Whom to ask first: who answered last. */
  #last: Peer | undefined
  /** Whose questions wait for an answer. */
  readonly #waiting = new Set<Peer>()
  #isClosed = false

  constructor(host: ReleaseLinkHost) {
    this.#p = host
    if (host.drive.garbageCollector) host.drive.garbageCollector.ask = (ids, withoutHistory) => this.#ask(ids, withoutHistory)
  }

  /** A peer has connected, or has been enrolled. */
  up(peer: Peer): void {
    if (this.#p.peers.get(peer)?.certificate?.role === 'full') this.#p.drive.garbageCollector?.keepers.seen(peer)
  }

  /** The device with the longest history may be one that is reached only through others. */
  async #ask(ids: Buffer[], withoutHistory: boolean): Promise<Releases | undefined> {
    const { mesh, drive } = this.#p
    const indirect = mesh?.dialable.filter((device) => mesh.isWriter(device)) ?? []
    for (const device of indirect) drive.garbageCollector!.keepers.seen(device)
    const answer = await this.#askPeers(ids, withoutHistory)
    if (answer || indirect.length === 0 || this.#isClosed) return answer
    await mesh!.reach(indirect)
    return this.#askPeers(ids, withoutHistory)
  }

  async #askPeers(ids: Buffer[], withoutHistory: boolean): Promise<Releases | undefined> {
    const { keepers } = this.#p.drive.garbageCollector!
    if (this.#asking) return undefined
    const full = [...this.#p.peers].filter(([, p]) => p.certificate?.role === 'full').map(([peer]) => peer)
    full.sort((a, b) => Number(b === this.#last) - Number(a === this.#last))
    for (const peer of full) this.up(peer)
    const answers = new Map<Peer, Releases>()
    for (const peer of full) {
      const answer = await this.#one(peer, ids, withoutHistory)
      if (this.#isClosed) return undefined
      if (!answer || answer.logs.length === 0) continue
      keepers.answered(peer, answer.historyCutMs)
      answers.set(peer, answer)
      // This answer may show that an earlier one came from the device with the longest history.
      const best = [...answers.keys()].find((one) => withoutHistory || keepers.mayAnswer(one))
      if (best !== undefined) return answers.get((this.#last = best))
    }
    return undefined
  }

  #one(peer: Peer, ids: Buffer[], withoutHistory: boolean): Promise<Releases | undefined> {
    if (this.#isClosed || !this.#p.peers.has(peer)) return Promise.resolve(undefined)
    return new Promise((resolve) => {
      const stop = this.#p.drive.timers.after(ANSWER_MS, () => this.#asking?.end(undefined))
      const end = (answer: Releases | undefined) => {
        stop()
        this.#asking = null
        resolve(answer)
      }
      this.#asking = { peer, ids: new Set(ids.map((id) => id.toString('latin1'))), end }
      this.#p.send(peer, { type: 'askReleases', ids, ...(withoutHistory && { withoutHistory }) })
    })
  }

  /** Of who has not the full key, or was not asked, it counts for nothing; nor does what was not asked about. */
  answered(peer: Peer, m: Releases): void {
    const asking = this.#asking
    if (asking?.peer !== peer || this.#p.peers.get(peer)?.certificate?.role !== 'full') return
    asking.end({ ...m, ids: m.ids.filter((id) => asking.ids.has(id.toString('latin1'))) })
  }

  /** One question of each at a time, in a turn of its own; more than that nobody asks. */
  asked(peer: Peer, ids: Buffer[], withoutHistory = false): void {
    const { drive, send } = this.#p
    if (this.#waiting.has(peer)) return
    this.#waiting.add(peer)
    drive.timers.soon(() => {
      this.#waiting.delete(peer)
      if (this.#isClosed || !this.#p.peers.has(peer)) return
      const dead = drive.journal.stopped || this.#p.isReplaced() ? undefined : drive.deadChunks?.(ids, withoutHistory)
      const logs = dead ? [...dead.logs, ...this.#emptyLogs()].slice(0, MAX_HAVE_LOGS) : []
      const historyCutMs = dead?.historyCutMs
      send(peer, {
        type: 'releases', logs: logs.map((log) => ({ ...log, end: this.#endOf(log, logs) })), ids: dead?.ids ?? [],
        ...(historyCutMs !== undefined && { historyCutMs }),
      })
    })
  }

  /** The logs that were ended before their first entry. A storage device may hold entries of them all the same. */
  #emptyLogs(): AppliedLog[] {
    const { log, replica: { fencing } } = this.#p.drive
    if (!fencing) return []
    const empty = [...fencing.ended()].filter((inc) => fencing.limit(inc) === 0 && log.head(inc).seq === 0)
    return empty.map((inc) => ({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc), seq: 0 }))
  }

  #endOf({ incarnation, device, seq }: AppliedLog, all: AppliedLog[]): NonNullable<AnsweredLog['end']> {
    const { log, replica: { fencing }, device: self } = this.#p.drive
    if (fencing?.limit(log.find(incarnation)) !== seq) return 'open'
    // A device has finished its resync before it connects with a new log.
    const author = device.toString('hex')
    const isWhole = (next: AppliedLog): boolean => this.#p.holds(author, next, next.seq) && !this.#p.holds(author, next, next.seq + 1)
    const isBack = all.some((next) => next.device.equals(device) && !fencing.isEnded(log.find(next.incarnation)) && isWhole(next))
    return isBack || device.equals(self.publicKey) ? 'replaced' : 'ended'
  }

  down(peer: Peer): void {
    if (this.#asking?.peer === peer) this.#asking.end(undefined)
  }

  close(): void {
    this.#isClosed = true
    const { garbageCollector } = this.#p.drive
    if (garbageCollector) garbageCollector.ask = null
    this.#asking?.end(undefined)
  }
}
