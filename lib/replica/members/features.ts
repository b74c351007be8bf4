/**
 * What devices of one drive may exchange that not every dfs knows: each feature
 * begins when all members know it, and until then nobody uses it.
 *
 *   known   each device states in the drive which features its dfs knows: a
 *           setting of it (lib/tree/settings.ts), which devices of before leave alone
 *   begun   a device that sees that all know a feature states that it has begun,
 *           for good; members that are set aside, or silent for as long, do not count
 *   used    by a device that has that statement: whoever gets what it makes has
 *           got the statement before it, for the log goes in causal order
 *
 * A device that does not know what has begun is refused in the handshake until
 * its dfs is upgraded: one that was set aside, or that joined elsewhere at that
 * moment. It would take what it cannot read for lies.
 */
import type { Clock, Timers } from '../../clock.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import { ASIDE_AFTER_MS } from '../../limits.js'
import type { Settings } from '../../tree/settings.js'
import { Alarm } from '../../util/alarm.js'
import type { Warnings } from '../../util/warnings.js'
import type { Device } from '../../keys/device.js'
import type { Fencing } from './fencing.js'
import type { Liveness } from './liveness.js'
import type { Members } from './members.js'
import type { DriveEngine } from '../../order/engine.js'
import type { Journal } from '../../log/journal.js'
import { Signal } from '../../util/signal.js'

/** All that this dfs knows, with what begins by it. Names are kept in drives: never use one again for something else. */
export const FEATURES = {
  append: 'appending to one file on several devices',
  locks: 'locks that hold among connected devices',
  saves: 'merging files that were saved in different ways',
} as const

export type Feature = keyof typeof FEATURES
export const KNOWN = Object.keys(FEATURES) as Feature[]

/** How often it is looked who is a member. */
const LOOK_MS = 5000
/** While this device may say nothing, since part of its log is on its way back. */
const HELD_MS = 200

export interface FeaturesHost {
  readonly settings: Pick<Settings, 'known' | 'setKnown' | 'hasBegun' | 'begin' | 'changed'>
  readonly replica: {
    readonly members: Members
    readonly fencing: Pick<Fencing, 'isGone'>
    readonly liveness: Pick<Liveness, 'heardMs'>
    readonly engine: Pick<DriveEngine, 'isShared' | 'ownLog'>
    readonly journal: Pick<Journal, 'stopped'>
    /** `isHeld`: nothing may be written, since part of this device's log is on its way back. */
    readonly localLog: { readonly isHeld: boolean }
    readonly isEnded: boolean
  }
  readonly device: Pick<Device, 'publicKey'>
  readonly keys: { readonly canWrite: boolean }
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
  readonly warnings: Warnings
}

/** What a device says of itself in the handshake, as far as it counts here. */
export interface Greeting {
  kind: string
  name: string
  features?: readonly string[] | undefined
}

export class Features {
  readonly #p: FeaturesHost
  #stops: (() => void)[] = []
  /** Told when a feature has begun: who does not know it is to be refused from now on. */
  readonly changed = new Signal()
  #told = ''
  /** The next attempt to append an op while the log is held. */
  readonly #again: Alarm

  constructor(parts: FeaturesHost) {
    this.#p = parts
    this.#again = new Alarm(parts.timers)
  }

  /** Call it once the metadata is complete. */
  start(): void {
    this.#stops = [this.#p.settings.changed.on(() => this.#look()), this.#p.timers.every(LOOK_MS, () => this.#look())]
    this.#look()
  }

  /** Who can read a drive with a shared log knows all that there is by then. */
  has(feature: Feature): boolean {
    return !this.#p.replica.engine.ownLog || this.#p.settings.hasBegun(feature)
  }

  /** All that have begun. */
  get begun(): Feature[] {
    return KNOWN.filter((f) => this.has(f))
  }

  /** A device is met. Gives why it cannot take part; undefined: it can. */
  refuses(device: Buffer, { kind, name, features = [] }: Greeting): string | undefined {
    const { warnings, settings, replica } = this.#p
    const member = replica.members.get(device)
    // One for all that are no members: anybody with the key can come with any number of names.
    const key = `features ${member ? device.toString('hex') : 'guest'}`
    // Who only stores reads nothing of it.
    const lacking = kind === 'storage' ? [] : KNOWN.filter((f) => settings.hasBegun(f) && !features.includes(f))
    if (lacking.length === 0) {
      warnings.clear(key)
      if (member?.role === 'read-only') this.#say(() => settings.setKnown(device, features))
      return undefined
    }
    const text =
      `the device ${name || encodeZ32(device).slice(0, 8)} runs a dfs that is too old for this drive (${lacking.map((f) => FEATURES[f]).join(', ')}): ` +
      'upgrade dfs there, and it takes part again; nothing of it is lost'
    warnings.set(key, text)
    return text
  }

  /** May be called twice. */
  close(): void {
    for (const stop of this.#stops.splice(0)) stop()
    this.#again.close()
  }

  #look(): void {
    const {
      settings,
      replica: { engine, members },
      device: { publicKey },
    } = this.#p
    if (engine.isShared && engine.ownLog && members.get(publicKey)) {
      this.#say(() => {
        settings.setKnown(publicKey, KNOWN)
        for (const feature of KNOWN)
          if (!settings.hasBegun(feature) && this.#isKnownToAll(feature)) settings.begin(feature)
      })
    }
    const begun = this.begun.join(' ')
    if (begun === this.#told) return
    this.#told = begun
    this.changed.emit()
  }

  /** Alone nobody needs it, and the next device to join may be of before. */
  #isKnownToAll(feature: Feature): boolean {
    const {
      settings,
      replica: { members, fencing, liveness },
      device,
      clock,
    } = this.#p
    const others = members.all().filter(
      (m) =>
        m.role !== 'storage' &&
        !m.device.equals(device.publicKey) &&
        !fencing.isGone(m.device) &&
        // Nobody sets aside who does not write.
        (m.role === 'full' || clock.nowMs() - liveness.heardMs(m.device) < ASIDE_AFTER_MS),
    )
    return others.length > 0 && others.every((m) => settings.known(m.device).includes(feature))
  }

  #say(what: () => void): void {
    const {
      keys,
      replica: { journal, localLog, isEnded },
    } = this.#p
    if (!keys.canWrite || journal.stopped || isEnded) return
    if (!localLog.isHeld) return what()
    if (!this.#again.isSet) this.#again.after(HELD_MS, () => this.#look())
  }
}
