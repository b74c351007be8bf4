/** The conflict copies of databases, after merges that happen in several steps. */
import test from 'brittle'
import type { SimDevice } from './devices/device.js'
import type { Liar } from './devices/liar.js'
import { FINAL_MS, type Test } from './devices/scripted.js'
import { Process, type Range } from './devices/units/process.js'
import { PLAIN, worldOf } from './devices/variation.js'

const FOLDER = 'units/wal'
const SHARED: Range = [2 ** 30 + 2, 510]
const WAL_MAGIC = Buffer.from('377f0682002de218', 'hex')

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

/** Connected devices that have a database. */
async function devicesWithDatabase(t: Test, names: string[]) {
  const world = worldOf(1, { ...PLAIN, layers: 'all', units: ['wal'] }, { mayHaveUnits: true })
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
async function openUnlocked(device: SimDevice, name = 'app.db'): Promise<() => Promise<string>> {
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
async function versionsOn(device: SimDevice): Promise<string[]> {
  const process = new Process(device, 1)
  const writerOf = async (path: string) => writerIn(await process.readFile(path))
  const versions: string[] = []
  for (const path of await process.filesBelow(FOLDER))
    if (path.endsWith('.db')) versions.push(`${await writerOf(path)} with ${await writerOf(`${path}-wal`)}`)
  await process.exit()
  return versions.sort()
}

test('a database that has moved with its log leaves no copy without the log', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan', 'eve'])
  const [ada, bob, cyd, dan, eve] = devices
  await writeAlone(ada, '-wal')
  await writeAlone(ada, '')
  await writeAlone(cyd, '-wal')
  // Dan and Eve carry the news, so that Cyd and then Ada give their version a new inode, unknown to the other.
  await meet(cyd, dan)
  await meet(ada, eve)
  await meet(cyd, eve)
  // This write to the former inode turns Ada's former version into a conflict copy.
  await writeAlone(bob, '')
  await meet(ada, dan)
  await meet(...devices)
  await wait(10_000)

  t.alike(await versionsOn(cyd), ['ada with ada', 'bob with nobody', 'nobody with cyd'])
})

test('the log of a device that is set aside goes to its own version of the database', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  // The first conflict takes the name that the log of the second one will get.
  await writeAlone(bob, '')
  await writeAlone(ada, '')
  await meet(...devices)
  for (const device of [bob, ada]) for (const suffix of ['-wal', ''] as const) await writeAlone(device, suffix)
  await meet(bob, cyd)
  await meet(ada, cyd)
  const [first, second] = [
    `${FOLDER}/app (conflict, bob, 2024-01-01).db`,
    `${FOLDER}/app (conflict, bob, 2024-01-01 2).db`,
  ]
  const hasLogs = () => Promise.all([first, second].map((path) => new Process(ada, 2).exists(`${path}-wal`)))
  t.alike(await hasLogs(), [true, false])
  ada.s.replica.roster.setAside(bob.publicKey)
  await wait(2 * FINAL_MS)
  t.alike(await hasLogs(), [false, true])
  t.alike(await versionsOn(cyd), ['ada with ada', 'bob with bob', 'bob with nobody'])
})

test('the log of an absent device is not applied to its copy from an earlier conflict', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  for (const device of [bob, ada]) await writeAlone(device, '')
  await meet(...devices)
  for (const device of [bob, ada]) await writeAlone(device, '-wal')
  await meet(bob, cyd)
  await meet(ada, cyd)
  const copy = 'app (conflict, bob, 2024-01-01).db'
  const hasLog = (name: string) => new Process(ada, 3).exists(`${FOLDER}/${name}-wal`)
  t.ok(await hasLog(copy))
  const [seen] = await Promise.all([(await openUnlocked(cyd, copy))(), wait(5000)])
  t.is(seen, 'bob with nobody')

  ada.s.replica.roster.setAside(bob.publicKey)
  await wait(2 * FINAL_MS)
  t.alike(await versionsOn(cyd), ['ada with ada', 'bob with nobody'])
  t.ok(await hasLog('app (conflict, bob, 2024-01-01 2).db'))
})

test('a database that is open but not locked yet keeps its log in a conflict', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  for (const suffix of ['-wal', ''] as const) await writeAlone(ada, suffix)
  await meet(ada, bob)
  const read = await openUnlocked(bob)
  await writeAlone(cyd, '')
  await meet(bob, cyd)
  const [seen] = await Promise.all([read(), wait(5000)])
  t.is(seen, 'ada with ada')
})

test('a database that has lost its name is read with the log that its writer has not moved yet', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  // Cyd gives its version a new inode, which takes the name.
  await writeAlone(cyd, '-wal')
  await writeAlone(dan, '')
  await meet(cyd, dan)
  for (const suffix of ['-wal', ''] as const) await writeAlone(ada, suffix)
  await meet(ada, bob)
  const read = await openUnlocked(bob)
  await meet(bob, cyd)
  const [seen] = await Promise.all([read(), wait(5000)])
  t.is(seen, 'ada with ada')
})

test('a database is read with its displaced log, also if another device has continued that log', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan', 'eve'])
  const [ada, bob, cyd, dan, eve] = devices
  // Ada is killed during a checkpoint, so its version of the database is useless without the log.
  for (const suffix of ['-wal', ''] as const) await writeAlone(ada, suffix)
  await meet(ada, bob)
  await writeAlone(bob, '-wal')
  await writeAlone(cyd, '-wal')
  // Dan and Eve carry the news, so that no writer can put its log back.
  await meet(bob, dan)
  await meet(cyd, eve)
  await meet(dan, eve)
  t.alike(await versionsOn(dan), ['ada with cyd'], 'the merge has parted them')
  const [seen] = await Promise.all([(await openUnlocked(dan))(), wait(5000)])
  t.is(seen, 'ada with bob')
})

test('a database that is open but not locked yet keeps its log when its writer gives both new inodes', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  for (const suffix of ['-wal', ''] as const) await writeAlone(ada, suffix)
  await meet(ada, bob)
  const read = await openUnlocked(bob)
  await writeAlone(cyd, '-wal')
  await meet(ada, cyd)
  await meet(ada, bob)
  const [seen] = await Promise.all([read(), wait(5000)])
  t.is(seen, 'ada with ada')
})

test('an open database follows the writes of two devices that took turns', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await writeAlone(cyd, '')
  await meet(...devices)
  const read = await openUnlocked(bob)
  for (const device of [ada, cyd, ada]) {
    await writeAlone(device, '')
    await meet(ada, cyd)
  }
  await meet(ada, bob)
  const [seen] = await Promise.all([read(), wait(5000)])
  t.is(seen, 'ada with nobody')
})

test('a restored device does not publish its recovered log with the version of another device', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  const backup = bob.disk.copy()
  await writeAlone(ada, '')
  await meet(ada, dan)
  await writeAlone(bob, '-wal')
  await meet(bob, cyd)
  await meet(ada, cyd)
  await writeAlone(dan, '-wal')
  bob.crash(1)
  bob.restore(backup)
  bob.boot()
  // Cyd sends Ada's version first, and then Bob's lost entry. Dan's log takes the name afterwards.
  await meet(bob, cyd)
  await meet(...devices)

  t.alike(await versionsOn(cyd), ['ada with dan'])
})

/** The giver gets none of the entries that the device has collected, only what that device reapplies. */
async function resync(device: SimDevice, giver: SimDevice, meet: (...group: SimDevice[]) => Promise<void>) {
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

test('a resync keeps a database with its log, if it has taken the name from a version that the others keep there', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await writeAlone(bob, '-wal')
  await writeAlone(ada, '')
  await meet(ada, cyd)
  // Bob gives its version a new inode, which takes the name. Cyd does not hear of that, and goes on with Ada's.
  const deaf: Pick<Liar, 'tamper'> = { tamper: ({ type }, bytes) => (type === 'entries' ? [] : [bytes]) }
  bob.world.liars.set(bob, deaf as Liar)
  await meet(bob, cyd)
  await writeAlone(cyd, '')
  await meet(bob, cyd)
  await resync(bob, ada, meet)
  t.alike(await versionsOn(bob), ['cyd with nobody', 'nobody with bob'])
})

test('a resync pairs the database and the log of a third device that a merge has parted', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  // The first conflict takes the name that the log of the second one will get.
  for (const device of [cyd, dan]) await writeAlone(device, '')
  await meet(...devices)
  for (const device of [cyd, dan]) for (const suffix of ['-wal', ''] as const) await writeAlone(device, suffix)
  for (const device of [cyd, dan]) await meet(bob, device)
  await resync(bob, ada, meet)
  t.alike(await versionsOn(bob), ['cyd with cyd', 'cyd with nobody', 'dan with dan'])
  t.absent(await new Process(bob, 3).exists(`${FOLDER}/app (conflict, cyd, 2024-01-01).db-wal`))
})
