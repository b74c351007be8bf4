/**
 * Negotiates format additions that not every version of dfs supports. A feature begins when all members know it, and no
 * device uses it before that.
 *
 *   known   Each device states which features its dfs knows, in a setting of the drive (lib/tree/settings.ts) that
 *           older versions ignore.
 *   begun   A device that sees that all members know a feature states that it has begun. This is permanent. Members
 *           that are set aside, or have been silent for as long, do not count.
 *   used    A device uses the feature once it has that statement. Logs are applied in causal order, so other devices
 *           get the statement before any op that depends on it.
 *
 * A device that does not know a feature that has begun is refused in the handshake until its dfs is upgraded, since it
 * would treat the entries that it cannot read as lies. This affects a device that was set aside, or that joined through
 * another member at that moment.
 */
import type { Clock, Timers } from '../../clock.js'
import { fail } from '../../errors.js'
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

/** The features that this dfs knows, with descriptions. Drives store the names, so never reuse one. */
export const FEATURES = {
  append: 'appending to one file on several devices',
  locks: 'file locks across connected devices',
  saves: 'merging files that were saved in different ways',
  'merge-2': 'the merge rules of release 1.0',
  'merge-3': 'the merge rules of release 1.1',
  history: 'purging the history',
  snapshots: 'creating snapshots',
  repack: 'freeing the overwritten parts of files',
  removal: 'removing devices',
  /** Never begins: the first membership record of version 2 takes its place (record-upgrade.ts). */
  grants: 'removals that hold against a modified dfs',
  /** Never begins: the first checkpoint among the membership records takes its place. */
  checkpoints: 'removals on a drive at its limit of membership changes',
  pause: 'telling other devices of a pause',
  /** Never begins: it only tells which devices follow the patterns. */
  local: 'folders that stay on one device',
  hashes: 'recovering the changes of restored devices',
  /** Never begins: it is used on each link whose two ends know it. */
  mesh: 'reaching devices through others',
  /** These never begin either. */
  relay: 'relaying invitations, and resyncing through a storage device',
  small: 'sending small files to a storage device during a pause',
  compare: 'comparing trees',
  freed: 'telling a storage device which chunks have been freed',
  rivals: 'hearing of contradicting removals through a storage device',
  turns: 'sending a snapshot to a device that would otherwise wait for this one',
  /** Each release adds such a name, by which others recognize it. */
  'release-1-0': 'release 1.0',
  'release-1-1': 'release 1.1',
  'release-1-2': 'release 1.2',
} as const

export type Feature = keyof typeof FEATURES
export const KNOWN = Object.keys(FEATURES) as Feature[]

/** Features that begin when they are first used, so that a drive that never uses them refuses no device for them. */
const ON_DEMAND: readonly Feature[] = [
  'history',
  'snapshots',
  'repack',
  'removal',
  'grants',
  'checkpoints',
  'pause',
  'local',
  'mesh',
  'relay',
  'small',
  'compare',
  'freed',
  'rivals',
  'turns',
  'release-1-0',
  'release-1-1',
  'release-1-2',
]

/** Interval between checks of the membership. */
const LOOK_MS = 5000
/** Retry interval while this device may not write, because it is fetching a lost part of its own log. */
const HELD_MS = 200

export interface FeaturesHost {
  readonly settings: Pick<
    Settings,
    'known' | 'setKnown' | 'setOfDevice' | 'hasBegun' | 'begin' | 'changed' | 'isDiscarded'
  >
  readonly replica: {
    readonly members: Members
    readonly fencing: Pick<Fencing, 'isGone'>
    readonly liveness: Pick<Liveness, 'heardMs'>
    readonly engine: Pick<DriveEngine, 'isShared' | 'ownLog' | 'answersSoon' | 'defersUpkeep'>
    readonly journal: Pick<Journal, 'stopped'>
    /** `isHeld`: this device may not write, because it is fetching a lost part of its own log. */
    readonly localLog: { readonly isHeld: boolean }
    readonly isEnded: boolean
  }
  readonly device: Pick<Device, 'publicKey'>
  readonly keys: { readonly canWrite: boolean }
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
  readonly warnings: Warnings
}

/** The fields of a device's handshake that matter here. */
export interface Greeting {
  kind: string
  name: string
  features?: readonly string[] | undefined
}

export class Features {
  readonly #p: FeaturesHost
  #stops: (() => void)[] = []
  /** Emitted when a feature has begun. Devices that do not know it must be refused from then on. */
  readonly changed = new Signal()
  #told = ''
  /** The features in the latest greeting of each member, by key in hex. Its own statement may still be on its way. */
  readonly #greeted = new Map<string, readonly string[]>()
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

  /** With a shared log, the features that begin by themselves concern merging and are always on. */
  has(feature: Feature): boolean {
    return (!this.#p.replica.engine.ownLog && !ON_DEMAND.includes(feature)) || this.#p.settings.hasBegun(feature)
  }

  /** Begins a feature, even if this device is alone. Throws EOPNOTSUPP if a member is not known to support it. */
  require(feature: Feature): void {
    const { settings } = this.#p
    if (settings.hasBegun(feature)) return
    const names = this.lackedBy(feature)
    if (names.length > 0)
      throw fail(
        'EOPNOTSUPP',
        `${FEATURES[feature]} requires a newer version of dfs on ${names.join(', ')}; upgrade dfs there and let it sync, or set that device aside`,
      )
    settings.begin(feature)
  }

  /** The names of the members that are not known to support a feature. */
  lackedBy(feature: Feature): string[] {
    const { settings } = this.#p
    return this.#others()
      .filter(({ device }) => !(this.#greeted.get(device.toString('hex')) ?? settings.known(device)).includes(feature))
      .map(({ name }) => name)
  }

  /** The features that have begun. */
  get begun(): Feature[] {
    return KNOWN.filter((f) => this.has(f))
  }

  /** Checks a device in the handshake. Returns the reason why it cannot take part, or undefined if it can. */
  refuses(device: Buffer, { kind, name, features = [] }: Greeting): string | undefined {
    const { warnings, settings, replica } = this.#p
    const member = replica.members.get(device)
    // Non-members share one warning, because anybody with the drive's key can connect under any number of names.
    const key = `features ${member ? device.toString('hex') : 'guest'}`
    if (member) this.#greeted.set(device.toString('hex'), features)
    // A storage peer cannot read the ops, so it needs no features.
    const lacking = kind === 'storage' ? [] : KNOWN.filter((f) => settings.hasBegun(f) && !features.includes(f))
    if (lacking.length === 0) {
      warnings.clear(key)
      if (member && member.role !== 'full') this.#say(() => settings.setKnown(device, features))
      if (member?.role === 'storage' && kind !== 'storage')
        this.#say(() => settings.setOfDevice(device, 'key-kind', 'read-only'))
      return undefined
    }
    const text =
      `the device ${name || encodeZ32(device).slice(0, 8)} runs a version of dfs that is too old for this drive (it lacks: ${lacking.map((f) => FEATURES[f]).join(', ')}); ` +
      'upgrade dfs there to resume syncing. None of its data is lost'
    warnings.set(key, text)
    return text
  }

  /**
   * Call it before a device gets a snapshot. If it is the first other member, features must begin now: after a rejoin,
   * it needs them to recognize the changes that both have, and to mark its conflict copies.
   */
  beforeSnapshot(device: Buffer, { features = [] }: Greeting): void {
    const { settings, replica } = this.#p
    if (!replica.engine.ownLog || !replica.members.get(device) || settings.known(device).length > 0) return
    this.#say(() =>
      settings.setKnown(
        device,
        KNOWN.filter((feature) => features.includes(feature)),
      ),
    )
    this.#look()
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
          if (!ON_DEMAND.includes(feature) && !settings.hasBegun(feature) && this.#isKnownToAll(feature))
            settings.begin(feature)
      })
    } else if (!engine.ownLog && engine.answersSoon && members.get(publicKey) && this.#others().length > 0) {
      if (!engine.defersUpkeep) this.#say(() => settings.setKnown(publicKey, KNOWN))
    }
    const begun = this.begun.join(' ')
    if (begun === this.#told) return
    this.#told = begun
    this.changed.emit()
  }

  /** False while this device is alone: it needs no feature then, and the next device to join may run an older dfs. */
  #isKnownToAll(feature: Feature): boolean {
    const others = this.#others()
    return others.length > 0 && others.every((m) => this.#p.settings.known(m.device).includes(feature))
  }

  /** The other members that can read the drive and still count. */
  #others(): ReturnType<Members['all']> {
    const {
      replica: { members, fencing, liveness },
      device,
      clock,
    } = this.#p
    return members.all().filter(
      (m) =>
        m.role !== 'storage' &&
        !m.device.equals(device.publicKey) &&
        !fencing.isGone(m.device) &&
        !this.#p.settings.isDiscarded(m.device) &&
        // A read-only device is never set aside, so check how long it has been silent.
        (m.role === 'full' || clock.nowMs() - liveness.heardMs(m.device) < ASIDE_AFTER_MS),
    )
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
