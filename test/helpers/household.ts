/** Named devices in this process. Their clock jumps, so that a test need not wait until one counts as silent. */
import type { Assert } from 'brittle'
import { fromMs, type Clock } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { decodeZ32 } from '../../lib/keys/zbase32.js'
import { haveSameEntries } from './agreement.js'
import { clearedDir } from './cleared.js'
import { settled } from './settled.js'
import { Device, LOCAL } from './storing.js'
import { until } from './until.js'

/** Longer than the time for which a device counts as present after its last message. */
const SILENCE_MS = 6000

export class Household {
  readonly #t: Assert
  readonly #devices: Device[] = []
  #aheadMs = 0
  readonly #clock: Clock = { nowMs: () => Date.now() + this.#aheadMs, now: () => fromMs(this.#clock.nowMs()) }

  constructor(t: Assert) {
    this.#t = t
  }

  /** The first device creates the drive. Later ones join it and connect to all running devices. */
  async add(
    name: string,
    cacheBytes?: number,
    dir = clearedDir(this.#t, () => this.stop()),
    kind: 'full' | 'read-only' = 'full',
  ): Promise<Device> {
    const peers = this.#running().map((device) => device.address)
    if (peers.length === 0) {
      const drive = await Drive.create(dir)
      // These tests depend on which device has which content, so a cache must not fetch files on a guess.
      await drive.setConfig('prefetch', 'off')
      await drive.setCache(cacheBytes ?? null).finally(() => drive.close())
    } else {
      await prepareJoin(dir, await this.#running()[0].drive.key(kind), {
        deviceName: name,
        cacheBytes: cacheBytes ?? null,
      })
      await finishJoin(dir, { network: { ...LOCAL, peers } })
    }
    const device = await new Device(this.#t, dir, peers, { clock: this.#clock, readDeadlineMs: 30_000 }).start()
    this.#devices.push(device)
    await this.#linked()
    return device
  }

  async stop(): Promise<void> {
    await Promise.all(this.#devices.map((device) => device.stop()))
  }

  /** Advances the clock of all devices. */
  skip(ms: number): void {
    this.#aheadMs += ms
  }

  /** Stops a device once all running devices are in sync, and advances the clock until it counts as silent. Returns its id. */
  async leave(device: Device): Promise<string> {
    const drives = this.#running().map(({ drive }) => drive)
    if (drives.length > 1) await settled(drives)
    const { device: id } = await device.drive.status()
    // Record when each peer was last seen, as a drive does after running for a few seconds.
    if (device.drive.replica.liveness.look()) device.drive.journal.touched()
    await device.stop()
    await this.#linked()
    this.#aheadMs += SILENCE_MS
    return id
  }

  /**
   * Sets aside a device that has left. A third device may still relay its last entries or report it as connected, which
   * counts as a sign of life. The period of silence therefore begins only after that.
   */
  async setAside({ drive }: Device, id: string, { isForced = false } = {}): Promise<void> {
    const running = this.#running()
    const seesIt = ({ swarm }: Device): boolean =>
      [...swarm.peers(), ...swarm.indirect()].some(({ device }) => device === id)
    await until('the device is silent', () => !running.some(seesIt) && haveSameEntries(running.map(({ dir }) => dir)))
    const heardMs = drive.replica.liveness.heardMs(decodeZ32(id))
    this.#aheadMs += Math.max(0, heardMs + SILENCE_MS - this.#clock.nowMs())
    await drive.setDevice(id, { isAside: true, isForced })
  }

  /** Starts a device again. One that resyncs is then reopened, as its daemon would do. */
  async comeBack(device: Device, { resyncs = false } = {}): Promise<void> {
    device.peers = this.#running().map((other) => other.address)
    await device.start()
    if (resyncs) {
      await new Promise<void>((resolve) => {
        device.drive.onResync = resolve
      })
      await device.stop()
      await device.start()
    }
    await this.#linked()
  }

  #running(): Device[] {
    return this.#devices.filter(({ drive }) => !drive.isClosing)
  }

  #linked(): Promise<boolean> {
    const running = this.#running()
    const isLinked = ({ drive }: Device): boolean => drive.receipts.peers.length === running.length - 1
    return until('the devices are connected', () => running.every(isLinked))
  }
}
