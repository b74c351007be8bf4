/** Remembers the devices whose records contradict this device's, so that the user can follow one. */
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { BoundedMap } from '../util/bounded-map.js'
import { hex } from './standing.js'

const MAX_KNOWN = 16
/** A removed device can connect under any number of new keys. They must not displace a real device. */
const MAX_STRANGERS = 4
/** A stolen device could generate a key whose id shares a shorter prefix. */
const MIN_FOLLOWED_CHARS = 12

export interface Rival {
  device: Buffer
  name: string
  /** Its records, which have not been verified. */
  offer: readonly Buffer[]
  /** The ids of those that make it a rival. */
  refused: readonly string[]
}

export class Rivals {
  readonly #known = new BoundedMap<string, Rival>(MAX_KNOWN)
  readonly #strangers = new BoundedMap<string, Rival>(MAX_STRANGERS)

  get all(): Rival[] {
    return [...this.#known.values(), ...this.#strangers.values()]
  }

  note(rival: Rival, isKnown: boolean): void {
    this.forget(rival.device)
    const rivals = isKnown ? this.#known : this.#strangers
    if (rival.refused.length > 0) rivals.set(hex(rival.device), rival)
  }

  forget(device: Buffer): void {
    for (const rivals of [this.#known, this.#strangers]) rivals.delete(hex(device))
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
}
