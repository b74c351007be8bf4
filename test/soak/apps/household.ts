/** The three devices of the soak: a desktop, a laptop with a cache, and a storage box that cannot read the drive. */
import type { DriveApi } from '../../../lib/api.js'
import { Client } from '../../../lib/client/client.js'
import { Member } from '../../helpers/member.js'
import { isAlive, isMounted } from '../../helpers/mount.js'
import { sleep } from '../../helpers/run.js'
import { until } from '../../helpers/until.js'
import { Links } from './links.js'
import { LOCAL_FOLDER } from './repository.js'

/** `default` leaves the setting alone, for a build that does not have it. */
export type Locks = 'connected' | 'local' | 'default'

const SYNC_ATTEMPT_MS = 5000
/** Waiting ends after such a period, other than the first, in which the box has made no progress. */
export const SETTLE_MS = 150_000
/** Reads of content that is out of reach fail soon, so that the programs go on. */
const MOUNT_ARGS = ['-o', 'timeout=2']

export async function ask<T>(member: Member, question: (drive: DriveApi) => Promise<T>): Promise<T> {
  const client = await Client.connect(member.store)
  if (!client) throw new Error(`${member.name} has no daemon`)
  try {
    return await question(client)
  } finally {
    await client.close()
  }
}

/** The listing of a mount, without its local folders. */
export async function sharedListing(member: Member): Promise<string> {
  return (await member.listing()).replace(new RegExp(`\\n.*/${LOCAL_FOLDER}[/|].*`, 'g'), '')
}

export class Household {
  readonly links = new Links(['desktop', 'laptop', 'box'])
  /** Empty until `create` has run. */
  readonly all: Member[] = []
  readonly #note: (text: string) => void
  #isClosed = false

  constructor(note: (text: string) => void) {
    this.#note = note
  }

  get desktop(): Member {
    return this.all[0]
  }
  get laptop(): Member {
    return this.all[1]
  }
  get box(): Member {
    return this.all[2]
  }
  get writers(): Member[] {
    return this.all.slice(0, 2)
  }

  othersOf(member: Member): Member[] {
    return this.all.filter((other) => other !== member)
  }

  /** With the seed `knobs`, each daemon draws its own knobs (lib/knobs.ts). */
  async create(folder: string, locks: Locks, program: string, knobs: string | undefined): Promise<void> {
    await this.links.start()
    for (const name of ['desktop', 'laptop', 'box']) {
      // Without NODE_PORT the box does not start an HTTP server.
      const env = { NODE_HOST: '127.0.0.1', NODE_PORT: '', DFS_KNOBS: knobs === undefined ? '' : `${knobs} ${name}` }
      this.all.push(new Member(name, folder, this.links.placeOf(name), { program, env }))
    }
    const { desktop, laptop, box } = this
    await this.start(desktop)
    if (locks !== 'default') await desktop.dfs('config', 'set', 'locks', locks)
    const join = async (member: Member, kind: 'full' | 'storage', ...args: string[]): Promise<void> => {
      await member.join(await ask(desktop, (drive) => drive.key(kind)), '--peer', desktop.address, ...args)
      await this.start(member)
    }
    await Promise.all([join(laptop, 'full', '--cache', '16M'), join(box, 'storage')])
    await this.connected()
    const { device } = await box.status()
    await ask(desktop, async (drive) => {
      await drive.addDevice(device, 'storage', 'box')
      await drive.setDevice(device, { capacity: '50G' })
    })
  }

  async start(member: Member): Promise<void> {
    if (this.#isClosed) throw new Error('the devices are closed')
    const peers = this.othersOf(member).flatMap((other) => ['--peer', other.address])
    const network = ['--port', String(this.links.placeOf(member.name).port), ...peers]
    if (member === this.box) return member.serve(...network)
    await member.dfs('mount', ...MOUNT_ARGS, ...network, member.dir)
    await until(`${member.name} answers`, async () => (member.pid = (await member.status()).pid) > 0)
  }

  /** Ends a daemon cleanly, without waiting for other devices. */
  async stop(member: Member): Promise<void> {
    await until(`${member.name} stops`, async () => {
      if (isAlive(member.pid)) await member.dfs('stop', '--wait', '0')
      return true
    })
    await until(`the daemon of ${member.name} ends`, async () => !isAlive(member.pid))
    member.pid = 0
  }

  /** Throws if a daemon that should run has ended. */
  assertAlive(): void {
    const ended = this.all.find(({ pid }) => pid > 0 && !isAlive(pid))
    if (ended) throw new Error(`the daemon of ${ended.name} ended by itself`)
  }

  /** Heals all links and waits until every device is connected to both others. */
  async connected(): Promise<void> {
    this.links.heal()
    for (const member of this.all) {
      const addresses = this.othersOf(member).map(({ address }) => address)
      // Giving the addresses again cuts short the pause between two attempts.
      await ask(member, (drive) => drive.addPeers(addresses)).catch(() => undefined)
    }
    await until('all devices are connected', async () => {
      this.assertAlive()
      const peers = await Promise.all(this.all.map((member) => ask(member, (drive) => drive.peers())))
      return peers.every(({ length }) => length === 2)
    })
  }

  /** Waits until every device has all changes and both mounts have the same listing. No program may be running. */
  async settle(): Promise<void> {
    await this.connected()
    // With small knobs, the box fetches one chunk at a time, and asks about dead ones in the same way.
    for (let lacked = Infinity; ;) {
      try {
        return await this.#waitForSync()
      } catch (error) {
        const { owed } = (await this.box.status()).chunks
        if (owed >= lacked) throw error
        lacked = owed
        this.#note(`the devices have not synced yet, and the box lacks ${lacked} chunks`)
      }
    }
  }

  async #waitForSync(): Promise<void> {
    await until(
      'both mounts list the same, and all devices have synced',
      async () => {
        await this.#setAsideFormerDevices()
        const before = await this.#commonListing()
        if (before === undefined) return false
        await Promise.all(
          this.writers.map((member) =>
            ask(member, async (drive) => {
              const deadlineMs = performance.now() + SYNC_ATTEMPT_MS
              await drive.waitPlaced(({ phase }) => {
                if (performance.now() > deadlineMs)
                  throw new Error(`dfs sync --wait on ${member.name} is still ${phase}`)
              })
            }),
          ),
        )
        await sleep(500)
        return before === (await this.#commonListing())
      },
      { limitMs: SETTLE_MS },
    )
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.all.map((member) => member.close()))
    this.links.close()
  }

  /**
   * A restored store that has written can go on as a new device, such as laptop-2. The others then wait a day for the
   * former device unless somebody sets it aside (docs/reference/devices.md).
   */
  async #setAsideFormerDevices(): Promise<void> {
    const current = await Promise.all(this.all.map(async (member) => (await member.status()).device))
    await ask(this.desktop, async (drive) => {
      for (const { device, isAway } of await drive.devices()) {
        if (!isAway && !current.includes(device)) await drive.setDevice(device, { isAside: true })
      }
    })
  }

  async #commonListing(): Promise<string | undefined> {
    if (!this.writers.every(({ dir }) => isMounted(dir))) return undefined
    const [first, second] = await Promise.all(this.writers.map(sharedListing))
    return first === second ? first : undefined
  }
}
