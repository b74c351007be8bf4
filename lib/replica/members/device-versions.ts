/** Remembers the version of dfs that each device had at its last contact, so that the user learns which one to upgrade. */
import type { Clock } from '../../clock.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import type { Journal } from '../../log/journal.js'
import type { Log } from '../../log/log.js'
import { mismatchText, PROTOCOL, type Version } from '../../protocol.js'
import type { Database } from '../../store/index/database.js'
import { Signal } from '../../util/signal.js'
import type { Members } from './members.js'

/** Anybody with a key of the drive can connect under any number of identities. */
const MAX_GUESTS = 8
/** After this long without contact, a device counts as absent, and its version as unknown. */
const MISMATCH_MS = 14 * 86_400_000
/** The time of a contact is stored with this precision. */
const STEP_MS = 3_600_000

export interface DeviceVersionsHost {
  readonly db: Database
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Pick<Log, 'heads' | 'deviceOf'>
  readonly journal: Pick<Journal, 'stopped' | 'touched'>
  readonly members: Pick<Members, 'get'>
}

interface Contact extends Version {
  /** Only if the protocol numbers differ. `entries` is the number of the device's entries that were here at the time. */
  mismatch?: { name: string; atMs: number; entries: number }
}

export class DeviceVersions {
  /** Emitted once for each device that cannot sync, with a line for the log. */
  readonly mismatched = new Signal<[text: string]>()
  readonly #host: DeviceVersionsHost
  /** By key in hex, with the latest contact last. */
  readonly #contacts: Map<string, Contact>
  readonly #reported = new Set<string>()

  constructor(host: DeviceVersionsHost) {
    this.#host = host
    this.#contacts = new Map(JSON.parse(host.db.getMeta('device_versions') ?? '[]') as [string, Contact][])
  }

  /** Notes what a device says about itself, in a handshake or in a letter that it wrote at `atMs`. */
  note(device: Buffer, said: Version & { name: string }, atMs = this.#host.clock.nowMs()): void {
    const { protocol, release } = said
    const key = device.toString('hex')
    const contact: Contact = { protocol, release }
    if (protocol !== PROTOCOL) {
      const name = this.#host.members.get(device)?.name ?? (said.name || encodeZ32(device).slice(0, 8))
      contact.mismatch = { name, atMs: atMs - (atMs % STEP_MS), entries: this.#entriesOf(device) }
      if (!this.#reported.has(key)) this.mismatched.emit(mismatchText(name, contact))
      this.#reported.add(key)
    }
    if (JSON.stringify(contact) === JSON.stringify(this.#contacts.get(key))) return
    this.#contacts.delete(key)
    this.#contacts.set(key, contact)
    this.#save()
  }

  /**
   * Undefined if it is not known. A mismatch lapses when further entries of the device arrive, because it may have been
   * upgraded and sync through others. If it has not, its next contact says so again.
   */
  of(device: Buffer): Version | undefined {
    const contact = this.#contacts.get(device.toString('hex'))
    const mismatch = contact?.mismatch
    const hasLapsed =
      mismatch &&
      (this.#host.clock.nowMs() - mismatch.atMs > MISMATCH_MS || mismatch.entries !== this.#entriesOf(device))
    return hasLapsed ? undefined : contact
  }

  /** The devices that cannot sync with this one, including those that are not enrolled. */
  mismatches(): { device: Buffer; name: string }[] {
    return [...this.#contacts].flatMap(([key, { mismatch }]) => {
      const device = Buffer.from(key, 'hex')
      return mismatch && this.of(device) ? { device, name: mismatch.name } : []
    })
  }

  #entriesOf(device: Buffer): number {
    const { log } = this.#host
    return [...log.heads()].reduce((sum, [inc, seq]) => (log.deviceOf(inc).equals(device) ? sum + seq : sum), 0)
  }

  #save(): void {
    const { db, journal, members } = this.#host
    const guests = [...this.#contacts.keys()].filter((key) => !members.get(Buffer.from(key, 'hex')))
    for (const key of guests.slice(0, -MAX_GUESTS)) {
      this.#contacts.delete(key)
      this.#reported.delete(key)
    }
    if (journal.stopped) return
    db.setMeta('device_versions', JSON.stringify([...this.#contacts]))
    journal.touched('derived')
  }
}
