/** The conflict copies of databases, after merges that happen in several steps. */
import test from 'brittle'
import type { Liar } from './devices/liar.js'
import { FINAL_MS } from './devices/scripted.js'
import { devicesWithDatabase, FOLDER, openUnlocked, resync, versionsOn } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'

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
  t.alike(await versionsOn(cyd), ['ada with ada', 'ada with bob', 'bob with nobody'])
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

  t.alike(await versionsOn(cyd), ['ada with dan', 'nobody with bob'])
})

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
