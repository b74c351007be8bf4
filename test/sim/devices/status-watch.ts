/**
 * Asks all devices for their status again and again. A device that says "Up to date" must have all entries that its
 * connected devices have announced, and all content that it should hold.
 */
import type { DriveStatus } from '../../../lib/api.js'
import type { Disk } from '../../../lib/assembly/disk.js'
import type { Log } from '../../../lib/log/log.js'
import type { OwnShare } from '../../../lib/placement/own-share.js'
import type { Members } from '../../../lib/replica/members/members.js'
import type { Replica } from '../../../lib/replica/replica.js'
import { driveStatus, storagePeerStatus } from '../../../lib/status.js'
import type { SimNode } from './device.js'
import type { World } from './world.js'

/** The interval doubles after this many rounds, because some scenarios run for hours. */
const ROUNDS = 40
const FIRST_INTERVAL_MS = 777
/** Most seeds have these findings, which say nothing about whether a device has everything. */
const CHORES = new Set(['conflicts', 'not-enrolled'])

interface Parts extends Pick<Disk, 'db' | 'chunks'> {
  log: Log
  members: Members
  ownShare: OwnShare
  replica: Pick<Replica, 'forks' | 'removedLogs'> & Partial<Pick<Replica, 'fencing'>>
}

export function watchStatus(world: World): void {
  const round = (n: number): void => {
    for (const device of world.honest) {
      const { live } = device
      if (live?.drive) ask(device, live.drive, () => driveStatus(live.drive!))
    }
    for (const keeper of world.keepers) {
      const parts = keeper.live?.parts
      if (!parts) continue
      const host = { ...parts, deviceName: keeper.name, network: parts.connection.network }
      ask(keeper, parts, () => storagePeerStatus(host, parts.kept.head))
    }
    world.net.after(FIRST_INTERVAL_MS * 2 ** Math.floor(n / ROUNDS), () => round(n + 1))
  }
  world.net.after(FIRST_INTERVAL_MS, () => round(0))
}

function ask(node: SimNode, parts: Parts, status: () => Promise<DriveStatus>): void {
  const { world, live } = node
  status().then(
    ({ verdict }) => {
      const findings = [verdict!, ...verdict!.others]
      const isSafe = findings.some(({ level }) => level === 'safe')
      if (node.live !== live || !isSafe || findings.some(({ level, code }) => level !== 'safe' && !CHORES.has(code)))
        return
      world.count('said "Up to date"')
      const lack = lackedEntry(node, parts) ?? lackedContent(parts)
      if (lack) world.fail(`${node.name} says "${verdict!.text}", but lacks ${lack}`)
    },
    (error: Error) => node.live === live && world.broken(node, error),
  )
}

function lackedEntry({ links, world }: SimNode, { log, members, replica }: Parts): string | undefined {
  for (const link of links.values()) {
    if (world.isLiar(link.to) || !members.get(link.peer) || link.exchangesRecords) continue
    for (const held of link.announced.values()) {
      const inc = log.find(held.incarnation)
      const isRefused = replica.forks.has(held) || (inc >= 0 && replica.fencing?.isEnded(inc))
      const seq = Math.min(held.seq, replica.removedLogs.endOf(held))
      if (!isRefused && seq > (inc < 0 ? 0 : log.head(inc).seq))
        return `entry ${seq} of the log ${held.incarnation.toString('hex', 0, 4)}, which ${link.to.name} has announced`
    }
  }
  return undefined
}

function lackedContent({ db, chunks, ownShare: { plan } }: Parts): string | undefined {
  chunks.flush()
  const absent = db.sql.prepare('SELECT id FROM chunk WHERE seg < 0 AND refs > past').pluck().all() as Buffer[]
  const owed = absent.filter((id) => (plan ? plan.isMine(id) : !db.getMeta('cache_bytes')))
  return owed.length > 0 ? `${owed.length} chunks` : undefined
}
