/**
 * Remembers the devices whose records contradict this device's, so that the user can follow one. The offers of present and
 * former members are stored in the index, because a mailbox or a backup may show them only once.
 */
import type { Clock } from '../clock.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Database } from '../store/index/database.js'
import { BoundedMap } from '../util/bounded-map.js'
import { Signal } from '../util/signal.js'
import { loadRivals, saveRivals, type Rival } from './rival-table.js'
import { hex } from './standing.js'

const MAX_KNOWN = 16
/** A removed device can connect under any number of new keys. They must not displace a real device. */
const MAX_STRANGERS = 4
/** A stolen device could generate a key whose id shares a shorter prefix. */
const MIN_FOLLOWED_CHARS = 12
const DAY_MS = 86_400_000
/** A rival that has not been heard of for this long is forgotten. */
const KEPT_MS = 14 * DAY_MS

export class Rivals {
  readonly #known = new BoundedMap<string, Rival>(MAX_KNOWN)
  readonly #strangers = new BoundedMap<string, Rival>(MAX_STRANGERS)
  readonly #db: Database
  readonly #clock: Pick<Clock, 'nowMs'>
  /** Emitted in the transaction that stores a change, with the rival if there is news of one. */
  readonly stored = new Signal<[rival: Rival | undefined]>()

  constructor(db: Database, clock: Pick<Clock, 'nowMs'>) {
    this.#db = db
    this.#clock = clock
    for (const rival of loadRivals(db)) this.#known.set(hex(rival.device), rival)
  }

  get all(): Rival[] {
    return [...this.#known.values(), ...this.#strangers.values()].filter((rival) => this.#ageMs(rival) < KEPT_MS)
  }

  note(offered: Omit<Rival, 'heardMs'>, isKnown: boolean): void {
    const id = hex(offered.device)
    const earlier = this.all.find(({ device }) => device.equals(offered.device))
    if (earlier?.isFirstHand && !offered.isFirstHand) return
    if (offered.refused.length === 0) return this.forget(offered.device)
    const rival = { ...offered, heardMs: Math.floor(this.#clock.nowMs()) }
    if (!isKnown && !this.#known.has(id)) return void this.#strangers.set(id, rival)
    const stored = this.#known.get(id)
    if (stored && isSame(stored, rival) && this.#ageMs(stored) < DAY_MS) return
    this.#strangers.delete(id)
    this.#known.set(id, rival)
    this.#store(rival)
  }

  forget(device: Buffer): void {
    this.#strangers.delete(hex(device))
    if (this.#known.delete(hex(device))) this.#store(undefined)
  }

  /** `id` is the start of the device's id. Throws ENOENT. */
  find(id: string): Rival {
    const [rival, ...others] = this.all.filter(({ device }) => encodeZ32(device).startsWith(id))
    if (rival && others.length === 0 && id.length >= MIN_FOLLOWED_CHARS) return rival
    throw fail(
      'ENOENT',
      'no device with that id has a different list of members; dfs status shows the ids of those that do',
    )
  }

  saveTo(db: Database): void {
    saveRivals(
      db,
      [...this.#known.values()].filter((rival) => this.#ageMs(rival) < KEPT_MS),
    )
  }

  #store(rival: Rival | undefined): void {
    this.saveTo(this.#db)
    this.stored.emit(rival)
  }

  #ageMs({ heardMs }: Rival): number {
    return this.#clock.nowMs() - heardMs
  }
}

function isSame(a: Rival, b: Rival): boolean {
  return (
    a.isFirstHand === b.isFirstHand &&
    a.refused.join() === b.refused.join() &&
    Buffer.concat(a.offer).equals(Buffer.concat(b.offer))
  )
}
