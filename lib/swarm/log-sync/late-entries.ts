/**
 * Reads the entries that a storage device has received from a device after the end of its log, because that was removed or
 * set aside. They never enter the log or the tree. The user can have their files copied into a folder
 * (lib/join/recover-files.ts).
 */
import { fail, isDfsError } from '../../errors.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import { headerOf } from '../../log/entry.js'
import type { LogName } from '../../log/log.js'
import { INO_HIGH, type Op } from '../../log/ops.js'
import { asideEndOf, isRecovered, type LateLogsHost } from '../../replica/members/late-logs.js'
import { within } from '../../util/wait.js'
import type { ChunkSwarm } from '../chunks/chunk-swarm.js'
import type { ReaderHost } from '../host.js'
import { keyOf, logKey, MAX_ENTRY_BYTES, MAX_ENTRIES_BYTES, SENT_IDS } from '../messages.js'
import type { Entries, EntryPart, NoEntries, Peer, SignedEntry, WantEntries } from '../messages.js'
import { writesFile, type LateChanges, type LateSource } from './late-changes.js'

const ANSWER_MS = 60_000
/** The log sync numbers its requests from 1, and never gets this far. */
const FIRST_REQUEST = 2 ** 48
/** Inodes of logs that this device does not know are numbered from this incarnation on. */
export const FIRST_UNKNOWN_LOG = 2 ** 20

/** The entries of a log that a peer can send. */
export interface Offer {
  peer: Peer
  log: LogName
  from: number
  to: number
}

export interface LateEntriesHost {
  readonly drive: Pick<
    ReaderHost,
    'log' | 'members' | 'settings' | 'replica' | 'timers' | 'membership' | 'keys' | 'tasks' | 'follower'
  >
  readonly chunks: Pick<ChunkSwarm, 'askWho' | 'answered' | 'moreMissing'>
  readonly peers: ReadonlyMap<Peer, unknown>
  storageOffers(): Offer[]
  send(peer: Peer, message: WantEntries): void
}

interface Request {
  peer: Peer
  parts: Buffer[]
  end(answer: SignedEntry[] | NoEntries | undefined): void
}

export class LateEntries implements LateSource {
  readonly #host: LateEntriesHost
  readonly #requests = new Map<number, Request>()
  #nextRequest = FIRST_REQUEST
  /** How far each log has been searched for files. */
  readonly #searches = new Map<string, { to: number; hasFiles: boolean; retryAtMs?: number }>()
  /** The logs in which an entry could not be opened. */
  readonly #invalid = new Set<string>()
  readonly #unknownLogs = new Map<string, number>()
  #isSearching = false

  constructor(host: LateEntriesHost) {
    this.#host = host
  }

  list(): LateChanges[] {
    const { members, settings } = this.#host.drive
    const offers = this.#offers()
    const devices = new Map(offers.map(({ log }) => [keyOf(log.device), log.device]))
    return [...devices.values()].map((device) => {
      const own = offers.filter(({ log }) => log.device.equals(device))
      const position = own.reduce((sum, { to }) => sum + to, 0)
      const isAside = members.get(device) !== undefined
      return {
        device,
        isAside,
        name: members.author(device)?.name ?? encodeZ32(device).slice(0, 8),
        position,
        isRecovered: isAside
          ? isRecovered(this.#logs, device, position)
          : position <= Number(settings.ofDevice(device, 'recovered') ?? 0),
        hasFiles: own.some(({ log }) => this.#searches.get(logKey(log))?.hasFiles),
        hasGap: () => own.some(({ log, from }) => from > this.#endOf(log) + 1 || this.#invalid.has(logKey(log))),
        ops: () => this.#opsOf(own),
      }
    })
  }

  async held(ids: readonly Buffer[]): Promise<Set<string>> {
    const held = new Set<string>()
    for (const peer of [...this.#host.peers.keys()]) {
      const wanted = ids.filter((id) => !held.has(keyOf(id)))
      for (let at = 0; at < wanted.length; at += SENT_IDS.value)
        await this.#ask(peer, wanted.slice(at, at + SENT_IDS.value), held)
    }
    return held
  }

  fetchMissing(): void {
    this.#host.chunks.moreMissing()
  }

  tick(): void {
    const { timers, tasks } = this.#host.drive
    if (this.#isSearching) return
    const offer = this.#offers().find(({ log, to }) => {
      const search = this.#searches.get(logKey(log))
      return !search || (!search.hasFiles && search.to < to && timers.nowMs() >= (search.retryAtMs ?? 0))
    })
    if (!offer) return
    this.#isSearching = true
    this.#search(offer)
      .catch((error: unknown) => {
        this.#searches.set(logKey(offer.log), { to: 0, hasFiles: false, retryAtMs: timers.nowMs() + ANSWER_MS })
        tasks.failRequest(error, { changesDrive: false })
      })
      .finally(() => (this.#isSearching = false))
  }

  /** Returns false if the message is for the log sync. */
  received(peer: Peer, message: Entries | EntryPart | NoEntries): boolean {
    const request = this.#requests.get(message.request)
    if (request?.peer !== peer) return message.request >= FIRST_REQUEST
    if (message.type !== 'entryPart') request.end(message.type === 'entries' ? message.entries : message)
    else if (message.offset !== request.parts.reduce((sum, { length }) => sum + length, 0)) request.end(undefined)
    else {
      const { offset, part, signedBytes, sealedBytes } = message
      request.parts.push(Buffer.from(part))
      if (offset + part.length < signedBytes + sealedBytes) return true
      const whole = Buffer.concat(request.parts)
      request.end([{ signed: whole.subarray(0, signedBytes), sealed: whole.subarray(signedBytes) }])
    }
    return true
  }

  down(peer: Peer): void {
    for (const request of this.#requests.values()) if (request.peer === peer) request.end(undefined)
  }

  /** The longest offer of each log. The log that the removal has cut comes before those that began later. */
  #offers(): Offer[] {
    const { replica, members, membership, keys, follower } = this.#host.drive
    const { removedLogs } = replica
    if (
      (!membership.digest && replica.fencing.isEmpty) ||
      !keys.canWrite ||
      follower ||
      membership.isRemoved ||
      removedLogs.hasRejected
    )
      return []
    const longest = new Map<string, Offer>()
    for (const offer of this.#host.storageOffers()) {
      if (members.author(offer.log.device)?.role !== 'full') continue
      const from = Math.max(offer.from, this.#endOf(offer.log) + 1)
      if (offer.to >= from && offer.to > (longest.get(logKey(offer.log))?.to ?? 0))
        longest.set(logKey(offer.log), { ...offer, from })
    }
    return [...longest.values()].sort((a, b) => b.from - a.from)
  }

  #endOf(log: LogName): number {
    const end = this.#host.drive.replica.removedLogs.endOf(log)
    return end < Infinity ? end : asideEndOf(this.#logs, log)
  }

  get #logs(): LateLogsHost {
    const { log, settings, replica } = this.#host.drive
    return { log, settings, fencing: replica.fencing }
  }

  async #search(offer: Offer): Promise<void> {
    let hasFiles = false
    for await (const op of this.#opsOf([offer])) {
      hasFiles = writesFile(op)
      if (hasFiles) break
    }
    this.#searches.set(logKey(offer.log), { to: offer.to, hasFiles })
  }

  async *#opsOf(offers: readonly Offer[]): AsyncGenerator<Op> {
    for (const offer of offers) yield* this.#opsIn(offer)
  }

  /** Ends at an invalid entry, so that a thief cannot make the earlier ones unreadable. */
  async *#opsIn(offer: Offer): AsyncGenerator<Op> {
    for (let seq = offer.from; seq <= offer.to;) {
      for (const entry of await this.#entries({ ...offer, from: seq }, MAX_ENTRIES_BYTES)) {
        const ops = this.#open(offer.log, seq++, entry)
        if (!ops) return void this.#invalid.add(logKey(offer.log))
        yield* ops
      }
    }
  }

  #open(name: LogName, seq: number, { signed, sealed }: SignedEntry): Op[] | undefined {
    const { log, keys } = this.#host.drive
    const header = headerOf(signed)
    if (header?.seq !== seq || !header.drive.equals(keys.driveId) || !header.incarnation.equals(name.incarnation))
      return undefined
    try {
      return log.open(signed, sealed, name.device, (id) => this.#numberOf(id)).ops
    } catch (error) {
      if (isDfsError(error)) return undefined
      throw error
    }
  }

  #numberOf(incarnation: Buffer): number {
    const known = this.#host.drive.log.find(incarnation)
    if (known >= 0) return known
    const key = keyOf(incarnation)
    if (!this.#unknownLogs.has(key)) {
      const number = FIRST_UNKNOWN_LOG + this.#unknownLogs.size
      if (!Number.isSafeInteger(number * INO_HIGH)) throw fail('EIO', 'the log entries refer to too many logs')
      this.#unknownLogs.set(key, number)
    }
    return this.#unknownLogs.get(key)!
  }

  /** Returns at least one entry. */
  async #entries(offer: Offer, limitBytes: number): Promise<SignedEntry[]> {
    const { peer, log, from, to } = offer
    const request = this.#nextRequest++
    const answered = new Promise<SignedEntry[] | NoEntries | undefined>((end) => {
      if (!this.#host.peers.has(peer)) return end(undefined)
      this.#requests.set(request, { peer, parts: [], end })
      this.#host.send(peer, { type: 'wantEntries', request, ...log, from, to, limitBytes })
    })
    const answer = await within(ANSWER_MS, answered, this.#host.drive.timers)
    this.#requests.delete(request)
    if (Array.isArray(answer)) return answer
    if (answer?.needBytes && limitBytes < MAX_ENTRY_BYTES) return this.#entries(offer, MAX_ENTRY_BYTES)
    throw fail('EIO', 'the storage device has not sent the changes of that device; try again')
  }

  async #ask(peer: Peer, ids: Buffer[], held: Set<string>): Promise<void> {
    const { chunks, drive } = this.#host
    const open = new Set(ids.map(keyOf))
    let stop = (): void => {}
    const answered = new Promise<true>((resolve) => {
      stop = chunks.answered.on((by, some, isHeld) => {
        for (const key of by === peer ? some.map(keyOf) : []) if (open.delete(key) && isHeld) held.add(key)
        if (open.size === 0) resolve(true)
      })
    })
    chunks.askWho(peer, ids)
    if (!(await within(ANSWER_MS, answered, drive.timers).finally(stop)))
      throw fail('EIO', 'a device has not said which file contents it has; try again')
  }
}
