/** How much of each log is durable on this device. Only that much is announced or sent to others. */
import { knob } from '../../knobs.js'
import type { LogName } from '../../log/log.js'
import type { SwarmHost } from '../host.js'
import { SENT_ENTRIES, MAX_ENTRIES_BYTES, type HeldLog, type SignedEntry } from '../messages.js'

/** The most entries of this device that are pushed at a time. */
const MAX_PUSHED = knob('durable-logs.MAX_PUSHED', 64)

/** New entries of this device. If they do not fit into a message, there are none, and peers have to request them. */
export interface OwnEntries {
  held: HeldLog
  from: number
  entries: SignedEntry[]
}

export class DurableLogs {
  readonly #drive: Pick<SwarmHost, 'log' | 'journal'>
  /** By local index. */
  readonly #durable: Map<number, number>

  constructor(drive: Pick<SwarmHost, 'log' | 'journal'>) {
    this.#drive = drive
    this.#durable = drive.log.heads()
  }

  /** The local index of a log, or -1. */
  find(name: LogName): number {
    const { log } = this.#drive
    const inc = log.find(name.incarnation)
    return inc >= 0 && log.deviceOf(inc).equals(name.device) ? inc : -1
  }

  /** By default, of all logs. */
  held(incs: number[] = [...this.#durable.keys()]): HeldLog[] {
    const { log } = this.#drive
    return incs.flatMap((inc) => {
      const seq = this.#durable.get(inc) ?? 0
      const hash = this.#hashAt(inc, seq)
      if (seq === 0 || !hash) return []
      const first = Math.min(log.head(inc).first, seq + 1)
      return [{ incarnation: log.incarnationId(inc), device: log.deviceOf(inc), first, seq, hash }]
    })
  }

  /** Also of entries that are applied, but not durable yet. */
  hashOf(name: LogName, seq: number): Buffer | undefined {
    const inc = this.find(name)
    return inc < 0 ? undefined : this.#hashAt(inc, seq)
  }

  /** As EntryReader.read. */
  read(name: LogName, from: number, to: number, limitBytes: number): SignedEntry[] {
    const { log } = this.#drive
    const inc = this.find(name)
    if (inc < 0 || from < log.head(inc).first) return []
    const last = Math.min(to, this.#durable.get(inc) ?? 0, from + SENT_ENTRIES.value - 1)
    return log.stored(inc, from, limitBytes).slice(0, Math.max(0, last - from + 1))
  }

  /** The journal has made these heads durable. Returns what is new in the log of this device, and in the others. */
  advance(heads: ReadonlyMap<number, number>): { own: OwnEntries | undefined; others: HeldLog[] } {
    const changed: number[] = []
    let own: OwnEntries | undefined
    for (const [inc, seq] of heads) {
      const before = this.#durable.get(inc) ?? 0
      if (seq <= before) continue
      this.#durable.set(inc, seq)
      if (inc === this.#drive.journal.incarnation) own = this.#ownEntries(inc, before + 1)
      else changed.push(inc)
    }
    return { own, others: this.held(changed) }
  }

  /** These logs have become shorter. */
  cutBack(incs: readonly number[]): void {
    for (const inc of incs) this.#durable.set(inc, this.#drive.log.head(inc).seq)
  }

  #ownEntries(inc: number, firstNew: number): OwnEntries | undefined {
    const held = this.held([inc]).at(0)
    if (!held) return undefined
    const from = Math.max(firstNew, held.seq - MAX_PUSHED.value + 1)
    const entries = this.#drive.log.stored(inc, from, MAX_ENTRIES_BYTES).slice(0, held.seq - from + 1)
    return from + entries.length - 1 === held.seq ? { held, from, entries } : { held, from: held.seq + 1, entries: [] }
  }

  #hashAt(inc: number, seq: number): Buffer | undefined {
    const { log } = this.#drive
    const head = log.head(inc)
    return seq > head.seq ? undefined : seq === head.seq ? head.hash : log.hashAt(inc, seq)
  }
}
