/** The devices of one drive, in this process and with a common clock that the soak moves. */
import type { Assert } from 'brittle'
import { Drive, type OpenOptions } from '../../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../../lib/join/join.js'
import { ASIDE_AFTER_MS } from '../../../lib/limits.js'
import type { StoragePeer } from '../../../lib/storage-peer/storage-peer.js'
import { DAY_MS, FolderTarget, MovableClock } from '../../helpers/backups.js'
import { mountpoint } from '../../helpers/memmount.js'
import { MountedDevice } from '../../helpers/mounted-devices.js'
import { hurry, released } from '../../helpers/repacking.js'
import { scratchDir } from '../../helpers/scratch.js'
import { settled } from '../../helpers/settled.js'
import { Device, LOCAL, storing } from '../../helpers/storing.js'
import { until } from '../../helpers/until.js'

export const CACHE_BYTES = 64 << 20

/** Catching up with months of changes takes longer than anything in a test. */
const PATIENCE = { limitMs: 900_000 }

export class Family {
  readonly clock = new MovableClock()
  readonly backup: FolderTarget
  desk!: MountedDevice
  laptop!: MountedDevice
  cache!: Device
  /** It is off most of the time. */
  attic!: Device
  box!: Device<StoragePeer>
  readonly #t: Assert
  /** The steady clock does not move, so the waits that it measures are short. */
  readonly #options: OpenOptions = { clock: this.clock, aside: { afterMs: ASIDE_AFTER_MS, upMs: 0 }, graceMs: 1000 }
  #address = ''

  private constructor(t: Assert) {
    this.#t = t
    this.backup = new FolderTarget(t)
  }

  static async start(t: Assert): Promise<Family> {
    const family = new Family(t)
    const store = scratchDir(t)
    await (await Drive.create(store, { retention: 'auto' })).close()
    family.desk = await family.#mounted(store)
    const { drive } = family.desk
    family.laptop = await family.#mounted(await family.#joinedStore('laptop'))
    family.cache = await family.join('cache', CACHE_BYTES)
    family.attic = await family.join('attic')
    family.box = await storing(t, await drive.key('storage'), [family.#address], family.#options)
    await drive.addDevice((await family.box.drive.status()).device, 'storage', 'box')
    await drive.addBackup('usb', { address: family.backup.address })
    await family.settle(family.attic)
    await family.attic.stop()
    return family
  }

  async join(name: string, cacheBytes?: number): Promise<Device> {
    return new Device(this.#t, await this.#joinedStore(name, cacheBytes), [this.#address], this.#options).start()
  }

  async settle(...others: Device[]): Promise<void> {
    await settled(this.#drives(others), PATIENCE)
  }

  /** Two steps, because the history doubts a clock that jumps by more than a day. */
  async passNight(): Promise<void> {
    for (let step = 0; step < 2; step++) {
      this.clock.advance(DAY_MS / 2)
      for (const { drive } of [this.desk, this.laptop, this.cache]) await drive.retention.sweep()
    }
    await this.#rest()
  }

  /** Does what the devices do by themselves in an idle hour. Their timers follow the steady clock, which does not move. */
  async #rest(...others: Device[]): Promise<void> {
    for (const { drive } of [this.desk, this.laptop]) {
      drive.replica.roster.review()
      await drive.waitingCost.idle()
      drive.replica.roster.review()
    }
    await hurry(this.#drives(others))
    for (const { drive } of [this.desk, this.laptop]) await (drive.repacker.look() ?? drive.repacker.look())
  }

  #drives(others: Device[]): Drive[] {
    return [this.desk, this.laptop, this.cache, ...others].map(({ drive }) => drive)
  }

  /** What the desk keeps while the attic is away. */
  async waitingCosts(): Promise<string> {
    const { drive } = this.desk
    await drive.collector.run()
    const [{ disk }, devices] = [await drive.status(), await drive.devices()]
    const sizes = [disk.segments, disk.index].map((bytes) => (bytes / (1 << 20)).toFixed(1))
    return `${devices.some(({ isAway }) => isAway) ? 'set aside' : 'awaited'}, contents ${sizes[0]} MiB, index ${sizes[1]} MiB`
  }

  /** Lets the attic catch up, with a resync if it has been set aside. */
  async visitAttic(): Promise<void> {
    const { attic } = this
    const isAside = (await this.desk.drive.devices()).some(({ name, isAway }) => name === 'attic' && isAway)
    await attic.start()
    if (isAside) {
      let hasResynced = false
      attic.drive.onResync = () => (hasResynced = true)
      await until('the attic has resynced', () => hasResynced, PATIENCE)
      await attic.stop()
      await attic.start()
    }
    for (let hour = 0; hour < 2; hour++) {
      await this.settle(attic)
      this.clock.advance(DAY_MS / 24)
      await this.#rest(attic)
      await this.settle(attic)
      await released(this.#drives([attic]), PATIENCE)
    }
    await attic.stop()
  }

  async restart(device: MountedDevice): Promise<void> {
    await device.stop()
    await device.start()
    await device.connect(device === this.desk ? [] : [this.#address])
    await this.settle()
  }

  async #joinedStore(deviceName: string, cacheBytes?: number): Promise<string> {
    const store = scratchDir(this.#t)
    await prepareJoin(store, await this.desk.drive.key('full'), { deviceName, cacheBytes: cacheBytes ?? null })
    await finishJoin(store, { network: { ...LOCAL, peers: [this.#address] } })
    return store
  }

  async #mounted(store: string): Promise<MountedDevice> {
    const device = new MountedDevice(this.#t, store, await mountpoint(this.#t), this.#options)
    await device.start()
    const address = await device.connect(this.#address ? [this.#address] : [])
    this.#address ||= address
    return device
  }
}
