/** Drives in this process that are linked over loopback. Tests can block the transfer of content. */
import type { Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import type { DriveNetwork } from '../../lib/swarm/host.js'
import type { Urgency } from '../../lib/swarm/messages.js'
import { Swarm } from '../../lib/swarm/swarm.js'
import { scratchDir } from './scratch.js'
import { until } from './until.js'

const LOCAL = { host: '127.0.0.1', dht: false, mdns: false }
const MIB = 1 << 20

export class LinkedDrive {
  drive!: Drive
  /** Requests for content that this device answers. It ignores the others, as if they were stuck in a slow link. */
  serves: 'all' | 'none' | Urgency = 'all'
  /** Ids of the chunks served to other devices, in order. */
  readonly served: Buffer[] = []
  #swarm: Swarm | undefined

  private constructor(readonly dir: string) {}

  static async create(t: Assert): Promise<LinkedDrive> {
    const device = new LinkedDrive(scratchDir(t))
    await (await Drive.create(device.dir, { name: 'linked' })).close()
    await device.#open(t)
    await device.connect()
    return device
  }

  /** Another device of the drive, connected to this one. */
  async join(t: Assert, options: { cacheBytes?: number } = {}): Promise<LinkedDrive> {
    const device = new LinkedDrive(scratchDir(t))
    await prepareJoin(device.dir, await this.drive.key('full'), options)
    await finishJoin(device.dir, { network: { ...LOCAL, peers: [this.#address] } })
    await device.#open(t)
    await device.connect(this)
    return device
  }

  get #address(): string {
    return `${LOCAL.host}:${this.#swarm!.net.port}`
  }

  async #open(t?: Assert): Promise<void> {
    this.drive = await Drive.open(this.dir, { readDeadlineMs: 20_000, graceMs: 0 })
    this.drive.share()
    t?.teardown(() => this.disconnect().then(() => this.drive.close()), { force: true, order: -1 })
  }

  /** Goes online, and waits for a link to each of `others`. */
  async connect(...others: LinkedDrive[]): Promise<void> {
    const swarm = (this.#swarm = new Swarm(this.drive.swarmHost, {
      ...LOCAL,
      peers: others.map((other) => other.#address),
    }))
    const network: DriveNetwork = {
      peers: () => swarm.peers(),
      indirect: () => swarm.indirect(),
      linkAll: () => swarm.linkAll(),
      status: async () => undefined,
      dial: () => {},
      announce: () => {},
      hostMeeting: (place, onLink) => swarm.net.hostMeeting(place, onLink),
      close: async () => {},
    }
    this.drive.network = network
    const deliver = swarm.chunks.message.bind(swarm.chunks)
    swarm.chunks.message = (peer, message) => {
      if (message.type !== 'wantChunks') return deliver(peer, message)
      if (this.serves !== 'all' && this.serves !== message.urgency) return
      this.served.push(...message.ids.map((id) => Buffer.from(id)))
      return deliver(peer, message)
    }
    await swarm.ready()
    await until('the devices are linked', () => swarm.peers().length >= others.length)
  }

  async disconnect(): Promise<void> {
    const swarm = this.#swarm
    this.#swarm = undefined
    this.drive.network = null
    await swarm?.close()
  }

  /** Closes the store and opens it again, offline. `meanwhile` runs while it is closed. */
  async restart(meanwhile?: () => void): Promise<void> {
    await this.disconnect()
    await this.drive.close()
    meanwhile?.()
    await this.#open()
  }

  /** Waits until this device has applied all that `other` has written. Content may still be missing. */
  async hears(other: LinkedDrive): Promise<void> {
    await other.drive.sync()
    const { journal, log } = other.drive
    journal.commit()
    const [id, { seq }] = [log.incarnationId(journal.incarnation), log.head(journal.incarnation)]
    await until('the changes have arrived', () => (this.drive.engine.has().get(this.drive.log.find(id)) ?? 0) >= seq)
  }

  async write(path: string, content: Buffer, flags = 'w', offset = 0): Promise<void> {
    const file = await this.drive.open(path, flags)
    for (let at = 0; at < content.length; at += MIB) await file.write(offset + at, content.subarray(at, at + MIB))
    await file.sync()
    await file.close()
  }

  async read(path: string): Promise<Buffer> {
    const file = await this.drive.open(path)
    try {
      const { size } = await file.stat()
      const parts: Buffer[] = []
      for (let at = 0; at < size; at += MIB) parts.push(await file.read(at, MIB))
      return Buffer.concat(parts)
    } finally {
      await file.close()
    }
  }

  /** Waits until all content at `path` is on this device and, if `content` is given, until the file equals it. */
  async has(path: string, content?: Buffer): Promise<void> {
    await until(
      `${path} is complete`,
      async () => {
        if ((await this.drive.locality(path)).bytesElsewhere > 0) return false
        return !content || (await this.read(path)).equals(content)
      },
      { limitMs: 60_000 },
    )
  }
}
