/** A simulated device with all layers of a drive, and what the scenarios need to know about it. */
import type { Parts } from '../../../lib/assembly/assemble.js'
import { UpkeepApi } from '../../../lib/assembly/upkeep-api.js'
import { encodeZ32 } from '../../../lib/keys/zbase32.js'
import type { DriveNetwork } from '../../../lib/swarm/host.js'
import type { Peers } from '../../../lib/swarm/peers.js'
import type { Inode } from '../../../lib/tree/inode.js'
import type { SimDevice } from './device.js'

/** What a race makes short: a chunk stays so long when it need not any more, and a proof of having one counts so long; how soon what is seen is stated and final. What the workers take, at most. */
export interface Graces { graceMs?: number; freshMs?: number; stating?: { settleMs: number; afterMs: number }; jobMs: number }

export interface SimDrive extends Parts {}

export class SimDrive extends UpkeepApi {
  readonly #of: SimDevice
  #unlinkedMs = new Map<number, number>()

  constructor(device: SimDevice, parts: Parts) {
    super(parts)
    Object.assign(this, parts)
    this.#of = device
    const unlinked = this.files.unlinked.bind(this.files)
    this.files.unlinked = () => this.#noted([...unlinked()]).values()
    parts.tree.rows.repacks.added.on(() => device.world.count('repacked'))
    parts.notices.on((text) => {
      device.world.trace(`${device.name} notices: ${text}`)
      if (text.includes('failed to prove')) device.world.broken(device, new Error(text))
    })
  }

  readonly mountpoints = []
  get deviceName(): string { return this.replica.deviceName }
  get isShared(): boolean { return this.replica.isShared }
  get network(): DriveNetwork | null { return this.connection.network }

  /** As the daemon does once its network runs. */
  connect(peers: Peers): void {
    this.connection.network = networkOf(peers)
  }

  /** When it was seen first that a file that is open has no name any more. */
  unlinkedMs(ino: number): number { return this.#unlinkedMs.get(ino) ?? Infinity }

  #noted(inodes: Inode[]): Inode[] {
    this.#unlinkedMs = new Map(inodes.map(({ ino }) => [ino, this.#unlinkedMs.get(ino) ?? this.#of.world.net.nowMs]))
    return inodes
  }

  /** Whether it is known, and no file has it. */
  isDying(content: Buffer): boolean {
    const num = this.chunks.findByHash(this.sealer.contentHash(content))
    return num > 0 && this.db.sql.prepare('SELECT 1 FROM extent e JOIN inode i ON i.ino = e.ino WHERE e.chunk = ? AND i.nlink > 0').get(num) === undefined
  }

  /** What is past the retention goes, and what nothing names: as `dfs gc`, or (`isFull` false) as room is made in a cache. */
  async collect(isFull: boolean): Promise<void> {
    await this.retention.sweep()
    if (isFull) await this.repacker.run(() => this.collector.run())
    else await this.collector.shrink()
  }
}

export function networkOf(peers: Peers): DriveNetwork {
  return {
    peers: () => peers.status(), linkAll: () => peers.mesh.reachAll(), status: async () => undefined,
    indirect: () => peers.mesh.indirect.map((key) => ({ device: encodeZ32(Buffer.from(key, 'hex')), isDialable: peers.mesh.dialable.includes(key) })),
    dial: () => {}, announce: (certificate) => peers.announce(certificate), hostMeeting: () => { throw new Error('the simulator has no invitations') }, close: async () => {},
    get resync() { return peers.resync },
  }
}
