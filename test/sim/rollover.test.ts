/** Devices start new logs before their counters run out. More: npm run sim -- --counters short. */
import test, { type Assert } from 'brittle'
import { COUNTER_LIMIT } from '../../lib/limits.js'
import { S_IFREG } from '../../lib/log/fields.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { runMailboxShifts } from './devices/mailbox-shifts.js'
import { run } from './devices/scenario.js'
import { devicesWithDatabase } from './devices/scripted-databases.js'
import { runShifts } from './devices/shifts.js'
import { Process } from './devices/units/process.js'
import { PLAIN } from './devices/variation.js'
import { World } from './devices/world.js'

const CHAIN = 'chain?GenOpBlockTimeout=1000&PowPerOpBlock=0&PowPerNoOpBlock=0'
const SEEDS = IS_LONG ? 10 : 1
const LOG_OPS = 5
const APP = 'units/whole/app'

function create(d: SimDevice, name: string): void {
  const attributes = { mode: S_IFREG | 0o640, uid: 1, gid: 1, rdev: 0, time: d.clock.now() }
  void d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from(name), ino: d.newIno(), ...attributes })
}

function setUp(t: Assert) {
  const world = new World(5)
  t.teardown(() => world.close())
  world.counters = { opened: ({ journal }) => (journal.rolloverAt = LOG_OPS) }
  const wait = (ms: number) => world.run(world.net.nowMs + ms)
  const fillLog = (d: SimDevice, name: string) => {
    for (let i = 0; i < LOG_OPS; i++) create(d, `${name} ${i}`)
    return wait(4000)
  }
  return { world, wait, fillLog, ada: world.add('ada'), bob: world.add('bob') }
}

test('logs roll over before and after a second device joins, and all become final', async (t) => {
  const { world, wait, fillLog, ada, bob } = setUp(t)
  ada.create()
  await fillLog(ada, 'alone')
  t.is(ada.s.replica.localLog.lineage.length, 2)
  bob.boot()
  world.net.every(500, () => world.net.connectAll())
  await wait(20_000)
  for (const d of [ada, bob]) await fillLog(d, d.name)
  await wait(150_000)
  t.alike(dump(ada), dump(bob))
  for (const d of [ada, bob]) {
    const { log, engine, localLog } = d.s.replica
    t.ok(localLog.lineage.length > 1)
    t.alike(engine.has(), log.heads())
    t.is(engine.nextOp(1), ada.s.db.sql.prepare('SELECT next_op FROM counter WHERE inc = 1').pluck().get())
    for (let i = 0; engine.unsettled(i); i++) t.alike(engine.unsettled(i)!.ops, [])
    t.alike(d.notices, [])
  }
})

test('a device that rolled over while it was set aside resyncs at once', async (t) => {
  const { world, wait, fillLog, ada, bob } = setUp(t)
  ada.create()
  bob.boot()
  const stop = world.net.every(500, () => world.net.connectAll())
  await wait(20_000)
  stop()
  world.net.disconnect('ada', 'bob')
  for (const name of ['first', 'second']) await fillLog(bob, name)
  ada.s.replica.roster.setAside(bob.publicKey)
  await fillLog(ada, 'ada')
  world.net.every(500, () => world.net.connectAll())
  await wait(6000)
  t.is(world.counts['begun anew'], 1)
  await wait(20_000)
  t.ok(ada.lookup(ROOT_INO, 'first 0') && ada.lookup(ROOT_INO, 'second 0'))
  t.alike(dump(ada), dump(bob))
})

test('a rollover waits for the end of a hold, and the ops that waited go into the new log', async (t) => {
  const { wait, ada } = setUp(t)
  ada.create()
  const { replica } = ada.s
  replica.share()
  for (let i = 0; i < LOG_OPS; i++) create(ada, `${i}`)
  replica.journal.commit()
  replica.localLog.hold()
  create(ada, 'late')
  await wait(2000)
  t.alike(replica.localLog.lineage, [1])
  replica.localLog.resume()
  t.alike(replica.localLog.lineage, [1, 2])
  t.ok(replica.log.ops(2, 1).some((op) => op.type === 'create' && op.ino === ada.lookup(ROOT_INO, 'late')))
})

for (const counters of [
  [COUNTER_LIMIT - 9, 1],
  [1, COUNTER_LIMIT - 9],
]) {
  test(`without a rollover, changes are refused at the limit (${counters.join()})`, async (t) => {
    const { world, ada } = setUp(t)
    world.firstSettings = {}
    world.counters = {
      created: ({ sql }) => sql.prepare('INSERT INTO counter VALUES (1,?,?)').run(...counters),
      opened: ({ journal }) => (journal.rolloverAt = Infinity),
    }
    ada.create()
    for (let i = 0; i < 9; i++) create(ada, `${i}`)
    await t.exception(() => create(ada, 'refused'), /run out of numbers/)
    t.is(ada.lookup(ROOT_INO, 'refused'), 0)
    t.absent(ada.s.replica.journal.stopped)
  })
}

for (const [name, scenario, options] of [
  ['high counters', run, { counters: 'high' }],
  ['short logs and a chain', run, { counters: 'short', order: CHAIN }],
  ['short logs and a storage device', runShifts, { counters: 'short' }],
  ['short logs and a mailbox', runMailboxShifts, { counters: 'short' }],
] as const) {
  test(`seeds with ${name}`, async (t) => {
    let rollovers = 0
    for (let seed = 1; seed <= SEEDS; seed++)
      rollovers += (await scenario(seed, { ...PLAIN, ...options })).counts.rollover ?? 0
    t.ok(rollovers > 0, `${rollovers} rollovers`)
  })
}

test('the version of a whole folder gets a write although the log rolls over during its copy', async (t) => {
  const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob'], 'whole')
  const [ada, bob] = devices
  const timed = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, wait(2000)]))[0]
  const program = new Process(bob, 2)
  await meet()
  await timed(new Process(ada, 1).writeFile(`${APP}/records/ada`, 'create', 'ada', true))
  const record = await timed(program.open(`${APP}/records/bob`, 'create'))
  const { journal, localLog, engine } = bob.s.replica
  const submitNow = engine.ownLog!.submitNow.bind(engine.ownLog)
  engine.ownLog!.submitNow = (op) => {
    if (op.type === 'create' && localLog.lineage.length === 1 && journal.rolloverAt > 1) {
      journal.rolloverAt = 1
      journal.committed.emit(0)
      void program.write(record, 0, 'bob')
    }
    return submitNow(op)
  }
  localLog.renewed.on(() => (journal.rolloverAt = Infinity))
  await meet(ada, bob)
  t.is(localLog.lineage.length, 2)
  await timed(program.fsync(record))
  const records = (await program.filesBelow('units/whole')).filter((path) => path.endsWith('/records/bob'))
  const saved = records.filter((path) => !path.includes('(mixed'))
  t.alike(await timed(Promise.all(saved.map(async (path) => String(await program.readFile(path))))), ['bob'])
})
