/** Drives in this process that a test separates and connects at will. */
import type { Assert } from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import type { CausalEngine } from '../../lib/order/causal/engine.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { assertSameTrees, checkAgreement } from './agreement.js'
import { scratchDir } from './scratch.js'
import { settled } from './settled.js'
import { until } from './until.js'

/** Devices of one drive, which all connect to the first. They are torn down with the test. */
export class Group {
  readonly drives: Drive[] = []
  #port = 0

  /** `parents` has the folders for the stores that are not in a scratch folder, by device name. */
  static async of(
    t: Assert,
    names: string[],
    readOnly: string[] = [],
    parents: Record<string, string> = {},
  ): Promise<Group> {
    const group = new Group()
    const dir = scratchDir(t)
    for (const name of names) {
      const store = join(parents[name] ?? dir, name)
      if (group.drives.length > 0) {
        await prepareJoin(store, await group.drives[0].key(readOnly.includes(name) ? 'read-only' : 'full'), {
          deviceName: name,
          peers: [`127.0.0.1:${group.#port}`],
        })
        await finishJoin(store, { network: { dht: false, mdns: false } })
      }
      process.env.NODE_ID = name
      const drive = group.drives.length > 0 ? await Drive.open(store) : await Drive.create(store)
      delete process.env.NODE_ID
      t.teardown(() => drive.close().then(() => checkAgreement(store)), { force: true })
      group.drives.push(drive)
      await group.connect(drive)
      group.#port ||= (await drive.network!.status())!.port
    }
    await group.settled()
    return group
  }

  connect(drive: Drive): Promise<void> {
    return ServedNetwork.start(drive, { peers: [], discovery: [], host: '127.0.0.1' }, { onNotice() {} })
  }

  async apart(): Promise<void> {
    await this.settled()
    for (const drive of this.drives) {
      await drive.network!.close()
      drive.network = null
    }
  }

  /**
   * Runs one write on each drive while the drives are disconnected, then reconnects them. The entries are concurrent,
   * and sort in the order of the arguments.
   */
  async write(...of: ((drive: Drive) => Promise<unknown>)[]): Promise<void> {
    await this.apart()
    for (const [i, write] of of.entries()) {
      await write(this.drives[i])
      await this.endEntry(this.drives[i])
    }
    await this.together()
  }

  /** Ensures that everything the drive has done so far sorts before the next change of any drive. */
  async endEntry(drive: Drive): Promise<void> {
    await drive.sync()
    drive.journal.commit()
    // An entry's key is the current time, but above all earlier keys, so a burst of entries runs ahead of the clock.
    const aheadMs = ((drive.engine as CausalEngine).timeline.tail.at(-1)?.key ?? 0) - Date.now()
    await new Promise((resolve) => setTimeout(resolve, 5 + Math.max(0, aheadMs)))
  }

  async together(): Promise<void> {
    for (const drive of this.drives) await this.connect(drive)
    await this.settled()
  }

  /**
   * Waits until all drives are connected to the first, which relays their entries, and are in sync. Throws if their
   * trees differ.
   */
  async settled(): Promise<void> {
    await until('all are connected', async () => {
      const peers = await Promise.all(this.drives.map((drive) => drive.peers()))
      return peers.every(({ length }, i) => length >= (i === 0 ? this.drives.length - 1 : 1))
    })
    await settled(this.drives)
    await assertSameTrees(this.drives.map(({ dir }) => dir))
  }

  /**
   * Waits until the first drive is in a state that lasts. Each drive reviews a merge, so one may show the result of its
   * own review while that of another is still on its way.
   */
  async restsIn(what: string, isReached: (drive: Drive) => Promise<boolean>): Promise<void> {
    await until(what, async () => {
      if (!(await isReached(this.drives[0]))) return false
      await this.settled()
      return isReached(this.drives[0])
    })
  }
}

export async function names(drive: Drive): Promise<string[]> {
  const out: string[] = []
  for await (const { name } of drive.opendir('/')) out.push(name.toString('latin1'))
  return out.sort()
}
