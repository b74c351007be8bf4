/** A journal ends up beside the version of the database that is recorded for it, also if its writer cannot put it there. */
import test from 'brittle'
import { mock } from 'node:test'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { PairNotes } from '../../lib/tree/pair-notes.js'
import { listConflicts, resolveConflict } from '../../lib/vfs/conflicts.js'
import { setKnobs } from '../helpers/knobs.js'
import { longTest } from '../helpers/long-test.js'
import { runDatabases } from './devices/databases.js'
import type { SimDevice } from './devices/device.js'
import { FINAL_MS } from './devices/scripted.js'
import {
  devicesWithDatabase,
  FOLDER,
  openUnlocked,
  resync,
  versionsOn,
  WAL_MAGIC,
} from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'
import { PLAIN } from './devices/variation.js'

const [MAIN, LOG] = [`${FOLDER}/app.db`, `${FOLDER}/app.db-wal`]

/** Runs a program that takes no locks. */
async function run(device: SimDevice, program: (process: Process) => Promise<unknown>): Promise<void> {
  const { world } = device
  const process = new Process(device, 3)
  await Promise.all([program(process).then(() => process.exit()), world.run(world.net.nowMs + 2000)])
}

/** Creates a file as `cp` would. */
function copyIn(device: SimDevice, path: string): Promise<void> {
  const data = Buffer.alloc(1024)
  if (path.endsWith('-wal')) WAL_MAGIC.copy(data)
  data.write(`${device.name} ${path}`, 100)
  return run(device, (process) => process.writeFile(path, 'create', data, true))
}

const listedOn = (device: SimDevice): string[] =>
  listConflicts(device.s.drive!).map(({ aside }) => aside.path.toString().slice(FOLDER.length + 2))

const rowsOn = (device: SimDevice): unknown =>
  device.s.db.sql.prepare('SELECT count(*) FROM journal_pair').pluck().get()

test('the log of a device that never returns gets the version of the database that others have replaced', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await writeAlone(bob, '-wal')
  await writeAlone(ada, '')
  await meet(bob, cyd)
  await meet(ada, cyd)
  t.alike(await versionsOn(cyd), ['ada with bob'], 'the merge has paired them wrongly')
  ada.s.replica.roster.setAside(bob.publicKey)
  await wait(2 * FINAL_MS)
  t.alike(await versionsOn(cyd), ['ada with nobody', 'nobody with bob'], 'two devices have made one copy')
  t.alike(listedOn(cyd), ['app (conflict, bob, 2024-01-01).db'])
})

test('a restored device takes its recovered log away from the version of another device', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  const backup = bob.disk.copy()
  await writeAlone(ada, '')
  await writeAlone(bob, '-wal')
  await meet(bob, cyd)
  await meet(ada, cyd)
  bob.crash(1)
  bob.restore(backup)
  bob.boot()
  await meet(...devices)
  await wait(2 * FINAL_MS)
  t.alike(await versionsOn(cyd), ['ada with nobody', 'nobody with bob'])
})

test('a checkpoint that was interrupted keeps its log, which another device has continued', async (t) => {
  const { devices, meet, wait, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await writeAlone(ada, '-wal')
  await meet(...devices)
  await writeAlone(ada, '')
  await writeAlone(bob, '-wal')
  await meet(ada, cyd)
  await meet(bob, cyd)
  bob.s.replica.roster.setAside(ada.publicKey)
  await wait(2 * FINAL_MS)
  t.alike(await versionsOn(cyd), ['ada with ada', 'nobody with bob'])
})

test('databases that two devices have copied in keep their logs, in any order of the files', async (t) => {
  const { devices, meet } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada, bob] = devices
  await meet()
  const [main, log] = [`${FOLDER}/new.db`, `${FOLDER}/new.db-wal`]
  await copyIn(ada, main)
  await copyIn(bob, log)
  await copyIn(bob, main)
  await copyIn(ada, log)
  await meet(ada, bob)
  t.alike(await versionsOn(ada), ['ada with ada', 'bob with bob', 'nobody with nobody'])
})

test('a log follows a concurrent move of its database, but stays where a program has left it', async (t) => {
  const { devices, meet } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada, bob] = devices
  await meet()
  await run(ada, (process) => process.rename(MAIN, `${FOLDER}/moved.db`))
  await copyIn(bob, LOG)
  await meet(ada, bob)
  const names = () => new Process(bob, 4).filesBelow(FOLDER).then((paths) => paths.sort())
  t.alike(await names(), [`${FOLDER}/moved.db`, `${FOLDER}/moved.db-wal`])
  await run(ada, (process) => process.rename(`${FOLDER}/moved.db`, MAIN))
  await meet(ada, bob)
  t.alike(await names(), [MAIN, `${FOLDER}/moved.db-wal`])
  await run(ada, (process) => process.rename(`${FOLDER}/moved.db-wal`, LOG))
  await run(ada, (process) => process.unlink(MAIN))
  await meet(ada, bob)
  t.alike(await names(), [LOG], 'a removed database does not come back')
})

test('opposite choices leave each database with its log, also if only the logs differ', async (t) => {
  for (const suffixes of [['-wal', ''], ['-wal']] as const) {
    for (const isReversed of [false, true]) {
      const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob'])
      for (const device of devices) for (const suffix of suffixes) await writeAlone(device, suffix)
      await meet(...devices)
      const before = await versionsOn(devices[0])
      await meet()
      for (const device of isReversed ? devices.toReversed() : devices)
        await run(device, () => resolveConflict(device.s.drive!, device.s.drive!, Buffer.from(`/${MAIN}`), 'mine'))
      await meet(...devices)
      t.is(before.length, 2)
      t.alike(await versionsOn(devices[0]), before, `${suffixes.join()} ${isReversed}`)
    }
  }
})

test('overwriting a database does not adopt the log that a merge has put beside it', async (t) => {
  const { devices, meet } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await meet()
  await copyIn(bob, LOG)
  await copyIn(ada, MAIN)
  await meet(bob, cyd)
  await meet(ada, cyd)
  await copyIn(cyd, MAIN)
  await meet(...devices)
  t.alike(await versionsOn(cyd), ['cyd with nobody', 'nobody with bob'])
})

test('a log whose version of the database is gone is listed, and no resolution gives it its name back', async (t) => {
  const { devices, meet } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada, bob] = devices
  const main = `${FOLDER}/new.db`
  await meet()
  await copyIn(bob, `${main}-wal`)
  await run(bob, (process) => process.writeFile(main, 'create', '', true))
  await copyIn(bob, `${main}-wal`)
  for (const path of [main, `${main}-wal`]) await copyIn(ada, path)
  await meet(ada, bob)
  const stray = 'new (conflict, bob, 2024-01-01).db-wal'
  t.alike(listedOn(ada), [stray])
  const resolve = (keep: 'theirs' | 'both') =>
    resolveConflict(ada.s.drive!, ada.s.drive!, Buffer.from(`/${FOLDER}/${stray}`), keep)
  await t.exception(resolve('theirs'), /belongs to another version/)
  await run(ada, (process) => process.unlink(`${main}-wal`))
  await run(ada, () => resolve('both'))
  t.alike(await versionsOn(ada), ['ada with nobody', 'nobody with nobody'])
  t.ok(await new Process(ada, 4).exists(`${FOLDER}/new (2).db-wal`))
})

test('a log stays with a version that has the content of the recorded one', async (t) => {
  const { devices, wait, meet } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada, bob] = devices
  await meet()
  const main = `${FOLDER}/new.db`
  await run(ada, (process) => process.writeFile(main, 'create', Buffer.alloc(1024, 'eve'), true))
  await copyIn(ada, `${main}-wal`)
  await run(bob, (process) => process.writeFile(main, 'create', Buffer.alloc(1024, 'eve'), true))
  await meet(ada, bob)
  await wait(2 * FINAL_MS)
  const [seen] = await Promise.all([(await openUnlocked(bob, 'new.db'))(), wait(5000)])
  t.is(seen, 'vee with ada')
  t.alike(listedOn(bob), [])
})

test('a log that a merge has put beside an equal copy returns to its database', async (t) => {
  const { devices, wait, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada] = devices
  await writeAlone(ada, '-wal')
  await run(ada, async (process) =>
    process.writeFile(`${FOLDER}/copy.db`, 'create', (await process.readFile(MAIN))!, true),
  )
  // A merge records no pairs.
  const notes = mock.method(PairNotes.prototype, 'add', () => {})
  await run(ada, (process) => process.rename(LOG, `${FOLDER}/copy.db-wal`)).finally(() => notes.mock.restore())
  const [seen] = await Promise.all([(await openUnlocked(ada))(), wait(5000)])
  t.is(seen, 'nobody with ada')
  ada.crash(1)
  ada.boot()
  await wait(5000)
  t.alike((await new Process(ada, 1).filesBelow(FOLDER)).sort(), [MAIN, LOG, `${FOLDER}/copy.db`])
})

test('a log without a record belongs to its neighbor, unless the two are concurrent', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  const read = async () => (await Promise.all([(await openUnlocked(cyd))(), wait(5000)]))[0]
  await writeAlone(bob, '-wal')
  await meet(bob, cyd)
  cyd.s.db.sql.exec('DELETE FROM journal_pair')
  t.is(await read(), 'nobody with bob')
  await writeAlone(ada, '')
  await meet(ada, cyd)
  t.is(await read(), 'ada with nobody')
})

test('the record of a log outlasts finality and a resync, and those of finished logs go', async (t) => {
  const { devices, wait, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob'])
  setKnobs(t, { 'journal-pairs.PRUNED_ROWS': 4 })
  const [ada, bob] = devices
  for (let n = 0; n < 4; n++) await writeAlone(ada, '-wal')
  t.is(rowsOn(ada), 4)
  await meet(ada, bob)
  await wait(FINAL_MS)
  t.alike(devices.map(rowsOn), [1, 1])
  await resync(bob, ada, meet)
  const { tree } = bob.s.replica
  const [main, log] = [MAIN, LOG].map((path) => path.split('/').reduce((dir, name) => bob.lookup(dir, name), ROOT_INO))
  t.is(tree.rows.pairs.verdict(tree.get(main)!, tree.get(log)!), 'paired')
})

longTest('devices that meet in changing pairs lose no transaction', async (t) => {
  let synced = 0
  for (let seed = 1; seed <= 40; seed++) synced += (await runDatabases(seed, PLAIN)).counts['wal fsynced'] ?? 0
  t.ok(synced > 0)
})

test('a resync puts a log that has lost its database beside no other', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  for (const device of [bob, cyd]) await writeAlone(device, '-wal')
  await copyIn(ada, `${FOLDER}/app (conflict, bob, 2024-01-01).db`)
  for (const device of [bob, cyd]) await meet(dan, device)
  t.ok(await new Process(cyd, 4).exists(`${FOLDER}/app (conflict, bob, 2024-01-01).db-wal`))
  await resync(cyd, ada, meet)
  t.alike(await versionsOn(cyd), ['ada with nobody', 'nobody with cyd'])
})

test('a checkpointed database whose log another device has continued leaves no copy without that log', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  for (const suffix of ['-wal', ''] as const) await writeAlone(bob, suffix)
  await writeAlone(ada, '')
  await meet(bob, cyd)
  await writeAlone(cyd, '-wal')
  await meet(ada, cyd)
  t.alike(await versionsOn(cyd), ['ada with nobody', 'bob with cyd'])
  await resync(cyd, dan, meet)
  t.alike(await versionsOn(dan), ['ada with nobody', 'bob with cyd'])
})

test('an earlier, unrelated change of the device that has continued a log causes no conflict', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await writeAlone(bob, '-wal')
  await run(ada, (process) => process.writeFile(`${FOLDER}/note`, 'create', 'note', true))
  await meet(bob, cyd)
  await meet(cyd, ada)
  for (const suffix of ['-wal', ''] as const) await writeAlone(ada, suffix)
  await meet(ada, bob)
  t.alike(await versionsOn(bob), ['ada with ada'])
})

test('a resync repeats a commit whose pages the others have already, so that a rollback conflicts with it', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob'])
  const [ada, bob] = devices
  for (const suffix of ['-wal', ''] as const) await writeAlone(bob, suffix)
  await meet(ada, bob)
  const databaseOn = (d: SimDevice) =>
    d.s.replica.tree.get(MAIN.split('/').reduce((dir, name) => d.lookup(dir, name), ROOT_INO))!
  const pending = databaseOn(ada).version
  await meet()
  // dfs marks a commit with an empty write.
  const { ino, version: base, size, mtime: sec } = databaseOn(bob)
  const times = { mtime: { sec, nsec: 0 }, ctime: { sec, nsec: 0 } }
  await bob.s.replica.engine.submit({
    type: 'content',
    ino,
    base,
    cut: Infinity,
    size,
    chunks: [],
    pieces: [],
    ...times,
  })
  await run(bob, (process) => process.unlink(LOG))
  await resync(bob, ada, meet)
  t.alike(await versionsOn(ada), ['bob with nobody'])
  t.not(databaseOn(ada).version, pending)
})

test('a resync keeps two checkpoints of other devices with their own logs', async (t) => {
  const { devices, meet, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd', 'dan'])
  const [ada, bob, cyd, dan] = devices
  for (const device of [cyd, dan]) await writeAlone(device, '-wal')
  for (const device of [dan, cyd]) await writeAlone(device, '')
  for (const device of [cyd, dan]) await meet(bob, device)
  t.alike(await versionsOn(bob), ['cyd with cyd', 'dan with dan'])
  await resync(bob, ada, meet)
  t.alike(await versionsOn(bob), ['cyd with cyd', 'dan with dan', 'nobody with nobody'])
})

test('a resync removes a finished log from a conflict copy only if that copy has all of its checkpoint', async (t) => {
  for (const isHalfway of [true, false]) {
    const { devices, meet, wait, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
    const [ada, bob, cyd] = devices
    for (const suffix of ['-wal', ''] as const) await writeAlone(bob, suffix)
    await writeAlone(ada, '')
    await meet(bob, cyd)
    await meet(ada, cyd)
    ada.s.replica.roster.setAside(bob.publicKey)
    await wait(2 * FINAL_MS)
    t.alike(await versionsOn(ada), ['ada with nobody', 'bob with bob'])
    if (isHalfway) await copyIn(bob, MAIN)
    await run(bob, (process) => process.unlink(LOG))
    await resync(bob, ada, meet)
    t.alike(await versionsOn(ada), ['ada with nobody', ...(isHalfway ? ['bob with bob'] : []), 'bob with nobody'])
  }
})
