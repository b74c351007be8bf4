/** Measures what a drive costs. */
import type { Assert } from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { PartReader } from '../../../lib/backup/part-reader.js'
import { readSetHead } from '../../../lib/backup/set.js'
import { Target } from '../../../lib/backup/target.js'
import type { Drive } from '../../../lib/drive.js'
import { scratchDir } from '../../helpers/scratch.js'
import { until } from '../../helpers/until.js'
import { CACHE_BYTES, type Family } from './family.js'

const MIB = 1 << 20

export type Costs = Record<string, number>

/** Adds a device for the measurement, and removes it again. */
export async function costsOf(t: Assert, family: Family, idleSeconds: number): Promise<Costs> {
  const { drive } = family.desk
  await family.visitAttic()
  // Unlike `dfs gc`, this does not repack, so the figures show what the drive has done by itself.
  await drive.collector.run()
  await until('the storage device has collected its garbage', () =>
    family.box.drive.gc(undefined, { keepHistory: true }),
  )
  const [{ disk, history }, box] = [await drive.status(), await family.box.drive.status()]
  const count = (query: string): number => drive.db.sql.prepare(query).pluck().get() as number
  const spareBytes = drive.chunks.spare.totals.bytes
  await drive.runBackup('usb')
  return {
    'store without history, MiB': (disk.segments - spareBytes) / MIB,
    'history, MiB': (history?.bytes ?? 0) / MIB,
    'storage device, MiB': box.disk.segments / MIB,
    'index, MiB': disk.index / MIB,
    'log entries in the index, MiB': count('SELECT total(bytes) FROM log_head') / MIB,
    'chunks in use': count('SELECT count(*) FROM chunk WHERE refs > past'),
    extents: count('SELECT count(*) FROM extent'),
    ...(await backupCosts(t, family)),
    'traffic for one line, KiB': (await idleTraffic(family, idleSeconds)) / 1024,
    ...(await newcomerCosts(family)),
  }
}

async function backupCosts(t: Assert, { desk: { drive }, backup }: Family): Promise<Costs> {
  const { signal } = new AbortController()
  const options = { address: backup.address, credentials: {}, keys: drive.keys, scratchDir: scratchDir(t), signal }
  const { packs, parts } = await Target.use(options, async (target) => {
    const inventory = await target.list()
    const head = await readSetHead(target, inventory.sets.at(-1)!, drive.keys.driveId)
    return new PartReader(target, inventory).objectsOf(head!)
  })
  return {
    'newest backup set, MiB': [...packs, ...parts].reduce((sum, { bytes }) => sum + bytes, 0) / MIB,
    'packs of that set': packs.length,
  }
}

async function bytesOver(drive: Drive, directions: ('bytesIn' | 'bytesOut')[]): Promise<number> {
  return (await drive.peers()).flatMap((peer) => directions.map((one) => peer[one])).reduce((a, b) => a + b, 0)
}

async function idleTraffic({ desk }: Family, seconds: number): Promise<number> {
  const before = await bytesOver(desk.drive, ['bytesIn', 'bytesOut'])
  await desk.sh('date >>idle.log')
  await sleep(seconds * 1000)
  return (await bytesOver(desk.drive, ['bytesIn', 'bytesOut'])) - before
}

async function newcomerCosts(family: Family): Promise<Costs> {
  const startMs = performance.now()
  const guest = await family.join('guest', CACHE_BYTES)
  const costs: Costs = { 'join, s': (performance.now() - startMs) / 1000 }
  const received = (): number => guest.swarm.peers().reduce((sum, { bytesIn }) => sum + bytesIn, 0)
  await family.settle(guest)
  for (const name of ['messages.db', 'disk.img', 'events.log']) {
    const before = received()
    const [cold, warm] = [await guest.drive.fs.readFile(`/${name}`), await family.desk.drive.fs.readFile(`/${name}`)]
    if (!cold.equals(warm)) throw new Error(`${name} differs on a new device`)
    costs[`cold read of ${name}, MiB`] = (received() - before) / MIB
  }
  const { device } = await guest.drive.status()
  await family.settle(guest)
  await guest.stop()
  await family.desk.drive.removeDevice(device)
  await family.settle()
  return costs
}
