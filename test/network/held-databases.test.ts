/** Databases stay intact while their device catches up after a restore or a resync. Uses real mounts and SQLite. */
import test from 'brittle'
import { cp, rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { add, checkStores, create, databases, MODES, WHO } from '../helpers/databases.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { until } from '../helpers/until.js'
import { scratchDir } from '../helpers/scratch.js'

/** Long enough for an entry to be applied, unless it is held back. */
const ARRIVAL_MS = 200

/** The SQL that runs before the log is held, and the SQL that then blocks. */
const STEPS = {
  'the creation of its journal': ['begin; select count(*) from t;', add('a', 3)],
  'a write to its journal': [`begin; ${add('a', 1)}`, add('a', 300)],
  'a write to its pages': [`begin; ${add('a', 300)}`, add('a', 300)],
}
/** The SQL that the other device runs meanwhile, and the resulting version. */
const OTHERS = { commits: [add('b', 200), 'b'], 'rolls back': [`begin; ${add('b', 3)} rollback;`, ''] }

test('a transaction that waits for the log stays with its version of the database', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  const { localLog } = a.drive.replica
  // If its writes were flushed before the hold, the program waits in fsync, without an op.
  let heldSyncs = 0
  const durable = a.drive.journal.durable.bind(a.drive.journal)
  a.drive.journal.durable = (...args) => ((heldSyncs += Number(a.drive.journal.isHeld)), durable(...args))
  let count = 0
  for (const [step, [before, waiting]] of Object.entries(STEPS)) {
    for (const [other, [theirs, theirVersion]] of Object.entries(OTHERS)) {
      const stem = `held${count++}`
      await a.sql(`${stem}.db`, create('delete'))
      await devices.part()
      const program = a.database(`${stem}.db`)
      await program.ask(`pragma cache_size = 5; ${before}`)
      await a.drive.journal.entered()
      heldSyncs = 0
      localLog.hold()
      const asked = program.ask(`${waiting} ${add('a', 300)}`)
      await until('the program waits', () => a.drive.engine.waiting + heldSyncs > 0)
      t.is(await b.sql(`${stem}.db`, theirs), '')
      await b.drive.journal.entered()
      await b.connect([await a.connect([])])
      await until('they are connected', () => a.drive.network!.peers().length === 1)
      await sleep(ARRIVAL_MS)
      localLog.resume()
      t.is(await asked, '')
      await program.kill()
      const versions = (await databases(t, devices, stem)).filter((who) => who !== 'ok')
      t.alike(versions, theirVersion ? [theirVersion] : [], `${step} waits, and the other device ${other}`)
    }
  }
  await checkStores(t, devices)
})

test('the first lock waits until the device has caught up, so that there is one database', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'local' })
  const [a, b] = devices.all
  for (const mode of MODES) {
    await a.sql(`${mode}.db`, create(mode))
    await devices.settle()
    a.drive.replica.localLog.hold()
    const written = a.sql(`${mode}.db`, `${add('a')} ${WHO}`)
    await sleep(ARRIVAL_MS)
    await b.sql(`${mode}.db`, add('b'))
    await b.drive.sync()
    const own = b.drive.log.incarnationId(b.drive.journal.incarnation).toString('latin1')
    await b.drive.journal.entered()
    const seq = b.drive.log.headsById().get(own)!
    await until('the change has arrived', () => a.drive.log.headsById().get(own)! >= seq)
    a.drive.replica.localLog.resume()
    t.is(await written, 'a+b')
    t.alike(await databases(t, devices, mode), ['a+b'], mode)
  }
})

/** Leaves a committed transaction in the write-ahead log, as a crash does. */
async function crashWith(device: MountedDevice, file: string, who: string): Promise<void> {
  const program = device.database(file)
  await program.ask(add(who))
  await program.kill()
  await device.drive.sync()
}

for (const isKnown of [false, true]) {
  test(`a write-ahead log that others ${isKnown ? 'have' : 'lack'} stays with its database across a resync`, async (t) => {
    need('sqlite3')
    const devices = await MountedDevices.start(t, ['a', 'b', 'c'])
    const [a, b, c] = devices.all
    await b.sql('app.db', create('wal'))
    await devices.part()
    const program = b.database('app.db')
    await program.ask(add('b'))
    await crashWith(a, 'app.db', 'a')
    if (isKnown) {
      await new MountedDevices([a, c]).meet()
      await a.disconnect()
      await new MountedDevices([b, c]).meet()
      await program.ask(add('b'))
      await new MountedDevices([b, c]).part()
    }
    c.drive.replica.roster.welcome(a.drive.device.publicKey)
    const isReady = new Promise<void>((resolve) => {
      a.drive.onResync = resolve
    })
    await a.connect([await c.connect([])])
    await isReady
    await a.stop()
    await a.start()
    await devices.meet()
    t.is(await program.ask(add('b', 100)), '')
    await program.end()
    t.alike((await databases(t, devices, 'app')).sort(), ['a', 'b'])
    await checkStores(t, devices)
  })
}

test('a write-ahead log stays with its database when its store continues as a separate device', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b', 'c'])
  const [a, b, c] = devices.all
  await b.sql('app.db', create('wal'))
  await devices.part()
  const program = b.database('app.db')
  await program.ask(add('b'))
  await crashWith(a, 'app.db', 'a')
  await a.stop()
  await becomeAnother(`${a.store}/keys`, a.drive.device)
  await a.start()
  const isReady = new Promise<void>((resolve) => {
    a.drive.onResync = resolve
  })
  await a.connect([await c.connect([])])
  await isReady
  await a.stop()
  await a.start()
  await devices.meet()
  t.is(await program.ask(add('b', 100)), '')
  await program.end()
  t.alike((await databases(t, devices, 'app')).sort(), ['a', 'b'])
})

test('the conflict copy of a write-ahead log is not applied to a later version of the database', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b', 'c'])
  const [a, b] = devices.all
  await a.sql('app.db', create('wal'))
  await devices.part()
  await a.sh('cp app.db other.db')
  await crashWith(a, 'other.db', 'stale')
  await a.sh('cp other.db-wal app.db-wal && rm other.db*')
  await a.drive.sync()
  await a.drive.journal.entered()
  await b.sh('echo later > app.db-wal')
  // Nothing becomes final while c is away.
  const two = new MountedDevices([a, b])
  await two.meet()
  await b.sh('rm app.db-wal')
  await two.settle()
  t.is(await a.sql('app.db', add('a', 100)), '')
  await two.settle()
  t.is(await b.sql('app.db', `pragma integrity_check; ${WHO}`), 'ok\na')
})

test('a write-ahead log stays with its database when its device is restored from an older backup', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b', 'c'])
  const [a, b, c] = devices.all
  await b.sql('app.db', create('wal'))
  await devices.part()
  const backup = scratchDir(t)
  await a.stop()
  await cp(a.store, backup, { recursive: true })
  await a.start()
  const program = b.database('app.db')
  await program.ask(add('b'))
  await crashWith(a, 'app.db', 'a')
  await new MountedDevices([a, c]).meet()
  await a.stop()
  await new MountedDevices([b, c]).meet()
  t.is(await program.ask(add('b', 100)), '')
  await program.end()
  await rm(a.store, { recursive: true })
  await cp(backup, a.store, { recursive: true })
  await a.start()
  await devices.meet()
  t.alike((await databases(t, devices, 'app')).sort(), ['a', 'b'])
  await checkStores(t, devices)
})

test('a write that has waited for the log leaves the same times on all devices', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  await a.sh('echo 1 >log')
  await devices.settle()
  a.drive.replica.localLog.hold()
  const written = a.sh('echo 2 >>log; sync log')
  await until('the write waits', () => a.drive.engine.waiting > 0)
  await b.sh('touch -d @1000 log; sync .')
  await until('the change has arrived', async () => (await a.drive.stat('/log')).atimeMs === 1_000_000)
  a.drive.replica.localLog.resume()
  await written
  await devices.settle()
  t.is(await a.sh('stat -c %y%z log'), await b.sh('stat -c %y%z log'))
})
