/** For tests that script the writes to a database and its write-ahead log, and the meetings of the devices. */
import type { SimDevice } from './device.js'
import type { Liar } from './liar.js'
import type { Test } from './scripted.js'
import { Process, type Range } from './units/process.js'
import { PLAIN, worldOf } from './variation.js'

export const FOLDER = 'units/wal'
const SHARED: Range = [2 ** 30 + 2, 510]
export const WAL_MAGIC = Buffer.from('377f0682002de218', 'hex')

/** Adds to the write-ahead log, or to the database as a checkpoint does. The program ends without removing the log. */
async function write(device: SimDevice, suffix: '' | '-wal'): Promise<void> {
  const process = new Process(device, 1)
  await process.lock(await process.open(`${FOLDER}/app.db`, 'update'), SHARED, 'read')
  const file = await process.open(`${FOLDER}/app.db${suffix}`, 'create')
  if (suffix) await process.write(file, 0, WAL_MAGIC)
  await process.write(file, 100, `${device.name} ${device.world.net.nowMs}`)
  await process.fsync(file)
  await process.exit()
}

/** Connects the devices of the group for a while, and no others. */
type Meet = (...group: SimDevice[]) => Promise<void>

interface DevicesWithDatabase {
  devices: SimDevice[]
  wait: (ms: number) => Promise<unknown>
  meet: Meet
  writeAlone: (device: SimDevice, suffix: '' | '-wal') => Promise<void>
}

/** Connected devices that have a database, or another unit. */
export async function devicesWithDatabase(
  t: Test,
  names: string[],
  unit: 'wal' | 'whole' = 'wal',
): Promise<DevicesWithDatabase> {
  const world = worldOf(1, { ...PLAIN, layers: 'all', units: [unit] }, { mayHaveUnits: true })
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const devices = names.map((name) => world.add(name))
  const meet = async (...group: SimDevice[]) => {
    const alone = devices.filter((device) => !group.includes(device)).map((device) => [device])
    net.partition([group, ...alone].map((part) => part.map(({ name }) => name)))
    await wait(10_000)
  }
  const writeAlone = async (device: SimDevice, suffix: '' | '-wal') => {
    await meet(device)
    await Promise.all([write(device, suffix), wait(1000)])
  }
  devices[0].create()
  for (const device of devices.slice(1)) device.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)
  return { devices, wait, meet, writeAlone }
}

function writerIn(data: Buffer | undefined): string {
  return data?.toString('latin1', 100, 103).replaceAll('\0', '') || 'nobody'
}

/** Opens the database. Like SQLite, the program takes its first lock only when it reads, which the result does. */
export async function openUnlocked(device: SimDevice, name = 'app.db'): Promise<() => Promise<string>> {
  const process = new Process(device, 2)
  const file = await process.open(`${FOLDER}/${name}`, 'update')
  return async () => {
    await process.lock(file, SHARED, 'read')
    const [main, log] = [await process.read(file), await process.readFile(`${FOLDER}/${name}-wal`)]
    await process.exit()
    return `${writerIn(main)} with ${writerIn(log)}`
  }
}

/** For each version of the database, who has written to it and to the log beside it. */
export async function versionsOn(device: SimDevice): Promise<string[]> {
  const process = new Process(device, 1)
  const writerOf = async (path: string) => writerIn(await process.readFile(path))
  const versions: string[] = []
  for (const path of await process.filesBelow(FOLDER))
    if (path.endsWith('.db')) versions.push(`${await writerOf(path)} with ${await writerOf(`${path}-wal`)}`)
  await process.exit()
  return versions.sort()
}

/** The giver gets none of the entries that the device has collected, only what that device reapplies. */
export async function resync(device: SimDevice, giver: SimDevice, meet: Meet): Promise<void> {
  const { counts, liars } = device.world
  await meet(giver)
  giver.s.replica.roster.setAside(device.publicKey)
  const liar: Pick<Liar, 'tamper'> = {
    tamper: ({ type }, bytes) => (type === 'entries' && !counts['begun anew'] ? [] : [bytes]),
  }
  liars.set(device, liar as Liar)
  for (let n = 0; n < 2; n++) await meet(giver, device)
  if (counts['begun anew'] !== 1) throw new Error('the device has not resynced')
}
