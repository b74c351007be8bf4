/**
 * Finds out when this device has the log entries that the others had when a request began. Only answers to a question
 * that was asked after that count (questions.ts). A storage device that answers, or a mailbox that is read and written,
 * stands in for a device that is off. The answers also show which devices have this one's entries.
 */
import type { AbsentDevice } from '../api.js'
import type { Timers } from '../clock.js'
import { decodeZ32, encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import type { KnownCopies } from './known-copies.js'
import type { Heads, OpenQuestion } from './questions.js'
import type { Reports } from './reports.js'

/** A device that is on has this long to connect and answer for itself. */
const CONNECT_MS = 2000
/** The pause before the mailboxes are tried again. */
const MAILBOX_RETRY_MS = 10_000

export interface BarrierHost {
  readonly device: { readonly publicKey: Buffer }
  readonly timers: Pick<Timers, 'nowMs'>
  readonly replica: Pick<Replica, 'log' | 'members' | 'fencing' | 'liveness'>
  /** `members`: the connected devices. */
  readonly receipts: { readonly members: string[] }
  /** As Mailboxes.exchange. */
  exchangeMail(): Promise<{ device: string; mailbox: string }[]>
}

/** Devices are named by their keys in hex. */
export class Barrier implements Disposable {
  readonly #host: BarrierHost
  readonly #reports: Reports
  readonly #copies: KnownCopies
  readonly #question: OpenQuestion
  readonly #beganMs: number
  /** The first answer of each device, so that later writes do not prolong the wait. */
  readonly #answers = new Map<string, Heads>()
  #connected = new Set<string>()
  #everConnected = new Set<string>()
  /** The name of the mailbox through which each device has been served. */
  readonly #mailboxes = new Map<string, string>()
  #mailboxesDueMs = 0

  constructor(host: BarrierHost, { reports, copies }: { reports: Reports; copies: KnownCopies }) {
    this.#host = host
    this.#reports = reports
    this.#copies = copies
    this.#beganMs = host.timers.nowMs()
    this.#question = reports.ask()
  }

  [Symbol.dispose](): void {
    this.#question[Symbol.dispose]()
  }

  /** The devices that have not answered, or whose entries have not arrived. Call it repeatedly. */
  pending(): string[] {
    this.#connected = new Set(this.#host.receipts.members)
    this.#everConnected = this.#everConnected.union(this.#connected)
    const asked = this.#asked()
    for (const device of asked) this.#noteAnswer(device)
    if (asked.some((device) => this.#isOff(device))) this.#useMailboxes()
    const own = this.#host.replica.log.headsById()
    return asked.filter((device) => !this.#hasEntriesOf(device, own) && this.standInFor(device) === undefined)
  }

  /** The devices that have answered, and whether each had these entries on its disk then. Call it repeatedly. */
  whoHas(wanted: Heads): Map<string, boolean> {
    for (const device of this.#host.receipts.members) this.#noteAnswer(device)
    const covers = (heads: Heads): boolean => [...wanted].every(([log, seq]) => (heads.get(log) ?? 0) >= seq)
    return new Map([...this.#answers].map(([device, heads]) => [device, covers(heads)]))
  }

  isConnected(device: string): boolean {
    return this.#connected.has(device)
  }

  /** What takes the place of a device that is off, as of the last call of `pending`. */
  standInFor(device: string): AbsentDevice['standIn'] | undefined {
    if (!this.#isOff(device)) return undefined
    const mailbox = this.#mailboxes.get(device)
    if (mailbox !== undefined) return { kind: 'mailbox', name: mailbox }
    for (const other of this.#connected) {
      const member = this.#answers.has(other) && this.#host.replica.members.get(Buffer.from(other, 'hex'))
      if (member && member.role === 'storage') return { kind: 'storage', name: member.name }
    }
    return undefined
  }

  /** The devices for which something else has stood in. */
  absent(): AbsentDevice[] {
    const { members, liveness } = this.#host.replica
    return this.#asked().flatMap((device) => {
      const [key, standIn] = [Buffer.from(device, 'hex'), this.standInFor(device)]
      if (!standIn) return []
      const heardMs = this.#reports.of(device) ? liveness.heardMs(key) : null
      return { device: encodeZ32(key), name: members.get(key)!.name, heardMs, standIn }
    })
  }

  /** A read-only device has nothing that the others lack. One that is drained is expected to be switched off. */
  #asked(): string[] {
    const { device, replica } = this.#host
    return this.#copies
      .remaining(device.publicKey)
      .filter(({ key }) => replica.members.get(key)?.role !== 'read-only')
      .filter(({ key, isLeaving }) => !isLeaving || this.#connected.has(key.toString('hex')))
      .map(({ key }) => key.toString('hex'))
  }

  /** A device that has answered through others is on, although it has no link to this one. */
  #isOff(device: string): boolean {
    if (this.#connected.has(device) || this.#host.timers.nowMs() - this.#beganMs < CONNECT_MS) return false
    return !this.#answers.has(device) || this.#everConnected.has(device)
  }

  #noteAnswer(device: string): void {
    const latest = this.#question.answerIn(this.#reports.of(device)?.dialog)
    if (!latest) return
    const first = this.#answers.get(device) ?? latest
    this.#answers.set(device, new Map([...first].map(([log, seq]) => [log, Math.min(seq, latest.get(log) ?? 0)])))
  }

  #hasEntriesOf(device: string, own: Heads): boolean {
    const { log, fencing } = this.#host.replica
    const heads = this.#answers.get(device)
    if (!heads) return false
    return [...heads].every(([id, seq]) => {
      const ownSeq = own.get(id) ?? 0
      if (ownSeq >= seq) return true
      // The log of a device that was removed or set aside has an end, behind which this device takes nothing.
      const index = log.find(Buffer.from(id, 'latin1'))
      return index > 0 && ownSeq >= fencing.cap(index)
    })
  }

  #useMailboxes(): void {
    const { timers } = this.#host
    if (timers.nowMs() < this.#mailboxesDueMs) return
    this.#mailboxesDueMs = Infinity
    void this.#host.exchangeMail().then((served) => {
      for (const { device, mailbox } of served) this.#mailboxes.set(decodeZ32(device).toString('hex'), mailbox)
      this.#mailboxesDueMs = timers.nowMs() + MAILBOX_RETRY_MS
    })
  }
}
